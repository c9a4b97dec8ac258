//! Schemas of values that implement their own encoding.

use utoipa::ToSchema;

/// Time in RFC 3339.
#[derive(ToSchema)]
#[schema(value_type = String, format = DateTime)]
#[expect(dead_code, reason = "only the schema is used")]
pub(super) struct Time(String);

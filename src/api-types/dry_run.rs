//! Dry runs: the effects that a write would have.

use hydrascale_explain::effects::Effects;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::audit::FieldChange;

/// Segment after the API's version that turns a write into a dry run. It is part of the path, because
/// an older replica would ignore a parameter and execute the request.
pub const DRY_RUN: &str = "/dry-run";

/// Header with the fingerprint of a dry run. The write is refused if its effects have changed.
pub const IF_EFFECTS: &str = "if-effects";

/// Result of a dry run, as far as its caller may read it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct DryRun {
    #[schema(value_type = crate::schema::Effects)]
    pub effects: Effects,
    /// Fields that would change, as in the audit log.
    pub changes: Vec<FieldChange>,
    /// The changed fields as lines for people, without the nodes that come or go.
    pub summary: Vec<String>,
    /// True if more fields would change.
    pub more_changes: bool,
    /// Warnings of the request, and approvals that it leaves in place.
    pub notes: Vec<String>,
    /// Value for the header If-Effects.
    pub fingerprint: String,
    /// Response to the real request, for the few routes that list what they change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub response: Option<Value>,
}

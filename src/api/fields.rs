//! Part of a request to which a refused value belongs. The state machine validates most values, and
//! does not know their names in the APIs.

use axum::response::{IntoResponse, Response};

use super::error::ApiError;

/// Paths of the route tables, and their input that the state machine validates.
pub(super) const FIELDS: &[(&str, &str)] = &[
    ("/user", "body.name"),
    ("/user/{id}/rename/{name}", "path.newName"),
    ("/preauthkey", "body.aclTags"),
    ("/apikey/expire", "body.id"),
    ("/apikey/{prefix}", "query.id"),
    ("/node/{id}/expire", "body.expiry"),
    ("/node/{id}/rename/{name}", "path.newName"),
    ("/node/{id}/tags", "body.tags"),
    ("/node/{id}/approve_routes", "body.routes"),
    ("/node/{id}/posture", "body.attributes"),
    ("/node/{id}/attributes", "body.attributes"),
    ("/debug/node", "body.routes"),
    ("/device/{id}/name", "body.name"),
    ("/device/{id}/tags", "body.tags"),
    ("/device/{id}/ip", "body.ipv4"),
    ("/device/{id}/routes", "body.routes"),
    ("/device/{id}/attributes/{attribute}", "body.value"),
];

/// Adds the field to a response about an invalid value, unless the handler has named one.
pub(super) fn name_field(path: &str, response: Response) -> Response {
    let error = response.extensions().get::<ApiError>();
    let error = error.filter(|error| error.lacks_field());
    match error.zip(FIELDS.iter().find(|(known, _)| *known == path)) {
        Some((error, (_, field))) => error.clone().at(*field).into_response(),
        None => response,
    }
}

//! REST route of each gRPC method.

use axum::body::Body;
use axum::extract::Request;
use serde_json::{Map, Value};

use crate::error::ApiError;

/// Fields of a request by their JSON names, without those that have the default value.
pub(super) type Fields = Map<String, Value>;

/// Name, HTTP method and path. Fields that the path does not name become the query if the path ends
/// with `?`, and else the body.
#[rustfmt::skip]
pub(super) const METHODS: &[(&str, &str, &str)] = &[
    ("CreateUser", "POST", "/user"),
    ("RenameUser", "POST", "/user/{oldId}/rename/{newName}"),
    ("DeleteUser", "DELETE", "/user/{id}"),
    ("ListUsers", "GET", "/user?"),
    ("CreatePreAuthKey", "POST", "/preauthkey"),
    ("ExpirePreAuthKey", "POST", "/preauthkey/expire"),
    ("DeletePreAuthKey", "DELETE", "/preauthkey?"),
    ("ListPreAuthKeys", "GET", "/preauthkey"),
    ("DebugCreateNode", "POST", "/debug/node"),
    ("GetNode", "GET", "/node/{nodeId}"),
    ("SetTags", "POST", "/node/{nodeId}/tags"),
    ("SetApprovedRoutes", "POST", "/node/{nodeId}/approve_routes"),
    ("RegisterNode", "POST", "/node/register?"),
    ("DeleteNode", "DELETE", "/node/{nodeId}"),
    ("ExpireNode", "POST", "/node/{nodeId}/expire"),
    ("RenameNode", "POST", "/node/{nodeId}/rename/{newName}"),
    ("ListNodes", "GET", "/node?"),
    ("BackfillNodeIPs", "POST", "/node/backfillips?"),
    ("AuthRegister", "POST", "/auth/register"),
    ("AuthApprove", "POST", "/auth/approve"),
    ("AuthReject", "POST", "/auth/reject"),
    ("CreateApiKey", "POST", "/apikey"),
    ("ExpireApiKey", "POST", "/apikey/expire"),
    ("ListApiKeys", "GET", "/apikey"),
    ("DeleteApiKey", "DELETE", "/apikey/{prefix}?"),
    ("GetPolicy", "GET", "/policy"),
    ("SetPolicy", "PUT", "/policy"),
    ("CheckPolicy", "POST", "/policy/check"),
    ("Health", "GET", "/health"),
];

/// Builds the REST request for an entry of [`METHODS`].
pub(super) fn build_request(
    verb: &str,
    path: &str,
    mut fields: Fields,
) -> Result<Request, ApiError> {
    let mut uri = "/api/v1".to_owned();
    for segment in path.trim_end_matches('?').split('/').skip(1) {
        uri.push('/');
        if segment.starts_with('{') {
            let name = segment.trim_matches(['{', '}']);
            let missing = || ApiError::bad_request(format!("{name} is missing"));
            uri.push_str(&escape(&fields.remove(name).ok_or_else(missing)?));
        } else {
            uri.push_str(segment);
        }
    }
    let body = if path.ends_with('?') {
        let pairs = fields
            .iter()
            .map(|(name, value)| format!("{name}={}", escape(value)));
        uri = format!("{uri}?{}", pairs.collect::<Vec<_>>().join("&"));
        Body::empty()
    } else {
        Body::from(Value::Object(fields).to_string())
    };
    let request = Request::builder().method(verb).uri(uri).body(body);
    request.map_err(|_| ApiError::bad_request("a name or key in the request is too long"))
}

/// Encodes letters too, so that no value selects another route, as `expire` would in `/apikey/`.
fn escape(value: &Value) -> String {
    let text = value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned);
    let encode = |byte: u8| match byte {
        b'0'..=b'9' => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(encode).collect()
}

//! Translation of a gRPC call into a request to its REST route.

use axum::body::Body;
use axum::extract::Request;
use hydrascale_api_types::Route;
use hydrascale_api_types::parameter::Place;
use serde_json::{Map, Value};

use crate::error::ApiError;
use crate::routes::SERVED;

/// Fields of a request by their JSON names, without the fields that have the default value.
pub(super) type Fields = Map<String, Value>;

/// Returns the route of a gRPC method.
pub(super) fn find_route(method: &str) -> Option<&'static Route> {
    SERVED.iter().find(|route| route.grpc == Some(method))
}

/// Builds the REST request. Fields that the path does not name become the body, or the query if the
/// route has no body.
pub(super) fn build_request(route: &Route, mut fields: Fields) -> Result<Request, ApiError> {
    let mut values = Vec::new();
    for name in route.parameter_names(Place::Path) {
        let missing = || ApiError::bad_request(format!("{name} is missing"));
        values.push(escape(&fields.remove(name).ok_or_else(missing)?));
    }
    let mut uri = route.fill(values);
    let body = if route.openapi.is_some_and(|operation| (operation.request)().is_some()) {
        Body::from(Value::Object(fields).to_string())
    } else {
        let pairs = fields.iter().map(|(name, value)| format!("{name}={}", escape(value)));
        uri = format!("{uri}?{}", pairs.collect::<Vec<_>>().join("&"));
        Body::empty()
    };
    let request = Request::builder().method(route.method.as_str()).uri(uri);
    let too_long = |_| ApiError::bad_request("a name or key in the request is too long");
    request.body(body).map_err(too_long)
}

/// Encodes letters too, so that no value selects another route, as `expire` would in `/apikey/`.
fn escape(value: &Value) -> String {
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let encode = |byte: u8| match byte {
        b'0'..=b'9' => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(encode).collect()
}

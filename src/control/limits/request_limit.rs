//! Rate limit of the HTTP requests on the public listeners, by their source.

use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, Version, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use hydrascale_connections::Source;
use hydrascale_net::acceptor::Connection;
use hydrascale_net::client_address::ClientAddress;
use hydrascale_net::retry_after::retry_after;

use crate::context::Control;

/// Time after which a refused source can send a request again, even under overload.
const RETRY_AFTER: Duration = Duration::from_secs(3);

/// Makes `router` count each request towards the rate limit of its connection, and adds the extension
/// [`ClientAddress`]. The requests must have the extension [`Connection`].
pub(crate) fn limit_requests(router: Router, control: &Control) -> Router {
    router.layer(from_fn_with_state(control.clone(), charge))
}

async fn charge(State(control): State<Control>, mut request: Request, next: Next) -> Response {
    let Some(connection) = request.extensions().get::<Connection>() else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };
    let proxies = control.options().trusted_proxies.get();
    let address = ClientAddress::of(connection.remote.ip(), request.headers(), &proxies);
    let source = address
        .source(&proxies)
        .filter(|_| !connection.is_balancer(address.0))
        .unwrap_or(Source::PROXY);
    if let Err(refusal) = connection.permit.charge(source) {
        control.metrics().limit_hit(refusal.into());
        // HTTP/2 has no `Connection: close`, and a client can ignore a GOAWAY. The connection of a
        // proxy stays, because it carries the requests of others.
        if request.version() == Version::HTTP_2 && address.0 == connection.remote.ip() {
            connection.permit.close();
        }
        let head = [
            (header::RETRY_AFTER, retry_after(RETRY_AFTER, rand::random()).to_string()),
            (header::CONNECTION, "close".to_owned()),
        ];
        return (StatusCode::TOO_MANY_REQUESTS, head, refusal.to_string()).into_response();
    }
    connection.permit.wait_request_turn().await;
    request.extensions_mut().insert(address);
    next.run(request).await
}

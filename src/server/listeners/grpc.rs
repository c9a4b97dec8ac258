//! Listener of `grpc_listen_addr`.

use std::future::pending;
use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use hydrascale_control::{Control, Transport, serve_grpc, with_security_headers};
use hydrascale_net::acceptor::Acceptor;
use tokio::time::sleep;

use super::bind;

const BIND_INTERVAL: Duration = Duration::from_secs(2);

/// Serves `router` as soon as the address is free. An address in use does not stop the replica:
/// replicas on one host have the same default.
pub(crate) async fn listen(
    addr: SocketAddr,
    acceptor: Acceptor,
    control: Control,
    transport: Transport,
    router: Router,
) {
    let mut bound = bind(addr).await;
    if let Err(error) = &bound {
        tracing::warn!(%addr, %error, "cannot listen for grpc, retrying; free the address or change grpc_listen_addr");
    }
    let listener = loop {
        if let Ok(listener) = bound {
            break listener;
        }
        sleep(BIND_INTERVAL).await;
        bound = bind(addr).await;
    };
    tracing::info!(%addr, "listening for grpc");
    serve_grpc(control, listener, acceptor, transport, with_security_headers(router)).await;
    // The replica drains.
    pending().await
}

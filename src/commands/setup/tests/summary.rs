//! End of `setup`, against the API of a replica in this process.

use std::io::{empty, sink};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use hydrascale_api::Access;
use hydrascale_api::testing::TestTailnet;
use hydrascale_cli::Output;
use tokio::net::UnixListener;

use super::{ALL, empty_host, run};
use crate::setup::plan::Goal;
use crate::setup::summary::finish;

#[tokio::test]
async fn a_slow_host_gets_its_console_link_although_the_quorum_precedes_the_tailnet() {
    let (_dir, host) = empty_host();
    run(&host, "--url http://localhost:1 --no-haproxy", ALL).await.unwrap();
    let world = TestTailnet::new().await;
    let delay = from_fn_with_state(Arc::default(), without_tailnet_at_first);
    let router = world.router(Access::LocalTrust).layer(delay);
    let listener = UnixListener::bind(host.config().unwrap().listeners.unix_socket).unwrap();
    tokio::spawn(axum::serve(listener, router).into_future());

    let (mut text, mut notes, mut input) = (Vec::new(), sink(), empty());
    let mut out = Output::new(&mut text, &mut notes, &mut input, false);
    Box::pin(finish(&Goal::Resume, &host, &mut out)).await.unwrap();

    assert!(String::from_utf8(text).unwrap().contains("Open the console"));
}

/// Serves only the routes of the cluster until its status has been requested a second time.
async fn without_tailnet_at_first(
    State(polls): State<Arc<AtomicUsize>>,
    request: Request,
    next: Next,
) -> Response {
    let path = request.uri().path();
    if path.ends_with("/cluster/status") {
        polls.fetch_add(1, Ordering::Relaxed);
    } else if !path.contains("/cluster/") && polls.load(Ordering::Relaxed) < 2 {
        return StatusCode::SERVICE_UNAVAILABLE.into_response();
    }
    next.run(request).await
}

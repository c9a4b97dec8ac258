//! Filters of `audit list`.

use std::path::Path;

use axum::Router;
use hydrascale_api::testing::TestTailnet;

use super::forms::Replica;
use super::{call, serve_router, start_replica};

#[test]
fn a_replica_that_ignores_the_object_is_an_error() {
    let line = "hydrascale audit list --object printer";
    let old = Replica::start(async |socket: &Path| {
        let router = Router::new().fallback(|| async { r#"{"records": []}"# });
        serve_router(TestTailnet::new().await, router, socket);
    });
    let (_, _, err) = call(&old.environment, line, "");
    assert!(err.contains("--object needs a replica of version 0.2.0"), "{err}");
    let current = Replica::start(start_replica);
    assert_eq!(call(&current.environment, line, "").0, 0);
}

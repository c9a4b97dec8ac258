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

#[test]
fn a_period_is_given_by_ages_or_times() {
    let replica = Replica::start(start_replica);
    call(&replica.environment, "hydrascale users create ann", "");
    for (period, is_listed) in
        [("--since 2025-01-01T00:00:00Z --until 1h", true), ("--until 2025-01-01T00:00:00Z", false)]
    {
        let (code, out, err) =
            call(&replica.environment, &format!("hydrascale audit list {period}"), "");
        assert_eq!((code, out.contains("user.create")), (0, is_listed), "{period}: {out}{err}");
    }
}

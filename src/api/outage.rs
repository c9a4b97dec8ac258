//! Details that the API adds to errors during an outage.
//!
//! Replica names default to host names, so anonymous callers and additional tailnets see only IDs.

use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use hydrascale_api_types::cluster::GET_CLUSTER_STATUS;
use hydrascale_cluster::Attempt;

use super::Identity;
use super::authorize::check_permission;
use super::error::{ApiError, ErrorKind, ReplicaState};
use super::state::ApiState;

/// Adds details to the error for a credential that only the local state accepts. The credential may
/// have been revoked since, so the details include nothing about the tailnet, and no addresses.
pub(super) fn explain(api: &ApiState, request: &Parts, error: ApiError) -> ApiError {
    let cluster = &api.cluster;
    if error.kind() != ErrorKind::Unavailable
        || !cluster.is_first()
        || cluster.check_serving().is_err()
    {
        return error;
    }
    let attempt = Attempt::current(cluster, cluster.state());
    let Ok(Identity { caller, .. }) = Identity::verify(api, request, attempt) else {
        return error;
    };
    let status = cluster.status();
    let mut error = error.with_names(&status.names());
    let may_read_status =
        !caller.is_limited_key() && check_permission(&caller, &GET_CLUSTER_STATUS.route).is_ok();
    if may_read_status && !status.quorum {
        let replicas = status.members.iter().map(|member| ReplicaState {
            name: member.name.clone(),
            voter: member.voter,
            reachable: member.reachable,
            local: member.id == status.replica_id,
        });
        error.replicas = replicas.collect();
    }
    error
}

/// Replaces the replica IDs in a server error with names. The caller must be authenticated.
pub(super) fn name_replicas(api: &ApiState, response: Response) -> Response {
    let needs_names = response.status().is_server_error() && api.cluster.is_first();
    let Some(error) = response.extensions().get::<ApiError>().filter(|_| needs_names) else {
        return response;
    };
    let named = error.clone().with_names(&api.cluster.status().names());
    if named == *error { response } else { named.into_response() }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use axum::http::Request;
    use hydrascale_types::ReplicaId;
    use serde_json::{Value, json};

    use super::*;
    use crate::Access;
    use crate::testing::TestTailnet;

    #[tokio::test(start_paused = true)]
    async fn without_a_quorum_only_keys_that_may_read_the_status_see_the_replicas() {
        let tailnet = TestTailnet::new().await;
        let _second = tailnet.control.join(ReplicaId(2)).await.unwrap();
        let admin = tailnet.api_key(1, None).await;
        let expired = tailnet.api_key(2, Some(tailnet.after(Duration::from_secs(30)))).await;
        let unknown = TestTailnet::new().await.api_key(3, None).await;
        let scopes = json!({"scopes": ["dns:read"], "lifetimeMs": 3_600_000});
        let scoped = tailnet.ok("POST", "/apikey/scoped", scopes).await;
        tailnet.control.set_available(false);
        tailnet.control.advance(Duration::from_secs(60));

        assert_eq!(replicas(&tailnet, &admin).await[1]["reachable"], true);
        tailnet.control.set_cut_off(true);
        let expected = json!([
            {"name": "local", "voter": true, "reachable": true, "local": true},
            {"name": "local-2", "voter": true, "reachable": false, "local": false},
        ]);
        assert_eq!(replicas(&tailnet, &admin).await, expected);
        for key in [expired.as_str(), unknown.as_str(), scoped["apiKey"].as_str().unwrap()] {
            assert_eq!(replicas(&tailnet, key).await, Value::Null);
        }
    }

    #[tokio::test]
    async fn outage_errors_use_replica_names_unless_the_caller_is_anonymous() {
        let tailnet = TestTailnet::new().await;
        let error = |name: &str| ApiError::new(ErrorKind::Unavailable, format!("replica {name}"));
        let (request, ()) = Request::new(()).into_parts();
        let local = tailnet.api_state(Access::LocalTrust);
        assert_eq!(explain(&local, &request, error("1")), error("local"));
        assert_eq!(explain(&tailnet.api_state(Access::ApiKey), &request, error("1")), error("1"));
        let response = name_replicas(&local, error("1").into_response());
        assert_eq!(response.extensions().get::<ApiError>(), Some(&error("local")));
    }

    #[tokio::test]
    async fn outage_errors_do_not_show_replica_names_to_an_additional_tailnet() {
        let first = TestTailnet::new().await;
        let cluster = first.cluster.create_tailnet("acme").await;
        let api = ApiState { cluster, ..first.api_state(Access::LocalTrust) };
        let error = || ApiError::new(ErrorKind::Unavailable, "replica 1");
        let (request, ()) = Request::new(()).into_parts();
        assert_eq!(explain(&api, &request, error()), error());
        let response = name_replicas(&api, error().into_response());
        assert_eq!(response.extensions().get::<ApiError>(), Some(&error()));
    }

    async fn replicas(tailnet: &TestTailnet, key: &str) -> Value {
        let bearer = format!("Bearer {key}");
        let headers = [("authorization", bearer.as_str())];
        let (response, body) =
            tailnet.send(Access::ApiKey, "GET", "/session", &headers, None).await;
        assert_eq!(response.status(), 503);
        body["replicas"].clone()
    }
}

//! Requests that ask for the local state.

use std::time::Duration;

use crate::Access;
use crate::testing::TestTailnet;

#[tokio::test(start_paused = true)]
async fn a_replica_without_a_leader_accepts_keys_for_stale_reads_for_ten_seconds() {
    let tailnet = TestTailnet::new().await;
    let key = tailnet.api_key(1, None).await;
    // Until the replica has caught up.
    tokio::time::sleep(Duration::from_secs(1)).await;
    tailnet.control.set_available(false);
    tailnet.control.advance(Duration::from_secs(9));
    // The invalid id gets 400 only from the handler, after the key was accepted.
    assert_eq!(stale(&tailnet, &key, "GET", "/node/x").await, 400);
    assert_eq!(stale(&tailnet, &key, "DELETE", "/node/x").await, 503);
    assert_eq!(stale(&tailnet, &key, "GET", "/cluster/backup").await, 503);
    tailnet.control.advance(Duration::from_secs(2));
    assert_eq!(stale(&tailnet, &key, "GET", "/cluster/status").await, 503);
    assert_eq!(tailnet.call("GET", "/cluster/status", None).await.0, 200);
    assert_eq!(stale(&tailnet, &key, "GET", "/cluster/history").await, 503);
    assert_eq!(tailnet.call("GET", "/cluster/history", None).await.0, 200);
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_lags_does_not_accept_a_key_that_may_be_revoked() {
    let tailnet = TestTailnet::new().await;
    let key = tailnet.api_key(1, None).await;
    assert_eq!(stale(&tailnet, &key, "GET", "/node").await, 200);
    tailnet.control.set_behind(1);
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(stale(&tailnet, &key, "GET", "/node").await, 503);
}

#[tokio::test(start_paused = true)]
async fn a_message_of_the_leader_does_not_make_an_old_state_accept_keys_again() {
    let tailnet = TestTailnet::new().await;
    let key = tailnet.api_key(1, None).await;
    for (behind, status) in [(0, 400), (1, 503)] {
        tailnet.control.set_available(true);
        tailnet.control.set_behind(behind);
        tokio::time::sleep(Duration::from_secs(60)).await;
        tailnet.control.set_available(false);
        tailnet.control.advance(Duration::from_secs(1));
        assert_eq!(stale(&tailnet, &key, "GET", "/node/x").await, status);
    }
}

async fn stale(tailnet: &TestTailnet, key: &str, method: &str, path: &str) -> u16 {
    let (bearer, path) = (format!("Bearer {key}"), format!("{path}?consistency=stale"));
    let headers = [("authorization", bearer.as_str())];
    let sent = tailnet.send(Access::ApiKey, method, &path, &headers, None);
    sent.await.0.status().as_u16()
}

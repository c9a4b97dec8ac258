//! Tests of setup tokens: who obtains the sealing keys, and who does not.

use std::time::Duration;

use hydrascale_peer_proto::raft::v1 as pb;

use super::harness::{TestCluster, TestReplica};
use crate::SetupStep::{Fetch, Preview};
use crate::membership::join::token_request;
use crate::membership::setup::{REQUEST, ask_all};
use crate::trust::identity::DataDir;
use crate::trust::tls::ReplicaKey;
use crate::{JoinToken, Keyring, SealingKeys, request_setup};

const KEYS: &str = "hssealkey:0000000000000000000000000000000000000000000000000000000000000001\n";
const HOUR: Duration = Duration::from_secs(3600);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_setup_token_gives_one_host_the_keys_until_it_is_a_member() {
    let (cluster, token) = sealed_cluster().await;
    let mut host = cluster.joiner("b");
    let preview = request_setup(&host.config, &token, Preview).await.unwrap();
    assert_eq!(preview.configuration, "Preview");
    assert_eq!(preview.sealing_keys, None);
    assert!(!host.config.data_dir.exists());

    // The second round resumes an interrupted setup.
    for _ in 0..2 {
        request_setup(&host.config, &token, Preview).await.unwrap();
        let fetched = request_setup(&host.config, &token, Fetch).await.unwrap();
        assert_eq!(fetched.configuration, "Fetch");
        assert_eq!(fetched.sealing_keys.as_deref(), Some(KEYS));
    }
    assert_refused(&cluster.joiner("c"), &token, "was already used by replica 2").await;

    let key = joining_key(&host);
    host.config.keyring = keyring();
    assert_eq!(host.join(&token).await.0, 2);
    host.start().await;
    cluster.until_all("two members", |status| status.members.len() == 2).await;
    // A copy of the member's data directory, together with its used token.
    let thief = cluster.joiner("thief");
    let request = signed(token_request(&thief.config, &token, &key), &key);
    let error = ask_all(&thief.config, &token, &request).await.unwrap_err();
    assert!(error.to_string().contains("was already used by replica b"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_row_that_any_peer_can_propose_does_not_obtain_the_keys() {
    let (cluster, genuine) = sealed_cluster().await;
    let thief = cluster.joiner("thief");
    let plain = cluster.token().await;
    assert_refused(&thief, &plain, "not a setup token").await;
    for setup_key in [Some(plain.secret), genuine.setup_key] {
        assert_refused(&thief, &JoinToken { setup_key, ..plain.clone() }, "is unknown").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_used_setup_token_is_not_revived_by_its_public_key_or_by_another_token() {
    let (cluster, token) = sealed_cluster().await;
    let host = cluster.joiner("b");
    request_setup(&host.config, &token, Fetch).await.unwrap();
    let thief_key = ReplicaKey::create().unwrap();
    let plain = cluster.token().await;
    for (join, reason) in [
        (token_request(&host.config, &token, &joining_key(&host)), "signature"),
        (token_request(&host.config, &plain, &thief_key), "is wrong"),
    ] {
        let error = ask_all(&host.config, &token, &signed(join, &thief_key)).await.unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_setup_token_is_short_lived_revocable_and_bound_to_the_authority() {
    let (cluster, token) = sealed_cluster().await;
    let replica = cluster.replicas[0].replica();
    let error = replica.create_setup_token(2 * HOUR, None).await.unwrap_err();
    assert!(error.to_string().contains("within an hour"), "{error}");
    let host = cluster.joiner("b");
    let foreign = JoinToken { ca_sha256: [0; 32], ..token.clone() };
    assert!(request_setup(&host.config, &foreign, Preview).await.is_err());
    replica.revoke_join_token(token.id()).await.unwrap();
    assert_refused(&host, &token, "was revoked").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expired_setup_token_fails_its_preview() {
    let (cluster, _) = sealed_cluster().await;
    let first = &cluster.replicas[0];
    let token = first.replica().create_setup_token(Duration::from_secs(2), None).await.unwrap();
    let expiry_ms = first.replica().core().records.load().token(token.id()).unwrap().expires_at_ms;
    while first.sums.now_ms() <= expiry_ms {
        first.add("k", 1).await;
    }
    assert_refused(&cluster.joiner("b"), &token, "has expired").await;
}

async fn sealed_cluster() -> (TestCluster, JoinToken) {
    let cluster = TestCluster::single_with(|config| config.keyring = keyring()).await;
    let replica = cluster.replicas[0].replica();
    replica.set_setup_source(Box::new(|step| Ok(format!("{step:?}").into_bytes())));
    let token = replica.create_setup_token(HOUR, None).await.unwrap();
    (cluster, token)
}

fn keyring() -> Keyring {
    Keyring::new(SealingKeys::parse(KEYS).unwrap())
}

fn joining_key(host: &TestReplica) -> ReplicaKey {
    DataDir::new(&host.config.data_dir).earlier_joining_key().unwrap().unwrap()
}

fn signed(join: pb::JoinRequest, key: &ReplicaKey) -> pb::SetupRequest {
    let signature = key.sign(REQUEST.as_bytes()).unwrap().into();
    pb::SetupRequest { join: Some(join), signature, ..pb::SetupRequest::default() }
}

async fn assert_refused(host: &TestReplica, token: &JoinToken, reason: &str) {
    for step in [Preview, Fetch] {
        let error = request_setup(&host.config, token, step).await.unwrap_err();
        assert!(error.to_string().contains(reason), "{step:?}: {error}");
    }
}

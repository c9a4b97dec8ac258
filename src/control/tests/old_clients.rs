//! Tests of clients that are refused as too old.

use hydrascale_state::settings::{Setting, Settings};
use hydrascale_state::testing::op::change_setting;
use hydrascale_types::Release;
use serde_json::{Value, json};

use super::super::limits::REFUSED_CLIENTS_BURST;
use super::super::testing::{TestClient, TestServer};

fn request(client: &TestClient, key: &str, (name, version): (&str, &str)) -> Value {
    client.register_request(json!({
        "Auth": {"AuthKey": key},
        "Hostinfo": {"Hostname": name, "IPNVersion": version},
    }))
}

async fn warnings(server: &TestServer) -> String {
    server.cluster.linearizable().await.unwrap();
    server.cluster.report().warnings.join("\n")
}

#[tokio::test]
async fn a_client_below_the_minimum_stays_but_cannot_log_in_and_is_listed_until_its_update() {
    let server = TestServer::start().await;
    let ann = server.create_user("ann").await;
    let key = server.create_key(ann, |key| key.reusable = true).await;
    let error = async |seed, key: &str, host| {
        let client = TestClient::new(seed);
        let session = client.dial(&server).await;
        let response = session.register(&request(&client, key, host)).await;
        response["Error"].as_str().unwrap_or_default().to_owned()
    };
    assert_eq!(error(1, &key, ("desk", "1.88.1")).await, "");
    let wanted = Settings { minimum_release: Release::parse("1.90"), ..Settings::default() };
    let setting = Setting::MinimumRelease;
    server.cluster.ok(change_setting(setting.key(), Some(wanted.get(setting)))).await;
    assert_eq!(error(1, &key, ("desk", "1.88.1")).await, "");
    let text = "Tailscale 1.88.1 is too old for this network: update it to 1.90.0 or newer";
    assert_eq!(error(2, &key, ("Laptop", "1.88.1-t0a")).await, text);
    assert_eq!(error(3, "", ("phone", "1.88.1")).await, text);
    let listed = "laptop (1.88.1, from 192.0.2.1), phone (1.88.1, from 192.0.2.1, unauthenticated)";
    assert!(warnings(&server).await.contains(listed));
    assert_eq!(error(2, &key, ("Laptop", "1.90.0")).await, "");
    assert_eq!(error(4, &key, ("other", "0.3.0")).await, "");
    assert!(!warnings(&server).await.contains("laptop"));
}

#[tokio::test]
async fn unknown_clients_with_an_old_protocol_cause_few_writes_and_hide_no_known_one() {
    let server = TestServer::start().await;
    let ann = server.create_user("ann").await;
    let key = server.create_key(ann, |_| {}).await;
    let refuse = async |seed, key: &str, name| {
        let client = TestClient { capver: 82, ..TestClient::new(seed) };
        let session = client.dial(&server).await;
        let request = request(&client, key, (name, "\u{1b}[2J"));
        session.post("/machine/register", &request).await;
    };
    let changes = server.changes();
    for seed in [1, 1, 1].into_iter().chain(2..16) {
        refuse(seed, "", "a\nb").await;
    }
    // The time that has passed may allow one more entry.
    assert!(server.changes() - changes <= u64::from(REFUSED_CLIENTS_BURST) + 1);
    refuse(99, &key, "printer").await;
    let warnings = warnings(&server).await;
    assert!(warnings.contains("printer (capability version 82, from 192.0.2.1)"));
    assert!(!warnings.contains("a\nb") && !warnings.contains('\u{1b}'));
}

//! Polls of stand-ins for the providers, on the loopback interface.

use std::sync::Arc;

use axum::Router;
use axum::http::{HeaderMap, StatusCode, Uri};
use hydrascale_cluster::testing::{Start as _, Tailnet, op};
use hydrascale_proto::state::v1::{PutInventory, ReportSerialNumbers, RequestSync};
use hydrascale_state::inventories::Device;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::*;
use crate::Destinations;

struct Request {
    own_url: String,
    /// Path and query.
    target: String,
    authorization: String,
    body: String,
}

/// Starts a provider, and returns the settings for it. Its rate limits ask for no pause.
async fn serve(answer: impl FnMut(Request) -> (u16, Value) + Send + 'static) -> InventorySource {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (answer, own_url) = (Arc::new(Mutex::new(answer)), url.clone());
    let handle = move |uri: Uri, headers: HeaderMap, body: String| {
        let header = headers.get("authorization").map(|value| value.to_str().unwrap().to_owned());
        let request = Request {
            own_url: own_url.clone(),
            target: uri.to_string(),
            authorization: header.unwrap_or_default(),
            body,
        };
        let (status, body) = answer.lock()(request);
        std::future::ready((
            StatusCode::from_u16(status).unwrap(),
            [("retry-after", "0")],
            body.to_string(),
        ))
    };
    tokio::spawn(axum::serve(listener, Router::new().fallback(handle)).into_future());
    InventorySource {
        token_url: format!("{url}/tenant/token"),
        url,
        client_id: "us".to_owned(),
        secret: "a&b".to_owned(),
        interval_ms: 3_600_000,
        grace_period_ms: 86_400_000,
        ..Default::default()
    }
}

fn loopback() -> Destinations {
    Destinations::new(vec!["127.0.0.1/32".parse().unwrap()].into())
}

async fn devices(provider: Provider, source: InventorySource) -> Result<Vec<Device>, String> {
    ProviderClient::new(provider, source, &loopback()).unwrap().devices(&Timestamp::default).await
}

#[tokio::test]
async fn intune_is_read_through_its_links_and_rate_limits_and_the_newest_record_counts() {
    let record = |state: &str, day: u8| {
        let seen = format!("2026-01-0{day}T00:00:00Z");
        json!({"serialNumber": "C02AB1", "userPrincipalName": "ann@example.com", "complianceState": state, "lastSyncDateTime": seen})
    };
    let mut is_limited = true;
    let source = serve(move |request| match request.target.as_str() {
        "/tenant/token"
            if request.body.contains("client_secret=a%26b")
                && request.body.ends_with(".default") =>
        {
            (200, json!({"access_token": "t"}))
        }
        _ if request.authorization != "Bearer t" => (401, Value::Null),
        "/next" if std::mem::take(&mut is_limited) => (429, Value::Null),
        "/next" => (200, json!({"value": [record("compliant", 1)]})),
        _ => (
            200,
            json!({"value": [record("noncompliant", 2)], "@odata.nextLink": format!("{}/next", request.own_url)}),
        ),
    });
    let [device] = &devices(Provider::Intune, source.await).await.unwrap()[..] else {
        panic!("one device")
    };
    assert_eq!(device.users, ["ann@example.com"]);
    assert_eq!(device.attributes["intune:complianceState"], "noncompliant");
}

#[tokio::test]
async fn jamf_is_read_page_by_page_with_tokens_that_expire() {
    let mut token = 0;
    let source = serve(move |request| {
        if request.target == "/api/oauth/token" {
            return (200, json!({"access_token": token.to_string()}));
        }
        if request.authorization != format!("Bearer {token}") {
            return (401, Value::Null);
        }
        token += 1;
        let numbers = if request.target.ends_with("page=0") { 0..500 } else { 500..502 };
        let computer = |number| json!({"hardware": {"serialNumber": format!("C02-{number}")}, "general": {"remoteManagement": {"managed": true}}});
        (200, json!({"results": Vec::from_iter(numbers.map(computer))}))
    });
    let all = devices(Provider::JamfPro, source.await).await.unwrap();
    assert_eq!((all.len(), &all[0].attributes["jamfPro:remoteManaged"]), (502, &json!(true)));
}

#[tokio::test]
async fn a_failed_page_fails_the_poll_and_no_other_server_gets_the_token() {
    let other = serve(|_| panic!("another server was asked")).await.url;
    for (status, last_page, expected) in [
        (500, Value::Null, "500"),
        (429, Value::Null, "keeps answering with 429"),
        (200, json!({"error": "maintenance"}), "not a list of devices"),
        (200, json!({"value": [], "@odata.nextLink": other}), "another server"),
    ] {
        let source = serve(move |request| match request.target.as_str() {
            "/tenant/token" => (200, json!({"access_token": "t"})),
            "/next" => (status, last_page.clone()),
            _ => {
                (200, json!({"value": [], "@odata.nextLink": format!("{}/next", request.own_url)}))
            }
        });
        let reason = devices(Provider::Intune, source.await).await.unwrap_err();
        assert!(reason.contains(expected), "{reason}");
    }
}

async fn wait_until(cluster: &Cluster, holds: impl Fn(&State) -> bool) {
    let mut changes = cluster.subscribe();
    while !holds(&cluster.state()) {
        drop(changes.recv().await);
    }
}

#[tokio::test]
async fn the_poller_follows_fleet_and_keeps_attributes_through_an_outage_and_an_empty_answer() {
    let hosts = |response: &str| {
        let policy =
            json!({"description": "Tailscale: fleetPolicy:encrypted", "response": response});
        (200, json!({"hosts": [{"hardware_serial": "C02AB1", "policies": [policy]}]}))
    };
    let answer = Arc::new(Mutex::new(hosts("pass")));
    let shared = Arc::clone(&answer);
    let source = serve(move |_| shared.lock().clone()).await;
    let collect = op::change_setting("posture.collect_serial_numbers", Some(1));
    let (cluster, _control) = Tailnet::builder().user("ann").nodes(1).with(collect).start().await;
    let options = WebhookOptions { destinations: loopback(), ..WebhookOptions::for_tests() };
    let encrypted_source = options.encrypt_source(&cluster.state(), &source).unwrap();
    tokio::spawn(InventoryPoller { cluster: cluster.clone(), options }.run());
    let name = "fleet".to_owned();
    cluster.ok(PutInventory { name: name.clone(), encrypted_source, summary: String::new() }).await;
    let row = |state: &State| state.inventory("fleet").unwrap().clone();
    wait_until(&cluster, |state| row(state).devices == 1).await;

    let is_encrypted = |state: &State| {
        state.node(NodeId(1)).unwrap().attributes.posture("fleetPolicy:encrypted")?.as_bool()
    };
    let poll = async |next, accepted_removals| {
        *answer.lock() = next;
        cluster.ok(RequestSync { name: name.clone(), accepted_removals }).await;
    };
    cluster
        .ok(ReportSerialNumbers {
            node_id: 1,
            numbers: vec!["c02ab1".to_owned()],
            is_disabled: false,
        })
        .await;
    wait_until(&cluster, |state| is_encrypted(state) == Some(true)).await;
    poll((500, Value::Null), 0).await;
    wait_until(&cluster, |state| state.alarms().count() == 1).await;
    poll((200, json!({"hosts": []})), 0).await;
    wait_until(&cluster, |state| row(state).held == 1 && state.alarms().count() == 0).await;
    assert_eq!(is_encrypted(&cluster.state()), Some(true));
    poll(hosts("fail"), 0).await;
    wait_until(&cluster, |state| is_encrypted(state) == Some(false)).await;
    poll((200, json!({"hosts": []})), 0).await;
    wait_until(&cluster, |state| row(state).held == 1).await;
    poll((200, json!({"hosts": []})), 1).await;
    wait_until(&cluster, |state| is_encrypted(state).is_none()).await;
}

#[test]
fn fleet_gives_only_assigned_users_and_enrolled_hosts() {
    let users = json!([{"email": "ann@example.com", "source": "custom"}, {"email": "eve@example.com", "source": "google_chrome_profiles"}]);
    let page = json!({"hosts": [
        {"hardware_serial": "C02AB1", "device_mapping": users, "policies": null, "mdm": {"enrollment_status": null}},
        {"hardware_serial": "C02AB2", "osquery_version": "", "mdm": {"enrollment_status": "Pending"}},
    ]});
    let devices = Provider::Fleet.read_page("", 0, page.to_string().as_bytes()).unwrap().devices;
    assert_eq!(
        Vec::from_iter(devices.into_iter().map(|(_, device)| device.users)),
        [["ann@example.com"]]
    );
}

//! Values and limits of settings.

use hydrascale_api::testing::TestTailnet;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use super::examples::run;
use super::forms::Replica;
use super::{call, environment, serve, serve_with_keys};

fn start() -> Replica {
    Replica::start(async |socket| serve(TestTailnet::new().await, socket))
}

/// Runs a command, and returns the value and the limit that it prints.
fn change(replica: &Replica, line: &str) -> Value {
    let list: Value = run(replica, &format!("settings {line} -o json")).unwrap().parse().unwrap();
    json!([list["settings"][0]["value"], list["settings"][0]["limit"]])
}

#[test]
fn a_value_in_the_first_tailnet_is_not_a_limit() {
    let replica = start();
    for (key, value) in [
        ("node.expiry", "90d"),
        ("node.max_per_user", "5"),
        ("max_lifetime.api_key", "30d"),
        ("node.client_version.minimum", "1.90.0"),
    ] {
        assert_eq!(change(&replica, &format!("set {key} {value}")), json!([value, null]));
    }
    run(&replica, "settings set --key-lifetime-days 180").unwrap();
}

#[test]
fn a_limit_changes_only_with_its_flag() {
    let replica = start();
    assert_eq!(change(&replica, "set node.expiry 90d --limit"), json!(["90d", "90d"]));
    assert_eq!(change(&replica, "set node.expiry 30d"), json!(["30d", "90d"]));
    let error = run(&replica, "settings set node.expiry 180d").unwrap_err();
    assert!(error.contains("VALUE --limit"), "{error}");
    assert_eq!(change(&replica, "reset node.expiry"), json!(["90d", "90d"]));
    assert_eq!(change(&replica, "reset node.expiry --limit"), json!(["0", null]));
    let error = run(&replica, "settings set taildrop.enabled false --limit").unwrap_err();
    assert!(error.contains("cannot have a limit"), "{error}");
}

#[test]
fn an_administrator_who_asks_for_a_limit_is_refused() {
    let server = Runtime::new().unwrap();
    let (key, address) = server.block_on(async {
        let world = TestTailnet::new().await;
        (world.api_key(1, None).await, serve_with_keys(world).await)
    });
    let admin =
        environment(&[("HYDRASCALE_CLI_ADDRESS", &address), ("HYDRASCALE_CLI_API_KEY", &key)]);
    let (code, _, err) = call(&admin, "hydrascale settings set node.expiry 90d --limit", "");
    assert!(code == 1 && err.contains("only an operator"), "{err}");
}

#[test]
fn dns_get_shows_the_settings_and_the_records() {
    let replica = start();
    run(&replica, "dns set nameservers 9.9.9.9").unwrap();
    run(&replica, "dns add wiki.test 10.0.0.1").unwrap();
    for verb in ["get", "show"] {
        let text = run(&replica, &format!("dns {verb}")).unwrap();
        assert!(text.contains("9.9.9.9") && text.contains("wiki.test"), "{text}");
    }
    assert!(!run(&replica, "dns get wiki.test").unwrap().contains("9.9.9.9"));
    assert_eq!(run(&replica, "dns get -o json"), run(&replica, "dns list -o json"));
}

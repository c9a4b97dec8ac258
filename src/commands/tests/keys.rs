//! `keys list`, and the rights in `apikeys list`.

use std::time::Duration;

use hydrascale_api::testing::{TestTailnet, session};
use hydrascale_proto::state::v1::{RecordApiKeyUses, RegisterNode};
use hydrascale_state::secret::{SecretKind, SecretText};
use hydrascale_state::testing::{PEPPER, registration_with};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use super::examples::{office, run};
use super::forms::Replica;
use super::{call, environment, serve, serve_with_keys};

const DAY: Duration = Duration::from_hours(24);

fn row<'a>(table: &'a str, text: &str) -> &'a str {
    table.lines().find(|line| line.contains(text)).unwrap_or_else(|| panic!("{text}: {table}"))
}

/// Replica with the sessions of the member alice and the auditor bob.
fn with_sessions() -> Replica {
    Replica::start(async |socket| {
        let world = office().await;
        world.ok("POST", "/user/2/role/auditor", json!({})).await;
        session(&world, 1).await;
        session(&world, 2).await;
        serve(world, socket);
    })
}

#[test]
fn the_keys_of_a_suspended_user_are_listed_as_stopped() {
    let replica = with_sessions();
    run(&replica, "users suspend bob --force").unwrap();
    let table = run(&replica, "apikeys list").unwrap();
    assert!(row(&table, "bob").contains("stopped"), "{table}");
    assert!(!row(&table, "alice").contains("stopped"), "{table}");
}

#[test]
fn one_table_has_every_kind_of_credential_with_its_owner_and_its_rights_in_words() {
    let replica = with_sessions();
    for line in [
        "apikeys create full",
        "apikeys create narrow --scope dns,users:read",
        "preauthkeys create --tags tag:ci --reusable --description runners",
        "preauthkeys create --user frank --description onboarding",
        "oauth-clients create builds --scope auth_keys --tag tag:ci",
        "federated-identities create --issuer https://id.test --subject a --scope dns:read",
        "webhooks create https://chat.test/secret-path",
        "cluster join-token create",
    ] {
        run(&replica, line).unwrap();
    }
    let table = run(&replica, "keys list").unwrap();
    for (found_by, expected) in [
        ("full", &["API key", "change everything except", "never"][..]),
        ("narrow", &["change DNS; read users"]),
        ("010101010101", &["session", "alice", "own nodes"]),
        ("020202020202", &["session", "bob", "read everything except"]),
        ("runners", &["pre-auth key", "add nodes as tag:ci"]),
        ("onboarding", &["frank", "add one node"]),
        ("builds", &["OAuth client", "change pre-auth keys", "tag:ci"]),
        ("federated identity", &["read DNS"]),
        ("webhook:1", &["receive events", "unknown"]),
        ("join token", &["add a replica"]),
    ] {
        let line = row(&table, found_by);
        assert!(expected.iter().all(|text| line.contains(text)), "{expected:?}: {line}");
    }
    assert!(!table.contains("secret-path"), "{table}");
    let id = row(&table, "builds").split(' ').next().unwrap();
    run(&replica, &format!("credentials show {id}")).unwrap();
}

#[test]
fn the_scopes_of_an_api_key_are_never_empty() {
    let replica = with_sessions();
    run(&replica, "apikeys create full").unwrap();
    let table = run(&replica, "apikeys list").unwrap();
    assert!(row(&table, "full").contains("| all "), "{table}");
    assert!(row(&table, "010101010101").contains("| by the user's role "), "{table}");
}

async fn reusable_key(world: &TestTailnet, description: &str) -> String {
    let body = json!({
        "user": "1", "reusable": true, "description": description,
        "expiration": world.after(400 * DAY),
    });
    let created = world.ok("POST", "/preauthkey", body).await;
    created["preAuthKey"]["key"].as_str().unwrap().to_owned()
}

fn registration(key: &str) -> RegisterNode {
    let secret = SecretText::parse(SecretKind::PreAuthKey, key).unwrap();
    let proof = hydrascale_proto::state::v1::PreAuthKeyProof {
        prefix: secret.prefix().to_owned(),
        secret_hash: secret.hash(&PEPPER).to_vec().into(),
    };
    registration_with(1, 101, proof)
}

#[test]
fn only_credentials_that_are_known_to_be_unused_are_listed_as_unused() {
    let replica = Replica::start(async |socket| {
        let world = TestTailnet::new().await;
        world.user("ann").await;
        let api_key = async |description: &str| {
            let body = json!({"description": description, "expiration": world.after(400 * DAY)});
            world.ok("POST", "/apikey", body).await
        };
        api_key("busy").await;
        api_key("forgotten").await;
        let runners = reusable_key(&world, "runners").await;
        reusable_key(&world, "spare").await;
        let webhook = json!({"endpointUrl": "https://a.test", "subscriptions": ["nodeCreated"]});
        world.ok("POST", "/api/v2/tailnet/-/webhooks", webhook).await;
        world.control.advance(100 * DAY);
        world.propose(RecordApiKeyUses { key_ids: vec![1] }).await;
        world.propose(registration(&runners)).await;
        world.ok("DELETE", "/node/1", json!({})).await;
        api_key("new").await;
        serve(world, socket);
    });
    let (_, out, err) = call(&replica.environment, "hydrascale keys list --unused 90d -o json", "");
    let keys: Vec<Value> = serde_json::from_str(&out).expect(&err);
    let found = Vec::from_iter(keys.iter().map(|key| key["description"].as_str().unwrap()));
    assert_eq!(found, ["forgotten", "spare"]);
    assert!(err.contains("unknown") && err.contains("webhook:1"), "{err}");
}

#[test]
fn a_caller_is_told_which_kinds_it_may_not_list() {
    let server = Runtime::new().unwrap();
    let (key, address) = server.block_on(async {
        let world = office().await;
        reusable_key(&world, "runners").await;
        let scopes = ["logs:configuration:read", "api_access_tokens:read"];
        let body = json!({"scopes": scopes, "expiration": world.after(DAY)});
        (world.ok("POST", "/apikey", body).await, serve_with_keys(world).await)
    });
    let key = key["apiKey"].as_str().unwrap();
    let caller =
        environment(&[("HYDRASCALE_CLI_ADDRESS", &address), ("HYDRASCALE_CLI_API_KEY", key)]);
    let (_, out, err) = call(&caller, "hydrascale keys list", "");
    assert!(out.contains("API key") && !out.contains("runners"), "{out}{err}");
    assert!(err.contains("auth_keys:read"), "{err}");
}

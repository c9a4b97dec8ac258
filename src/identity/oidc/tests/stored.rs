//! The stored provider, and its test before it takes effect.

use std::path::Path;
use std::sync::Arc;

use hydrascale_config::{Config, Environment};
use hydrascale_net::reloadable::Reloadable;
use hydrascale_proto::state::v1::{SetStoredProvider, StoredProviderRow, SyncUser};
use serde_json::json;
use tokio::task::JoinSet;

use super::portal::Portal;
use crate::oidc::{TestId, open_provider, seal_provider, with_stored_provider};

fn row(portal: &Portal, domain: &str) -> StoredProviderRow {
    let issuer = portal.provider.lock().issuer.clone();
    let settings = json!({"issuer": issuer, "client_id": "us", "allowed_domains": [domain]});
    let state = portal.sso.cluster.state();
    seal_provider(&portal.sso.noise_key, &state, settings.to_string(), "hush").unwrap()
}

/// Tests a provider that allows a domain, and returns the account if it passes.
async fn test(portal: &mut Portal, domain: &str) -> Option<SyncUser> {
    let id = TestId::random();
    let row = row(portal, domain);
    portal.sso.cluster.ok(id.start_with(&row)).await;
    portal.get(&id.link()).await.expect(200, "Sign in with");
    portal.sign_in(&id.link()).await.expect(200, "Test finished");
    portal.get(&id.link()).await.expect(410, "expired");
    let state = portal.sso.cluster.state();
    id.passed_by(&state, &open_provider(&portal.sso.noise_key, &state, &row).unwrap())
}

fn file(lines: &str) -> Config {
    let text = format!(
        "server_url: https://hs.example\nprefixes: {{v4: 100.64.0.0/10}}\n\
         dns: {{magic_dns: false, override_local_dns: false}}\n{lines}"
    );
    Config::from_text(&Environment::default(), Path::new("c"), &text).unwrap()
}

#[tokio::test]
async fn the_first_provider_serves_only_its_test() {
    let mut portal = Portal::new("").await;
    portal.sso.set_providers(&file("").oidc);
    assert_eq!(test(&mut portal, "example.org").await.unwrap().email, "ann@example.org");
    let link = portal.link(&[]).await;
    portal.get(&link).await.expect(200, "Ask an administrator");
    assert_eq!(portal.sso.cluster.state().users().count(), 0);
}

#[tokio::test]
async fn a_candidate_that_fails_leaves_the_provider_in_effect_alone() {
    let mut portal = Portal::new("").await;
    assert_eq!(test(&mut portal, "other.example").await, None);
    portal.provider.lock().token_error = Some((401, "invalid_client"));
    assert_eq!(test(&mut portal, "example.org").await, None);
    assert_eq!(portal.alarms().await, "");
    portal.provider.lock().token_error = None;
    portal.join().await;
}

#[tokio::test]
async fn a_running_replica_follows_the_stored_provider_unless_its_file_has_one() {
    let portal = Portal::new("").await;
    let cluster = &portal.sso.cluster;
    let of_file = Reloadable::from(file(""));
    let key = Arc::clone(&portal.sso.noise_key);
    let mut tasks = JoinSet::new();
    let config = with_stored_provider(of_file.clone(), cluster.clone(), key, &mut tasks);
    let mut changes = config.subscribe();
    let mut next_clients = async || {
        changes.changed().await.unwrap();
        Vec::from_iter(config.get().oidc.providers.iter().map(|found| found.client_id.clone()))
    };

    cluster.ok(SetStoredProvider { provider: Some(row(&portal, "example.org")) }).await;
    assert_eq!(next_clients().await, ["us"]);
    let keys = "{issuer: 'https://id', client_id: file, client_secret: b}";
    of_file.replace(file(&format!("oidc: {keys}")));
    assert_eq!(next_clients().await, ["file"]);
    of_file.replace(file(&format!("oidc: {{providers: {{other: {keys}}}}}")));
    assert_eq!(next_clients().await, ["us", "file"]);
    cluster.ok(SetStoredProvider { provider: None }).await;
    assert_eq!(next_clients().await, ["file"]);
}

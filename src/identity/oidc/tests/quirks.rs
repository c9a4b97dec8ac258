//! Rate limits, and other ways in which providers differ.

use std::time::Duration;

use hydrascale_config::{ClientSecret, ProviderConfig};
use hydrascale_proto::state::v1::DestroyUser;
use hydrascale_state::testing::op;
use serde_json::json;
use tokio::time::Instant;

use super::portal::Portal;
use crate::oidc::provider::{Authorization, client_secret, parameters};

/// RFC 6585, section 4.
#[tokio::test]
async fn a_round_waits_for_a_rate_limit_and_continues() {
    let mut portal = Portal::new("refresh_interval: 1s").await;
    portal.select("ann:1");
    portal.join().await;
    portal.provider.lock().limited_refreshes = 1;
    let start = Instant::now();
    portal.refresh().await;
    assert!(start.elapsed() >= Duration::from_secs(1));
    assert_eq!(portal.provider.lock().refreshed, ["ann:1"]);
}

/// Source: learn.microsoft.com/troubleshoot/entra/entra-id/app-integration/troubleshoot-consent-issues.
#[tokio::test]
async fn entra_is_not_asked_for_consent() {
    let mut portal = Portal::new("refresh_interval: 1h").await;
    let field = ("/.well-known/openid-configuration", "cloud_instance_name", json!("example"));
    portal.provider.lock().overrides.push(field);
    portal.sso.providers()[0].discovery.fresh().await.unwrap();
    portal.join().await;
    assert!(portal.asked["scope"].contains("offline_access"));
    assert!(!portal.asked.contains_key("prompt"));
}

/// Source: developers.google.com/identity/protocols/oauth2/openid-connect.
#[test]
fn google_gets_only_the_prompts_that_it_defines() {
    let settings = r#"{"issuer": "https://accounts.google.com", "client_id": "a"}"#;
    let config = ProviderConfig::from_stored(settings, "").unwrap();
    for (fresh, expected) in [
        (true, json!({"max_age": "0", "prompt": "select_account"})),
        (false, json!({"access_type": "offline", "prompt": "consent"})),
    ] {
        let values = Authorization {
            state: String::new(),
            nonce: String::new(),
            verifier: String::new(),
            fresh,
            is_test: false,
            other_account: false,
            offline: !fresh,
        };
        assert_eq!(json!(parameters(&config, &values, false)), expected);
    }
}

#[tokio::test]
async fn a_provider_whose_userinfo_does_not_exist_works_with_its_id_token() {
    let mut portal = Portal::new("refresh_interval: 1h").await;
    portal.provider.lock().user_info.0 = 404;
    portal.provider.lock().id_token["preferred_username"] = json!("ann");
    portal.join().await;
    portal.refresh().await;
    assert_eq!(portal.user().name, "ann");
}

#[tokio::test]
async fn the_token_of_a_deleted_user_is_revoked_once_no_tailnet_has_the_account() {
    let mut first = Portal::new("refresh_interval: 1h").await;
    let mut second = first.add_tailnet("acme").await;
    first.select("ann:1");
    first.join().await;
    second.join().await;
    for (portal, revoked) in [(&first, &[][..]), (&second, &["ann:1"][..])] {
        let cluster = &portal.sso.cluster;
        let before = cluster.state();
        cluster.ok(op::delete_node(before.nodes().next().unwrap().id.0)).await;
        cluster.ok(DestroyUser { user_id: portal.user().id.0 }).await;
        portal.sso.revoke_deleted(&portal.sso.providers()[0], &before, &cluster.state()).await;
        assert_eq!(portal.provider.lock().revoked, revoked);
    }
}

#[tokio::test]
async fn a_client_secret_can_have_a_byte_order_mark() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let settings = r#"{"issuer": "https://id", "client_id": "a"}"#;
    let mut config = ProviderConfig::from_stored(settings, "").unwrap();
    config.client_secret = ClientSecret::File(file.path().to_owned());
    for bytes in [&b"\xef\xbb\xbfab\r\n"[..], b"\xff\xfea\0b\0\r\0\n\0"] {
        std::fs::write(file.path(), bytes).unwrap();
        assert_eq!(client_secret(&config).await.unwrap(), "ab");
    }
}

#[tokio::test]
async fn a_round_after_an_outage_starts_with_the_users_who_were_not_reached() {
    let mut portal = Portal::new("refresh_interval: 1s").await;
    for name in 'a'..='z' {
        portal.select(format!("user-{name}:1").leak());
        portal.join().await;
    }
    portal.provider.lock().token_error = Some((503, "down"));
    let provider = &portal.sso.providers()[0];
    for has_reached_all in [false, true] {
        portal.sso.refresh_all(provider).await.unwrap_err();
        assert_eq!(provider.last_refreshes.lock().len() == 26, has_reached_all);
    }
}

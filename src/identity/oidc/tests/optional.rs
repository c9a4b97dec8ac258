//! `refresh_interval: auto`, which refuses no login.

use hydrascale_config::OidcConfig;
use serde_json::json;

use super::portal::Portal;
use crate::oidc::{TestId, seal_provider};

#[tokio::test]
async fn a_login_without_a_token_works_and_drops_a_refused_one() {
    let mut portal = Portal::new("refresh_interval: auto").await;
    portal.join().await;
    portal.provider.lock().refused.insert("first".into(), "Stale token");
    portal.refresh().await;
    assert!(portal.user().is_suspended());

    portal.provider.lock().refresh_token = None;
    portal.join().await;
    portal.refresh().await;
    assert!(!portal.user().is_suspended());
    portal.sso.report_unchecked(&portal.sso.providers()[0]).await;
    assert!(portal.alarms().await.contains("has no refresh token"));
}

#[tokio::test]
async fn a_login_continues_if_offline_access_is_denied() {
    let mut portal = Portal::new("refresh_interval: auto").await;
    let link = portal.link(&[]).await;
    let mut callback = portal.start(&link).await;
    for (error, is_offline) in [("", true), ("&error=access_denied", false)] {
        let reply = portal.get(&(callback + error)).await;
        callback = portal.callback_after(reply);
        assert_eq!(portal.asked["scope"].contains("offline_access"), is_offline);
    }
    let url = portal.get(&callback).await.expect(303, "/oidc/confirm");
    portal.decide(&url, "approve").await.expect(200, "Login approved");
}

/// Tests the provider as a new one with `auto`. Returns true if the test has proven the refresh.
async fn test_candidate(portal: &mut Portal) -> bool {
    let issuer = portal.provider.lock().issuer.clone();
    let settings = json!({"issuer": issuer, "client_id": "us", "refresh_interval": "auto"});
    let state = portal.sso.cluster.state();
    let row = seal_provider(&portal.sso.noise_key, &state, settings.to_string(), "hush");
    let id = TestId::random();
    portal.sso.cluster.ok(id.start_with(&row.unwrap())).await;
    portal.sign_in(&id.link()).await.expect(200, "Test finished");
    let state = portal.sso.cluster.state();
    let report = id.report(&state).unwrap();
    assert_eq!(report.refusal, "");
    assert_ne!(report.warnings.concat().contains("cannot be checked"), id.has_refreshed(&state));
    id.has_refreshed(&state)
}

#[tokio::test]
async fn a_new_provider_passes_its_test_whether_or_not_a_refresh_works() {
    for (token, works) in [(Some("first"), true), (Some("other"), false), (None, false)] {
        let mut portal = Portal::new("").await;
        portal.provider.lock().refresh_token = token;
        assert_eq!(test_candidate(&mut portal).await, works);
    }
}

#[tokio::test]
async fn a_token_from_an_earlier_check_proves_nothing_until_it_is_refreshed() {
    for refreshes in [0, 1] {
        let mut portal = Portal::new("refresh_interval: auto").await;
        portal.join().await;
        portal.sso.set_providers(&OidcConfig::default());
        portal.provider.lock().refreshes_left = refreshes;
        assert_eq!(test_candidate(&mut portal).await, refreshes == 1);
        assert_eq!(portal.provider.lock().refreshed.len(), refreshes);
    }
}

#[tokio::test]
async fn a_test_leaves_a_token_to_the_check_that_uses_it() {
    let mut portal = Portal::new("refresh_interval: auto").await;
    portal.join().await;
    assert!(test_candidate(&mut portal).await);
    assert_eq!(portal.provider.lock().refreshed.len(), 0);
}

#[tokio::test]
async fn the_refresh_of_a_test_is_repeated_once_after_the_rate_limit() {
    for (limited, works) in [(1, true), (2, false)] {
        let mut portal = Portal::new("").await;
        portal.provider.lock().limited_refreshes = limited;
        assert_eq!(test_candidate(&mut portal).await, works);
    }
}

//! Refresh tokens that reach a fixed age, and groups that the provider leaves out.

use std::time::Duration;

use hydrascale_state::UserRole;
use hydrascale_state::rights::Rights;
use hydrascale_types::Timestamp;
use serde_json::{Value, json};

use super::portal::Portal;
use super::provider::NOW;

const DAY: Duration = Duration::from_hours(24);

async fn start(keys: &str) -> Portal {
    let keys = format!("refresh_interval: 1h, roles: {{admin: [eng]}}, {keys}");
    let mut portal = Portal::new(&keys).await;
    portal.select("ann:1");
    portal.join().await;
    portal
}

/// Returns the day on which the key of the first node expires.
fn expiry(portal: &Portal) -> Option<u64> {
    let at = portal.sso.cluster.state().nodes().next()?.expires_at?;
    Some(at.saturating_since(Timestamp::from_unix_ms(NOW * 1000)).as_secs() / DAY.as_secs())
}

/// A refresh does not extend the maximum lifetime: auth0.com/docs/secure/tokens/refresh-tokens.
#[tokio::test]
async fn a_user_is_asked_to_log_in_a_week_before_the_token_ends() {
    for is_stated in [false, true] {
        let mut portal = start(if is_stated { "" } else { "refresh_token_lifetime: 90d" }).await;
        if is_stated {
            // RFC 7662, section 2.2.
            portal.provider.lock().overrides.push(("/introspect", "exp", json!(NOW + 90 * 86_400)));
        }
        for (days, expected) in [(0, None), (82, None), (2, Some(90))] {
            portal.pass(days * DAY).await;
            portal.refresh().await;
            assert_eq!(expiry(&portal), expected, "{is_stated}, {days}");
        }
        assert_eq!(Rights::of_user(&portal.user()), Rights::ALL);
        assert!(portal.has_record("node.expire", "maximum age"));

        portal.select("ann:2");
        portal.join().await;
        portal.provider.lock().refused.insert("ann:1".into(), "Expired token");
        portal.pass(7 * DAY).await;
        portal.refresh().await;
        assert!(!portal.user().is_refused_by_provider());
    }
}

#[tokio::test]
async fn an_end_that_each_refresh_moves_asks_for_no_login() {
    for seconds in [2 * 86_400, 0] {
        let portal = start("").await;
        portal.provider.lock().overrides.push(("/token", "refresh_expires_in", json!(seconds)));
        for _ in 0..5 {
            portal.refresh().await;
            portal.pass(DAY).await;
        }
        assert_eq!(expiry(&portal), None);
    }
}

#[tokio::test]
async fn the_end_of_a_token_suspends_at_once_only_a_user_who_was_warned() {
    for (is_warned, action) in [(true, "user.suspend"), (false, "user.grace")] {
        let portal = start("refresh_token_lifetime: 90d").await;
        portal.pass(89 * DAY).await;
        if is_warned {
            portal.refresh().await;
        }
        portal.pass(DAY).await;
        portal.provider.lock().refused.insert("ann:1".into(), "Expired token");
        portal.refresh().await;
        assert_eq!(portal.user().is_suspended(), is_warned);
        assert!(portal.has_record(action, "maximum age"));
    }
}

/// Auth0 states no end, and refuses an expired token with the words for a revoked one.
#[tokio::test]
async fn the_oldest_token_of_a_provider_that_states_no_end_gets_a_grace_period() {
    for (keys, token, gets_grace) in
        [("", "ann:1", true), ("", "bob:1", false), ("refresh_token_lifetime: 0", "ann:1", false)]
    {
        let mut portal = start(keys).await;
        portal.pass(10 * DAY).await;
        portal.select("bob:1");
        portal.join().await;
        portal.pass(20 * DAY).await;
        portal.provider.lock().refused.insert(token.into(), "Unknown or invalid refresh token.");
        portal.refresh().await;
        let is_any_suspended = portal.sso.cluster.state().users().any(|user| user.is_suspended());
        assert_eq!(is_any_suspended, !gets_grace, "{keys} {token}");
        assert_eq!(portal.has_record("user.grace", "refresh_token_lifetime to 30d"), gets_grace);
        assert_eq!(portal.alarms().await.contains("refresh_token_lifetime"), gets_grace);
    }
}

#[tokio::test]
async fn the_oldest_token_gets_no_grace_period_from_a_provider_that_states_its_end() {
    let portal = start("").await;
    portal.provider.lock().overrides.push(("/token", "refresh_expires_in", json!(30 * 86_400)));
    portal.pass(20 * DAY).await;
    portal.refresh().await;
    portal.provider.lock().refused.insert("ann:1".into(), "Stale token");
    portal.refresh().await;
    assert!(portal.user().is_suspended());
}

/// Source: learn.microsoft.com/security/zero-trust/develop/configure-tokens-group-claims-app-roles.
fn omit_groups(portal: &Portal) {
    let mut provider = portal.provider.lock();
    provider.accounts.get_mut("ann").unwrap()["groups"] = Value::Null;
    provider.id_token["_claim_names"] = json!({"groups": "src1"});
}

#[tokio::test]
async fn omitted_groups_are_kept_for_three_days_with_a_warning() {
    for (keys, is_suspended) in [("allowed_groups: [eng]", true), ("", false)] {
        let mut portal = start(keys).await;
        let before = portal.user();
        omit_groups(&portal);
        for _ in 0..3 {
            let failure = portal.sso.refresh_all(&portal.sso.providers()[0]).await.unwrap_err();
            assert!(failure.detail.contains("above 200"), "{failure}");
            assert_eq!((portal.user(), expiry(&portal)), (before.clone(), Some(3)));
            let link = portal.link(&[]).await;
            portal.sign_in(&link).await.expect(403, "did not send your groups");
            portal.pass(DAY).await;
        }
        portal.refresh().await;
        assert_eq!(portal.user().is_suspended(), is_suspended);
        assert!(is_suspended || portal.user().role == UserRole::Member);
    }
}

#[tokio::test]
async fn omitted_groups_do_not_restore_a_user_or_hide_a_disabled_account() {
    let portal = start("allowed_groups: [eng]").await;
    portal.provider.lock().accounts.get_mut("ann").unwrap()["groups"] = json!([]);
    portal.refresh().await;
    omit_groups(&portal);
    portal.refresh().await;
    assert!(portal.user().is_suspended());

    let portal = start("").await;
    omit_groups(&portal);
    portal.sso.refresh_all(&portal.sso.providers()[0]).await.unwrap_err();
    portal.provider.lock().refused.insert("ann:1".into(), "User disabled");
    portal.refresh().await;
    assert!(portal.user().is_suspended());
}

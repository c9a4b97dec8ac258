//! Requests for offline tokens, and their revocation.

use super::portal::Portal;

async fn start() -> Portal {
    let mut portal = Portal::new("refresh_interval: 1h, scope: [openid, offline_access]").await;
    portal.select("ann:1");
    portal.join().await;
    assert!(portal.asked["scope"].contains("offline_access"));
    portal
}

#[tokio::test]
async fn six_sign_ins_request_one_offline_token() {
    let mut portal = start().await;
    portal.select("ann:of the browser's session");
    for _ in 0..5 {
        portal.join().await;
        assert_eq!(portal.asked["scope"], "openid");
        assert!(!portal.asked.contains_key("prompt"));
    }
    portal.refresh().await;
    assert_eq!(portal.provider.lock().last_form["refresh_token"], "ann:1");
    assert!(portal.provider.lock().revoked.is_empty());
}

#[tokio::test]
async fn a_token_that_no_longer_works_is_replaced_and_revoked() {
    for is_noticed in [false, true] {
        let mut portal = start().await;
        portal.provider.lock().refused.insert("ann:1".into(), "Stale token");
        if is_noticed {
            portal.refresh().await;
        }
        portal.select("ann:2");
        portal.join().await;
        portal.refresh().await;
        assert!(!portal.user().is_suspended());
        assert_eq!(portal.provider.lock().revoked, ["ann:1"]);
    }
}

#[tokio::test]
async fn a_cancelled_first_sign_in_leaves_no_offline_token() {
    let mut portal = Portal::new("refresh_interval: 1h").await;
    let url = portal.confirmation(&[]).await;
    portal.decide(&url, "cancel").await.expect(200, "Cancelled");
    assert_eq!(portal.provider.lock().revoked, ["first"]);
}

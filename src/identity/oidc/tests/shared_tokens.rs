//! Two tailnets at a provider that keeps one refresh token for each account and client.

use serde_json::json;

use super::portal::Portal;

#[tokio::test]
async fn a_login_to_a_second_tailnet_suspends_the_user_in_neither() {
    let (first, mut second) = start().await;
    second.join().await;
    for _ in 0..3 {
        assert_eq!(suspended_after_refresh(&first, &second).await, [false; 2]);
    }
    assert_eq!(first.provider.lock().only_token, Some(8), "two sign-ins and six refreshes");
}

#[tokio::test]
async fn an_unconfirmed_login_to_a_second_tailnet_suspends_no_user() {
    let (first, mut second) = start().await;
    let cancelled = second.confirmation(&[]).await;
    second.decide(&cancelled, "cancel").await.expect(200, "Cancelled");
    first.refresh().await;
    assert!(!first.user().is_suspended());
    assert_eq!(second.sso.cluster.state().users().count(), 0);

    let slow = second.confirmation(&[]).await;
    first.refresh().await;
    second.decide(&slow, "approve").await.expect(200, "Login approved");
    second.refresh().await;
    assert_eq!(suspended_after_refresh(&first, &second).await, [false; 2]);
}

#[tokio::test]
async fn a_disabled_account_is_suspended_in_all_tailnets_until_it_is_enabled() {
    let (first, mut second) = start().await;
    second.join().await;
    first.provider.lock().refreshes_left = 0;
    assert_eq!(suspended_after_refresh(&first, &second).await, [true; 2]);
    first.provider.lock().refreshes_left = usize::MAX;
    assert_eq!(suspended_after_refresh(&first, &second).await, [false; 2]);
}

#[tokio::test]
async fn a_login_to_another_tailnet_does_not_restore_the_devices_of_a_revoked_session() {
    let (first, mut second) = start().await;
    first.provider.lock().refused.insert("1".into(), "Revoked token");
    first.refresh().await;
    second.join().await;
    assert_eq!(suspended_after_refresh(&first, &second).await, [true, false]);
}

#[tokio::test]
async fn a_login_that_fails_after_the_exchange_suspends_no_user() {
    let (first, mut second) = start().await;
    for (part, name, status) in [("claims", "exp", 403), ("/userinfo", "sub", 503)] {
        let link = second.link(&[]).await;
        let online = second.start(&link).await;
        let redirect = second.get(&online).await;
        let offline = second.callback_after(redirect);
        first.provider.lock().overrides = vec![(part, name, json!([]))];
        second.get(&offline).await.expect(status, "administrator");
        first.provider.lock().overrides.clear();
        first.refresh().await;
        assert!(!first.user().is_refused_by_provider(), "{part}");
    }
}

/// Returns two tailnets. The user has joined the first one.
async fn start() -> (Portal, Portal) {
    let mut first = Portal::new("refresh_interval: 1h").await;
    first.provider.lock().only_token = Some(0);
    first.join().await;
    let second = first.add_tailnet("acme").await;
    (first, second)
}

async fn suspended_after_refresh(first: &Portal, second: &Portal) -> [bool; 2] {
    tokio::join!(first.refresh(), second.refresh());
    [first, second].map(|portal| portal.user().is_suspended())
}

//! Requests for offline tokens, and their revocation.

use super::world::World;

async fn start() -> World {
    let mut world = World::new("refresh_interval: 1h, scope: [openid, offline_access]").await;
    world.select("ann:1");
    world.join().await;
    assert!(world.asked["scope"].contains("offline_access"));
    world
}

#[tokio::test]
async fn six_sign_ins_request_one_offline_token() {
    let mut world = start().await;
    world.select("ann:of the browser's session");
    for _ in 0..5 {
        world.join().await;
        assert_eq!(world.asked["scope"], "openid");
        assert!(!world.asked.contains_key("prompt"));
    }
    world.refresh().await;
    assert_eq!(world.provider.lock().last_form["refresh_token"], "ann:1");
    assert!(world.provider.lock().revoked.is_empty());
}

#[tokio::test]
async fn a_token_that_no_longer_works_is_replaced_and_revoked() {
    for is_noticed in [false, true] {
        let mut world = start().await;
        world
            .provider
            .lock()
            .refused
            .insert("ann:1".into(), "Stale token");
        if is_noticed {
            world.refresh().await;
        }
        world.select("ann:2");
        world.join().await;
        world.refresh().await;
        assert!(!world.user().is_suspended());
        assert_eq!(world.provider.lock().revoked, ["ann:1"]);
    }
}

#[tokio::test]
async fn a_cancelled_first_sign_in_leaves_no_offline_token() {
    let mut world = World::new("refresh_interval: 1h").await;
    let url = world.confirmation(&[]).await;
    world.decide(&url, "cancel").await.expect(200, "Cancelled");
    assert_eq!(world.provider.lock().revoked, ["first"]);
}

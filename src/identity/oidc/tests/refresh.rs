//! Token refresh.

use hydrascale_proto::state::v1::{self as pb, command::Op};
use hydrascale_state::UserRole;
use serde_json::json;

use super::world::World;
use crate::oidc::limits::FAILED_REFRESHES_MAX;

async fn start() -> World {
    let keys = "refresh_interval: 1h, allowed_groups: [eng, ops], roles: {admin: [eng]}";
    let mut world = World::new(keys).await;
    world.join().await;
    world
}

async fn refresh(world: &World) -> bool {
    world
        .sso
        .refresh_all(&world.sso.providers()[0])
        .await
        .is_ok()
}

#[tokio::test]
async fn a_refresh_writes_only_changes_and_an_open_page_does_not_undo_them() {
    let mut world = start().await;
    let url = world.confirmation(&[]).await;
    let index = world.sso.cluster.applied_index();
    assert!(refresh(&world).await);
    assert_eq!(world.sso.cluster.applied_index(), index);
    world.provider.lock().user_info.1["groups"] = json!(["ops"]);
    assert!(refresh(&world).await);
    world.decide(&url, "approve").await.expect(410, "expired");
    assert_eq!(Vec::from_iter(&world.user().groups), ["ops@default"]);
    assert_eq!(world.user().role, UserRole::Member);
}

#[tokio::test]
async fn a_failing_provider_suspends_no_user_and_loses_no_rotated_token() {
    let world = start().await;
    let before = world.user();
    for error in [
        (401, "invalid_client"),
        (400, "invalid_request"),
        (503, "invalid_grant"),
        (429, "invalid_grant"),
    ] {
        world.provider.lock().token_error = Some(error);
        assert!(!refresh(&world).await);
    }
    world.provider.lock().token_error = None;
    world.provider.lock().refresh_token = Some("second");
    for status in [500, 401] {
        world.provider.lock().user_info.0 = status;
        assert!(!refresh(&world).await);
    }
    assert_eq!(world.provider.lock().last_form["refresh_token"], "second");
    assert_eq!(world.user(), before);
}

#[tokio::test]
async fn a_refused_token_is_suspended_until_its_next_login() {
    let mut world = start().await;
    world.provider.lock().token_error = Some((400, "invalid_grant"));
    assert!(refresh(&world).await && world.user().is_suspended());
    world.provider.lock().token_error = None;
    world.join().await;
    assert!(!world.user().is_suspended());
}

#[tokio::test]
async fn a_suspension_by_the_lists_ends_without_a_login() {
    let world = start().await;
    world.provider.lock().user_info.1["groups"] = json!([]);
    assert!(refresh(&world).await && world.user().is_suspended());
    let index = world.sso.cluster.applied_index();
    assert!(refresh(&world).await);
    assert_eq!(world.sso.cluster.applied_index(), index);
    world.provider.lock().user_info.1["groups"] = json!(["eng"]);
    assert!(refresh(&world).await && !world.user().is_suspended());
}

#[tokio::test]
async fn a_user_whose_refresh_alone_fails_does_not_keep_access() {
    for (error, rounds) in [
        ((400, "invalid_request"), 1),
        ((500, "server_error"), FAILED_REFRESHES_MAX),
        ((200, "unreadable"), FAILED_REFRESHES_MAX),
    ] {
        let mut world = World::new("refresh_interval: 1h").await;
        for name in ["other", "second"] {
            world.provider.lock().refresh_token = Some(name);
            world.provider.lock().id_token["sub"] = json!(name);
            world.provider.lock().user_info.1["sub"] = json!(name);
            world.join().await;
        }
        world.provider.lock().other_error = error;
        for _ in 0..rounds {
            assert!(!world.user().is_suspended() && !refresh(&world).await);
        }
        assert!(refresh(&world).await);
        let state = world.sso.cluster.state();
        assert!(state.users().map(|it| it.is_suspended()).eq([true, false]));
    }
}

#[tokio::test]
async fn a_user_without_a_usable_token_is_an_alarm_until_the_next_login() {
    let mut world = start().await;
    let op = Op::StartSignIn(pb::StartSignIn {
        id: "id".into(),
        provider_id: world.user().provider_id.clone(),
        details: "details".into(),
        refresh_token: "from a replica with another client_id".into(),
    });
    world.sso.cluster.ok(op).await;
    world.sso.report_unchecked(&world.sso.providers()[0]).await;
    assert!(world.alarms().await.ends_with("require a login"));
    world.join().await;
    world.sso.report_unchecked(&world.sso.providers()[0]).await;
    assert_eq!(world.alarms().await, "");
}

#[tokio::test]
async fn a_user_cannot_avoid_the_refresh_by_withholding_offline_access() {
    let mut world = World::new("refresh_interval: 1h").await;
    world.provider.lock().refresh_token = None;
    let link = world.link(&[]).await;
    world.sign_in(&link).await.expect(403, "offline access");
    assert!(world.asked["scope"].ends_with(" offline_access"));
    assert_eq!(world.asked["prompt"], "consent");
}

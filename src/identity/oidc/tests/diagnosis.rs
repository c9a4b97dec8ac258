//! Faults of the configuration that name their cause, and test sign-ins.

use serde_json::{Value, json};

use super::world::World;
use crate::oidc::TestId;

#[tokio::test]
async fn a_scope_that_the_provider_lacks_is_an_alarm_which_a_browser_cannot_forge() {
    let mut world = World::new("scope: [openid, groups]").await;
    let link = world.link(&[]).await;
    let callback = world.start(&link).await + "&error=invalid_scope";
    world
        .get(&callback)
        .await
        .expect(403, "did not sign you in");
    assert_eq!(world.alarms().await, "");
    world.provider.lock().login_error = Some("invalid_scope");
    world.get(&callback).await.expect(503, "reports an error");
    assert!(
        world
            .alarms()
            .await
            .contains("groups]; remove it from oidc.scope")
    );
}

#[tokio::test]
async fn a_group_that_the_provider_spells_differently_is_an_alarm() {
    for (configured, sent, alarm) in [
        (
            "ops",
            json!(["/ops"]),
            "\"ops\", but the provider sends \"/ops\"",
        ),
        ("/ops", json!(["ops"]), "but the provider sends"),
        ("Ops", json!(["/it/ops"]), "but the provider sends"),
        ("ops", json!([]), "sends no groups"),
        ("/ops", json!(["/sales/ops"]), ""),
        ("ops", json!(["ops", "/ops"]), ""),
    ] {
        let mut world = World::new(&format!("roles: {{admin: [{configured}]}}")).await;
        world.provider.lock().user_info.1["groups"] = sent;
        world.join().await;
        let text = world.alarms().await;
        assert!(
            text.contains(alarm) && text.is_empty() == alarm.is_empty(),
            "{text}"
        );
    }
}

#[tokio::test]
async fn an_administrator_who_is_refused_for_a_spelling_learns_the_cause() {
    let mut world = World::new("roles: {admin: [/eng]}").await;
    world
        .sign_in("/cli/device")
        .await
        .expect(403, "but the provider sends");
    assert!(world.alarms().await.contains("oidc.roles has the group"));
}

#[tokio::test]
async fn a_refused_offline_token_does_not_blame_the_client_secret() {
    for (error, remedy) in [
        ("not_allowed", "role offline_access"),
        ("other", "log has the cause"),
    ] {
        let mut world = World::new("refresh_interval: 1h").await;
        world.provider.lock().token_error = Some((400, error));
        let link = world.link(&[]).await;
        world.sign_in(&link).await;
        let text = world.alarms().await;
        assert!(text.contains(remedy) && !text.contains("secret"), "{text}");
    }
}

async fn test(world: &mut World) -> Value {
    let id = TestId::random();
    world.get(&id.link()).await.expect(410, "expired");
    world.sso.cluster.ok(id.start()).await;
    world.sign_in(&id.link()).await.expect(200, "Test finished");
    world.get(&id.link()).await.expect(410, "expired");
    json!(id.report(&world.sso.cluster.state()))
}

#[tokio::test]
async fn a_test_sign_in_shows_claims_groups_and_role_and_changes_no_user() {
    let keys = "refresh_interval: 1h, allowed_groups: [eng], roles: {it_admin: [eng]}";
    let mut world = World::new(keys).await;
    let report = test(&mut world).await;
    assert_eq!(
        [&report["role"], &report["groups"][0], &report["refusal"]],
        ["it-admin", "group:eng@default", ""]
    );
    assert!(report["claims"].to_string().contains("ann@example.org"));
    assert_eq!(world.provider.lock().revoked, ["first"]);

    world.provider.lock().user_info.1["groups"] = json!(["/eng"]);
    let report = test(&mut world).await;
    assert_eq!(
        report["refusal"],
        "the account is in none of the allowed groups"
    );
    assert!(report["warnings"].to_string().contains("/eng"));

    world.provider.lock().token_error = Some((401, "invalid_client"));
    assert!(
        test(&mut world).await["refusal"]
            .to_string()
            .contains("client_secret")
    );
    assert_eq!(world.sso.cluster.state().users().count(), 0);
}

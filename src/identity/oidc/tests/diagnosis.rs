//! Faults of the configuration that name their cause, and test sign-ins.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::timeout;

use super::portal::Portal;
use crate::oidc::TestId;

#[tokio::test]
async fn a_scope_that_the_provider_lacks_is_an_alarm_which_a_browser_cannot_forge() {
    let mut portal = Portal::new("scope: [openid, groups]").await;
    let link = portal.link(&[]).await;
    let callback = portal.start(&link).await + "&error=invalid_scope";
    portal.get(&callback).await.expect(403, "did not sign you in");
    assert_eq!(portal.alarms().await, "");
    portal.provider.lock().login_error = Some("invalid_scope");
    portal.get(&callback).await.expect(503, "reported an error");
    assert!(portal.alarms().await.contains("groups]; remove it from oidc.scope"));
}

#[tokio::test]
async fn a_group_that_the_provider_spells_differently_is_an_alarm() {
    for (configured, sent, alarm) in [
        ("ops", json!(["/ops"]), "\"ops\", but the provider sends \"/ops\""),
        ("/ops", json!(["ops"]), "but the provider sends"),
        ("Ops", json!(["/it/ops"]), "but the provider sends"),
        ("ops", json!([]), "sends no groups"),
        ("'leads, ops'", json!(["ops"]), "\"leads, ops\" as one group, comma included"),
        ("'leads, ops'", json!(["leads, ops", "ops"]), ""),
        ("'cn=ops,o=corp'", json!(["cn=dev,o=corp"]), ""),
        ("/ops", json!(["/sales/ops"]), ""),
        ("ops", json!(["ops", "/ops"]), ""),
    ] {
        let mut portal = Portal::new(&format!("roles: {{admin: [{configured}]}}")).await;
        portal.provider.lock().user_info.1["groups"] = sent;
        portal.join().await;
        let text = portal.alarms().await;
        assert!(text.contains(alarm) && text.is_empty() == alarm.is_empty(), "{text}");
    }
}

#[tokio::test]
async fn an_administrator_who_is_refused_for_a_spelling_learns_the_cause() {
    let mut portal = Portal::new("roles: {admin: [/eng]}").await;
    portal.close_member_page().await;
    portal.sign_in("/cli/device").await.expect(403, "but the provider sends");
    assert!(portal.alarms().await.contains("oidc.roles has the group"));
}

#[tokio::test]
async fn a_refused_offline_token_does_not_blame_the_client_secret() {
    for (error, remedy) in [("not_allowed", "role offline_access"), ("other", "log has the cause")]
    {
        let mut portal = Portal::new("refresh_interval: 1h").await;
        portal.provider.lock().token_error = Some((400, error));
        let link = portal.link(&[]).await;
        portal.sign_in(&link).await;
        let text = portal.alarms().await;
        assert!(text.contains(remedy) && !text.contains("secret"), "{text}");
    }
}

async fn test(portal: &mut Portal) -> Value {
    let id = TestId::random();
    portal.get(&id.link()).await.expect(410, "expired");
    portal.sso.cluster.ok(id.start()).await;
    portal.sign_in(&id.link()).await.expect(200, "Test finished");
    portal.get(&id.link()).await.expect(410, "expired");
    json!(id.report(&portal.sso.cluster.state()))
}

#[tokio::test]
async fn a_test_sign_in_shows_claims_groups_and_role_and_changes_no_user() {
    let keys = "refresh_interval: 1h, allowed_groups: [eng], roles: {it_admin: [eng]}";
    let mut portal = Portal::new(keys).await;
    let report = test(&mut portal).await;
    assert_eq!(
        [&report["role"], &report["groups"][0], &report["refusal"]],
        ["it-admin", "group:eng@default", ""]
    );
    assert!(report["claims"].to_string().contains("ann@example.org"));
    assert_eq!(portal.provider.lock().revoked, ["first"]);

    portal.provider.lock().user_info.1["groups"] = json!(["/eng"]);
    let report = test(&mut portal).await;
    assert_eq!(
        report["refusal"],
        "the account is not in any of the allowed groups (claim `groups`, setting `allowed_groups`)"
    );
    assert!(report["warnings"].to_string().contains("/eng"));

    portal.provider.lock().token_error = Some((401, "invalid_client"));
    assert!(test(&mut portal).await["refusal"].to_string().contains("client_secret"));
    assert_eq!(portal.sso.cluster.state().users().count(), 0);
}

#[tokio::test]
async fn a_test_sign_in_shows_an_additional_tailnet_nothing_about_a_refused_account() {
    let keys = "allowed_domains: [example.org], allowed_groups: [eng]";
    let mut portal = Portal::in_tailnet(Some("acme"), keys).await;
    portal.provider.lock().user_info.1["groups"] = json!(["/eng"]);
    let report = test(&mut portal).await;
    let expected = json!({
        "provider": "default", "claims": "", "name": "", "email": "", "groups": [], "role": "",
        "refreshToken": "", "warnings": [],
        "refusal": "this tailnet does not accept the account: check the allowed accounts with \
                    `oidc show`, and that the user is not suspended",
    });
    assert_eq!(report, expected);
    assert_eq!(portal.alarms().await, "");
    let rows = format!("{:?}", Vec::from_iter(portal.sso.cluster.state().rows()));
    assert!(!rows.contains("ann@") && !rows.contains("/eng"), "{rows}");

    portal.provider.lock().user_info.1["groups"] = json!(["eng"]);
    assert_eq!(test(&mut portal).await["email"], "ann@example.org");

    // The report does not even tell which rule has refused the account.
    portal.provider.lock().user_info.1["email"] = json!("ann@other.example");
    assert_eq!(test(&mut portal).await, expected);
    portal.provider.lock().token_error = Some((400, "not_allowed"));
    assert_eq!(test(&mut portal).await, expected);

    portal.provider.lock().token_error = Some((401, "invalid_client"));
    assert!(test(&mut portal).await["refusal"].to_string().contains("client_secret"));
}

#[tokio::test]
async fn a_login_link_shows_an_additional_tailnet_nothing_about_a_refused_account() {
    let mut portal = Portal::in_tailnet(Some("acme"), "allowed_groups: [eng]").await;
    portal.provider.lock().user_info.1["groups"] = json!(["/eng"]);
    let link = portal.link(&[]).await;
    let next = portal.sso.cluster.applied_index() + 1;
    portal.sign_in(&link).await.expect(403, "not in any of the allowed groups");
    timeout(Duration::from_secs(30), portal.sso.cluster.wait_applied(next)).await.unwrap();
    let state = portal.sso.cluster.state();
    let entry = state.audit_log().before(u64::MAX).next().unwrap().entry.clone().unwrap();
    assert_eq!(entry.actor, "");
    assert_eq!(entry.refusal.as_deref(), Some("the account is not allowed in this tailnet"));
    assert_eq!(portal.alarms().await, "");
}

#[tokio::test]
async fn an_additional_tailnet_does_not_learn_who_was_refused_for_a_missing_role() {
    let mut portal = Portal::in_tailnet(Some("acme"), "roles: {auditor: [eng]}").await;
    let next = portal.sso.cluster.applied_index() + 1;
    portal.sign_in("/admin/devices").await.expect(403, "devices:core");
    timeout(Duration::from_secs(30), portal.sso.cluster.wait_applied(next)).await.unwrap();
    let state = portal.sso.cluster.state();
    let entry = state.audit_log().before(u64::MAX).next().unwrap().entry.clone().unwrap();
    assert_eq!([entry.actor, entry.source], ["", ""]);
    assert_eq!(entry.refusal.as_deref(), Some("the account is not allowed in this tailnet"));
    assert_eq!(portal.alarms().await, "");
}

#[tokio::test]
async fn a_test_sign_in_shows_the_raw_claims_of_a_refused_account() {
    let mut portal = Portal::new("allowed_groups: [ops]").await;
    portal.provider.lock().id_token["roles"] = json!({"ops": {}});
    portal.provider.lock().id_token["_claim_sources"] = json!({"a": {"access_token": "secret"}});
    let report = test(&mut portal).await;
    let claims: Value = serde_json::from_str(report["claims"].as_str().unwrap()).unwrap();
    assert_eq!(claims["id_token"]["roles"], json!({"ops": {}}));
    assert_eq!(claims["userinfo"]["email_verified"], "true");
    assert!(!report.to_string().contains("secret"));
}

#[tokio::test]
async fn a_test_sign_in_asks_for_auth_time_and_warns_without_it() {
    let mut portal = Portal::new("").await;
    assert!(test(&mut portal).await["warnings"].to_string().contains("auth_time_required"));
    assert_eq!(portal.asked["max_age"], "86400");
    portal.provider.lock().id_token["auth_time"] = json!(1);
    assert_eq!(test(&mut portal).await["warnings"], json!([]));
}

//! Logins of nodes, and checks.

use hydrascale_proto::state::v1::{self as pb, command::Op};
use hydrascale_state::secret::AuthId;
use hydrascale_state::testing::op;
use hydrascale_state::{SIGN_IN_LIFE, USER_GROUPS_MAX, UserRole};
use hydrascale_types::NodeId;
use serde_json::json;
use tokio::time::Instant;

use super::portal::Portal;
use super::provider::{NOW, new_key};
use crate::oidc::limits::{ANSWER_BYTES_MAX, LINK_CALLBACKS_PER_MINUTE};

#[tokio::test]
async fn only_the_confirmation_creates_user_and_node_and_each_step_works_once() {
    let keys = "use_expiry_from_token: true, pkce: {enabled: true, method: plain}";
    let mut portal = Portal::new(keys).await;
    let link = portal.link(&[]).await;
    portal.get(&link).await.expect(200, "Sign in with");
    let callback = portal.start(&link).await;
    let url = portal.get(&callback).await.expect(303, "confirm");
    assert_eq!(portal.provider.lock().last_form["code_verifier"], portal.asked["code_challenge"]);
    portal.get(&callback).await.expect(410, "already used");
    assert!(portal.get(&url).await.expect(200, "ann@example.org").contains("laptop"));
    assert_eq!(portal.sso.cluster.state().users().count(), 0);

    portal.decide(&url, "approve").await.expect(200, "Login approved");
    let state = portal.sso.cluster.state();
    let expiry = state.node(NodeId(1)).unwrap().expires_at.unwrap();
    assert_eq!(expiry.unix_ms(), (NOW + 600) * 1000);
    assert!(portal.user().groups.contains("eng@default"));
    portal.decide(&url, "approve").await.expect(410, "already used");
    portal.get(&link).await.expect(410, "already used");
}

#[tokio::test]
async fn forged_and_late_callbacks_store_nothing() {
    let mut portal = Portal::new("").await;
    let link = portal.link(&[]).await;
    let callback = portal.start(&link).await;
    for (suffix, status, text) in [
        ("AAAA", 403, "this browser"),
        ("&state=other", 400, "not valid"),
        ("&iss=https://other.example", 403, "not be verified"),
        ("&error=access_denied", 403, "did not sign you in"),
    ] {
        portal.get(&format!("{callback}{suffix}")).await.expect(status, text);
    }
    portal.log.advance(SIGN_IN_LIFE);
    portal.get(&callback).await.expect(410, "expired");
    assert!(portal.provider.lock().last_form.is_empty());
}

#[tokio::test]
async fn another_browser_can_continue_no_step_and_cancel_ends_the_link() {
    let mut portal = Portal::new("").await;
    let link = portal.link(&[]).await;
    let url = portal.sign_in(&link).await.expect(303, "confirm");
    let callback = portal.start(&link).await;
    let own = std::mem::take(&mut portal.cookie);
    for _without_and_with_a_cookie in 0..2 {
        portal.get(&callback).await.expect(403, "this browser");
        portal.get(&url).await.expect(403, "this browser");
        portal.decide(&url, "approve").await.expect(403, "this browser");
        portal.start(&link).await;
    }
    portal.cookie = own;
    portal.decide(&url, "cancel").await.expect(200, "Cancelled");
    portal.get(&callback).await.expect(410, "already used");
    assert_eq!(portal.sso.cluster.state().users().count(), 0);
}

#[tokio::test]
async fn each_claim_of_the_id_token_is_checked() {
    let mut portal = Portal::new("").await;
    let link = portal.link(&[]).await;
    let good = portal.provider.lock().id_token.clone();
    for (claims, status, text) in [
        (json!({"aud": "them"}), 403, "not be verified"),
        (json!({"aud": ["us", "them"]}), 403, "not be verified"),
        (json!({"azp": "them"}), 403, "not be verified"),
        (json!({"aud": ["us", "them"], "azp": "us"}), 303, ""),
        (json!({"iss": "https://x.example"}), 403, "not be verified"),
        (json!({"nonce": "other"}), 403, "not be verified"),
        (json!({"nonce": null}), 403, "not be verified"),
        (json!({"sub": "not the subject of userinfo"}), 503, "an error"),
        (json!({"iat": NOW + 121}), 403, "clocks"),
        (json!({"exp": NOW - 121}), 403, "clocks"),
        (json!({"iat": NOW + 120}), 303, ""),
    ] {
        let mut token = good.as_object().unwrap().clone();
        token.extend(claims.as_object().unwrap().clone());
        portal.provider.lock().id_token = token.into();
        portal.sign_in(&link).await.expect(status, text);
    }
}

#[tokio::test]
async fn keys_are_read_again_only_for_an_unknown_signature() {
    let mut portal = Portal::new("").await;
    let link = portal.link(&[]).await;
    let key = new_key();
    portal.provider.lock().signing_key = key.clone();
    portal.sign_in(&link).await.expect(403, "not be verified");
    portal.provider.lock().published_key = key;
    portal.join().await;
    let reads = portal.provider.lock().key_reads;
    portal.join().await;
    assert_eq!(portal.provider.lock().key_reads, reads);
}

#[tokio::test]
async fn an_account_must_pass_every_list() {
    let keys = "allowed_domains: [Example.org], allowed_users: [ann@example.org], \
                allowed_groups: [eng]";
    let mut portal = Portal::new(keys).await;
    let link = portal.link(&[]).await;
    let good = portal.provider.lock().user_info.clone();
    portal.provider.lock().id_token["email"] = json!("other@example.org");
    portal.provider.lock().id_token["email_verified"] = json!(true);
    for (claim, value, text) in [
        ("email", json!("ann@not-example.org"), "the domain"),
        ("email", json!("bob@example.org"), "allowed users"),
        ("email_verified", json!(false), "no verified"),
        ("email_verified", json!(null), "no verified"),
        ("groups", json!(["sales"]), "allowed groups"),
    ] {
        portal.provider.lock().user_info.1[claim] = value;
        portal.sign_in(&link).await.expect(403, text);
        portal.provider.lock().user_info = good.clone();
    }
    portal.join().await;
}

#[tokio::test]
async fn a_configured_group_counts_among_too_many() {
    let mut portal = Portal::new("roles: {admin: ['999']}").await;
    portal.provider.lock().user_info.1["groups"] =
        (0..1000).map(|number| number.to_string()).collect();
    portal.join().await;
    assert_eq!(
        (portal.user().role, portal.user().groups.len()),
        (UserRole::Admin, USER_GROUPS_MAX)
    );
}

#[tokio::test]
async fn a_failing_provider_is_an_alarm_until_a_login_succeeds() {
    let mut portal = Portal::new("").await;
    let link = portal.link(&[]).await;
    let good = portal.provider.lock().user_info.clone();
    let long = json!({"sub": "1", "name": "a".repeat(ANSWER_BYTES_MAX)});
    for answer in [(502, json!({})), (302, json!({})), (200, long)] {
        portal.provider.lock().user_info = answer;
        portal.sign_in(&link).await.expect(503, "Try again");
    }
    portal.sso.update_alarms().await;
    assert_eq!(portal.sso.cluster.state().alarms().count(), 1);
    portal.provider.lock().user_info = good;
    portal.join().await;
    portal.sso.update_alarms().await;
    assert_eq!(portal.sso.cluster.state().alarms().count(), 0);
}

#[tokio::test]
async fn invented_codes_use_up_only_the_limit_of_their_link() {
    let mut portal = Portal::new("").await;
    let link = portal.link(&[]).await;
    let callback = portal.start(&link).await;
    portal.provider.lock().token_error = Some((400, "invalid_grant"));
    portal.get(&callback).await.expect(403, "not be verified");
    for _ in 0..LINK_CALLBACKS_PER_MINUTE {
        let _ = portal.sso.callbacks_by_link.check(link.clone(), Instant::now());
    }
    portal.get(&callback).await.expect(429, "too many");
    portal.provider.lock().token_error = None;
    portal.join().await;
}

#[tokio::test]
async fn a_first_login_gets_the_tags_of_its_account_or_creates_no_user() {
    let mut portal = Portal::new("").await;
    let text = json!({"tagOwners": {"tag:own": ["ann@example.org"], "tag:other": []}}).to_string();
    portal.sso.cluster.ok(op::set_policy(&text)).await;
    let url = portal.confirmation(&["tag:other"]).await;
    portal.decide(&url, "approve").await.expect(403, "tag:other");
    assert_eq!(portal.sso.cluster.state().users().count(), 0);
    let url = portal.confirmation(&["tag:own"]).await;
    portal.decide(&url, "approve").await.expect(200, "Login approved");
}

#[tokio::test]
async fn a_login_does_not_lift_the_suspension_by_an_administrator() {
    let mut portal = Portal::new("").await;
    portal.join().await;
    let url = portal.confirmation(&[]).await;
    portal.sso.cluster.ok(op::suspend(1, true)).await;
    portal.decide(&url, "approve").await.expect(403, "suspended");
}

#[tokio::test]
async fn a_check_needs_a_fresh_login_of_the_owner_of_its_source() {
    let mut portal = Portal::new("").await;
    portal.join().await;
    let id = AuthId::from_random([1; 12]).to_string();
    let op = Op::StartWebClientCheck(pb::StartWebClientCheck {
        auth_id: id.clone(),
        src_node_id: 1,
        dst_node_id: 1,
    });
    portal.sso.cluster.ok(op).await;
    let mut url = String::new();
    for (subject, auth_time, status, text) in [
        ("1", None, 403, "a new sign-in"),
        ("1", Some(NOW - 6), 403, "a new sign-in"),
        ("2", Some(NOW), 403, "does not own"),
        ("1", Some(NOW), 303, "confirm"),
    ] {
        portal.provider.lock().id_token["auth_time"] = json!(auth_time);
        portal.provider.lock().id_token["sub"] = json!(subject);
        portal.provider.lock().user_info.1["sub"] = json!(subject);
        url = portal.sign_in(&format!("/auth/{id}")).await.expect(status, text);
    }
    assert_eq!([&portal.asked["prompt"], &portal.asked["max_age"]], ["login", "0"]);
    portal.decide(&url, "approve").await.expect(200, "approved");
    assert_eq!(portal.sso.cluster.state().ssh_check(&id).unwrap().approved, Some(true));
}

#[tokio::test]
async fn a_user_of_entra_id_gets_a_name_or_an_alarm_with_the_remedy() {
    for (required, oid, name, email) in [
        (true, Some("7"), "ann", ""),
        (false, None, "ann", ""),
        (false, Some("7"), "ann@example.org", "ann@example.org"),
    ] {
        let mut portal = Portal::new(&format!("email_verified_required: {required}")).await;
        portal.provider.lock().user_info.1 = json!({"sub": "1"});
        portal.provider.lock().id_token["oid"] = json!(oid);
        portal.provider.lock().id_token["preferred_username"] = json!("ann@example.org");
        portal.join().await;
        assert_eq!([&portal.user().name, &portal.user().email], [name, email]);
        assert_eq!(
            portal.alarms().await.contains("reference/identity-providers.md"),
            name.is_empty()
        );
    }
}

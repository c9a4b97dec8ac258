//! Logins of the command line, and the page for device approval.

use std::time::Duration;

use data_encoding::BASE64URL_NOPAD;
use hydrascale_proto::state::v1::{self as pb, command::Op};
use hydrascale_state::testing::op;
use hydrascale_state::{CLI_LOGIN_LIFETIME, SIGN_IN_LIFE, UserRole};
use serde_json::Value;
use sha2::{Digest, Sha256};
use tokio::time::timeout;

use super::portal::{Portal, Reply};
use crate::oidc::limits::DEVICE_CODES_PER_MINUTE;

const ADMIN: &str = "roles: {admin: [eng]}";

#[tokio::test]
async fn a_loopback_code_needs_its_verifier_and_works_once() {
    let mut portal = Portal::new(ADMIN).await;
    let url = confirm(&mut portal, &loopback_link()).await.expect(303, "http://127.0.0.1:4000/");
    let code = url.split_once("&code=").unwrap().1;
    for (verifier, status, text) in [
        ("wrong", 400, "invalid_grant"),
        ("right", 200, "hskey-api-"),
        ("right", 400, "invalid_grant"),
    ] {
        let form = format!("grant_type=authorization_code&code={code}&code_verifier={verifier}");
        portal.send("POST", "/cli/token", form).await.expect(status, text);
    }
}

#[tokio::test]
async fn a_members_code_for_the_console_is_in_the_fragment_and_needs_its_verifier() {
    let mut portal = Portal::new("").await;
    let link = loopback_link().replace("/cli/4000", "/admin/console");
    let reply = confirm(&mut portal, &link).await;
    let url = reply.expect(303, "/console#/sign-in?code=");
    let code = url.split_once("code=").unwrap().1;
    for (verifier, status) in [("wrong", 400), ("right", 200)] {
        let form = format!("grant_type=authorization_code&code={code}&code_verifier={verifier}");
        let reply = portal.send("POST", "/cli/token", form).await;
        reply.expect(status, "");
    }
}

#[tokio::test]
async fn an_account_without_the_role_is_refused_and_creates_no_user() {
    let mut portal = Portal::new("").await;
    portal.close_member_page().await;
    portal.sign_in(&loopback_link()).await.expect(303, "no+administrator+role");
    portal.sign_in("/cli/device").await.expect(403, "no administrator role");
    assert_eq!(portal.sso.cluster.state().users().count(), 0);
    let mut portal = Portal::new("roles: {auditor: [eng]}").await;
    portal.sign_in("/admin/devices").await.expect(403, "devices:core");
}

#[tokio::test]
async fn a_device_code_is_decided_once_and_expires() {
    let mut portal = Portal::new(ADMIN).await;
    let session = session(&mut portal, "/cli/device").await;
    for (decision, status, text) in [
        ("approve", 200, "hskey-api-"),
        ("reject", 400, "access_denied"),
        ("show", 400, "authorization_pending"),
    ] {
        let started: Value = device_code(&mut portal).await.expect(200, "").parse().unwrap();
        let [user, device] =
            ["user_code", "device_code"].map(|field| started[field].as_str().unwrap());
        let poll =
            format!("grant_type=urn:ietf:params:oauth:grant-type:device_code&device_code={device}");
        let form = format!("{session}&code={}", user.to_lowercase());
        portal.decide(&form, decision).await.expect(200, "");
        portal.send("POST", "/cli/token", poll).await.expect(status, text);
        if decision == "show" {
            portal.log.advance(CLI_LOGIN_LIFETIME);
        }
        portal.decide(&form, "approve").await.expect(404, "expired or already used");
    }
}

#[tokio::test]
async fn a_guessed_device_code_is_audited() {
    let mut portal = Portal::new(ADMIN).await;
    let form = session(&mut portal, "/cli/device").await + "&code=BBBB-BBBB";
    let cluster = portal.sso.cluster.clone();
    let next = cluster.applied_index() + 1;
    portal.decide(&form, "show").await.expect(404, "incorrect");
    let recorded = timeout(Duration::from_secs(30), cluster.wait_applied(next));
    assert!(recorded.await.is_ok());
    let state = cluster.state();
    let record = state.audit_log().before(u64::MAX).next().unwrap();
    assert!(record.entry.as_ref().unwrap().refusal.is_some());
}

#[tokio::test]
async fn strangers_get_few_device_codes_and_do_not_block_the_browser_flow() {
    let mut portal = Portal::new(ADMIN).await;
    let requests = 3 * DEVICE_CODES_PER_MINUTE as usize;
    for _ in 0..requests {
        device_code(&mut portal).await;
    }
    assert!(portal.sso.cluster.state().cli_logins(portal.log.now()).count() < requests);
    confirm(&mut portal, &loopback_link()).await.expect(303, "&code=");
}

#[tokio::test]
async fn the_approval_page_needs_its_browser_the_current_role_and_a_recent_sign_in() {
    let mut portal = Portal::new(ADMIN).await;
    let cluster = portal.sso.cluster.clone();
    let required = Op::SetDeviceApproval(pb::SetDeviceApproval { required: true });
    cluster.ok(required).await;
    let link = portal.link(&[]).await;
    confirm(&mut portal, &link).await.expect(200, "approval");
    let form = session(&mut portal, "/admin/devices").await + "&node=1";
    let cookie = std::mem::take(&mut portal.cookie);
    portal.decide(&form, "approve").await.expect(403, "this browser");
    portal.cookie = cookie;
    for (role, status) in [(UserRole::Auditor, 403), (UserRole::ItAdmin, 200)] {
        cluster.ok(op::set_role(1, role)).await;
        portal.decide(&form, "approve").await.expect(status, "");
    }
    portal.decide(&form, "reject").await.expect(409, "no longer waiting");
    portal.log.advance(SIGN_IN_LIFE);
    portal.decide(&form, "show").await.expect(410, "Try again");
}

fn loopback_link() -> String {
    format!("/cli/4000.{}", BASE64URL_NOPAD.encode(&Sha256::digest("right")))
}

async fn device_code(portal: &mut Portal) -> Reply {
    portal.send("POST", "/cli/device-code", String::new()).await
}

async fn confirm(portal: &mut Portal, link: &str) -> Reply {
    let url = portal.sign_in(link).await.expect(303, "/oidc/confirm");
    portal.decide(&url, "approve").await
}

/// Signs in, and returns the action and the hidden field of the next form as a URL.
async fn session(portal: &mut Portal, link: &str) -> String {
    let page = confirm(portal, link).await.expect(200, "");
    let value = page.split_once(r#"name="session" value=""#).unwrap().1;
    format!("/oidc/admin?session={}", value.split_once('"').unwrap().0)
}

//! Logins of the command line, and the page for device approval.

use std::time::Duration;

use data_encoding::BASE64URL_NOPAD;
use hydrascale_proto::state::v1::{self as pb, command::Op};
use hydrascale_state::testing::op;
use hydrascale_state::{CLI_LOGIN_LIFETIME, SIGN_IN_LIFE, UserRole};
use serde_json::Value;
use sha2::{Digest, Sha256};
use tokio::time::timeout;

use super::world::{Reply, World};
use crate::oidc::limits::DEVICE_CODES_PER_MINUTE;

const ADMIN: &str = "roles: {admin: [eng]}";

#[tokio::test]
async fn a_loopback_code_needs_its_verifier_and_works_once() {
    let mut world = World::new(ADMIN).await;
    let url = confirm(&mut world, &loopback_link())
        .await
        .expect(303, "http://127.0.0.1:4000/");
    let code = url.split_once("&code=").unwrap().1;
    for (verifier, status, text) in [
        ("wrong", 400, "invalid_grant"),
        ("right", 200, "hskey-api-"),
        ("right", 400, "invalid_grant"),
    ] {
        let form = format!("grant_type=authorization_code&code={code}&code_verifier={verifier}");
        world
            .send("POST", "/cli/token", form)
            .await
            .expect(status, text);
    }
}

#[tokio::test]
async fn the_code_of_the_console_is_in_the_fragment_and_needs_its_verifier() {
    let mut world = World::new(ADMIN).await;
    let link = loopback_link().replace("/cli/4000", "/admin/console");
    let reply = confirm(&mut world, &link).await;
    let url = reply.expect(303, "/console#/sign-in?code=");
    let code = url.split_once("code=").unwrap().1;
    for (verifier, status) in [("wrong", 400), ("right", 200)] {
        let form = format!("grant_type=authorization_code&code={code}&code_verifier={verifier}");
        let reply = world.send("POST", "/cli/token", form).await;
        reply.expect(status, "");
    }
}

#[tokio::test]
async fn an_account_without_the_role_is_refused_and_creates_no_user() {
    let mut world = World::new("").await;
    world
        .sign_in(&loopback_link())
        .await
        .expect(303, "no+administrator+role");
    world
        .sign_in("/cli/device")
        .await
        .expect(403, "no administrator role");
    assert_eq!(world.sso.cluster.state().users().count(), 0);
    let mut world = World::new("roles: {auditor: [eng]}").await;
    world
        .sign_in("/admin/devices")
        .await
        .expect(403, "devices:core");
}

#[tokio::test]
async fn a_device_code_is_decided_once_and_expires() {
    let mut world = World::new(ADMIN).await;
    let session = session(&mut world, "/cli/device").await;
    for (decision, status, text) in [
        ("approve", 200, "hskey-api-"),
        ("reject", 400, "access_denied"),
        ("show", 400, "authorization_pending"),
    ] {
        let started: Value = device_code(&mut world)
            .await
            .expect(200, "")
            .parse()
            .unwrap();
        let [user, device] = ["user_code", "device_code"].map(|it| started[it].as_str().unwrap());
        let poll =
            format!("grant_type=urn:ietf:params:oauth:grant-type:device_code&device_code={device}");
        let form = format!("{session}&code={}", user.to_lowercase());
        world.decide(&form, decision).await.expect(200, "");
        world
            .send("POST", "/cli/token", poll)
            .await
            .expect(status, text);
        if decision == "show" {
            world.log.advance(CLI_LOGIN_LIFETIME);
        }
        world
            .decide(&form, "approve")
            .await
            .expect(404, "expired or used");
    }
}

#[tokio::test]
async fn a_guessed_device_code_is_audited() {
    let mut world = World::new(ADMIN).await;
    let form = session(&mut world, "/cli/device").await + "&code=BBBB-BBBB";
    let cluster = world.sso.cluster.clone();
    let next = cluster.applied_index() + 1;
    world.decide(&form, "show").await.expect(404, "wrong");
    let recorded = timeout(Duration::from_secs(30), cluster.wait_applied(next));
    assert!(recorded.await.is_ok());
    let state = cluster.state();
    let record = state.audit_log().before(u64::MAX).next().unwrap();
    assert!(record.entry.as_ref().unwrap().refusal.is_some());
}

#[tokio::test]
async fn strangers_get_few_device_codes_and_do_not_block_the_browser_flow() {
    let mut world = World::new(ADMIN).await;
    let requests = 3 * DEVICE_CODES_PER_MINUTE.get() as usize;
    for _ in 0..requests {
        device_code(&mut world).await;
    }
    assert!(
        world
            .sso
            .cluster
            .state()
            .cli_logins(world.log.now())
            .count()
            < requests
    );
    confirm(&mut world, &loopback_link())
        .await
        .expect(303, "&code=");
}

#[tokio::test]
async fn the_approval_page_needs_its_browser_the_current_role_and_a_recent_sign_in() {
    let mut world = World::new(ADMIN).await;
    let cluster = world.sso.cluster.clone();
    let required = Op::SetDeviceApproval(pb::SetDeviceApproval { required: true });
    cluster.ok(required).await;
    let link = world.link(&[]).await;
    confirm(&mut world, &link).await.expect(200, "approval");
    let form = session(&mut world, "/admin/devices").await + "&node=1";
    let cookie = std::mem::take(&mut world.cookie);
    world
        .decide(&form, "approve")
        .await
        .expect(403, "this browser");
    world.cookie = cookie;
    for (role, status) in [(UserRole::Auditor, 403), (UserRole::ItAdmin, 200)] {
        cluster.ok(op::set_role(1, role)).await;
        world.decide(&form, "approve").await.expect(status, "");
    }
    world
        .decide(&form, "reject")
        .await
        .expect(409, "no longer waiting");
    world.log.advance(SIGN_IN_LIFE);
    world.decide(&form, "show").await.expect(410, "Try again");
}

fn loopback_link() -> String {
    format!(
        "/cli/4000.{}",
        BASE64URL_NOPAD.encode(&Sha256::digest("right"))
    )
}

async fn device_code(world: &mut World) -> Reply {
    world.send("POST", "/cli/device-code", String::new()).await
}

async fn confirm(world: &mut World, link: &str) -> Reply {
    let url = world.sign_in(link).await.expect(303, "/oidc/confirm");
    world.decide(&url, "approve").await
}

/// Signs in, and returns the action and the hidden field of the next form as a URL.
async fn session(world: &mut World, link: &str) -> String {
    let page = confirm(world, link).await.expect(200, "");
    let value = page.split_once(r#"name="session" value=""#).unwrap().1;
    format!("/oidc/admin?session={}", value.split_once('"').unwrap().0)
}

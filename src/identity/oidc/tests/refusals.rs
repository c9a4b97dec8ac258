//! Refused refresh tokens: of one person, and of many with the grace period.

use std::sync::Arc;
use std::time::Duration;

use hydrascale_proto::state::v1::{self as pb, command::Op};
use hydrascale_state::User;
use hydrascale_state::rights::Rights;
use hydrascale_state::testing::op;
use serde_json::json;

use super::world::World;

const TOKENS: [&str; 3] = ["ann:1", "bob:1", "cy:1"];
const MINUTE: Duration = Duration::from_secs(60);

/// Returns a world with three administrators, each with one node.
async fn start(keys: &str) -> World {
    let keys =
        format!("refresh_interval: 1h, allowed_groups: [eng], roles: {{admin: [eng]}}, {keys}");
    let mut world = World::new(&keys).await;
    for token in TOKENS {
        world.select(token);
        world.join().await;
    }
    world
}

async fn refuse(world: &World, tokens: &[&str], description: &'static str) {
    let refused = tokens.iter().map(|it| ((*it).to_owned(), description));
    world.provider.lock().refused.extend(refused);
    world.refresh().await;
}

async fn propose(world: &World, op: Op) -> u64 {
    world.sso.cluster.ok(op).await.id
}

/// Lets time pass here and at the provider.
async fn pass(world: &World, time: Duration) {
    world.log.advance(time);
    let now = world.sso.now().unix_ms() / 1000;
    world.provider.lock().id_token["iat"] = json!(now);
    world.provider.lock().id_token["exp"] = json!(now + 600);
    propose(world, op::tick()).await;
}

fn users(world: &World) -> Vec<Arc<User>> {
    world.sso.cluster.state().users().cloned().collect()
}

/// Returns what the client of each node does.
fn clients(world: &World) -> Vec<&'static str> {
    let state = world.sso.cluster.state();
    let nodes = state.nodes().map(|node| match node.is_authorized() {
        _ if node.is_expired(world.sso.now()) => "asks for a login",
        true => "runs",
        false => "is suspended",
    });
    nodes.collect()
}

fn has_record(world: &World, action: &str, name: &str) -> bool {
    let state = world.sso.cluster.state();
    let mut entries = state
        .audit_log()
        .before(u64::MAX)
        .filter_map(|it| it.entry.clone());
    entries.any(|it| it.action == action && it.target.contains(name))
}

#[tokio::test]
async fn signing_out_all_sessions_starts_one_grace_period_that_is_never_extended() {
    let mut world = start("").await;
    refuse(&world, &TOKENS, "Stale token").await;
    assert_eq!(clients(&world), ["runs"; 3]);
    assert!(
        world
            .alarms()
            .await
            .starts_with("3 users must log in again before")
    );
    assert!(
        users(&world)
            .iter()
            .all(|it| Rights::of_user(it) == Rights::NONE)
    );

    pass(&world, 59 * MINUTE).await;
    for token in ["ann:2", "bob:2"] {
        world.select(token);
        world.join().await;
    }
    assert_eq!(Rights::of_user(&users(&world)[0]), Rights::ALL);
    refuse(&world, &["ann:2", "bob:2"], "Stale token").await;
    assert_eq!(clients(&world), ["runs"; 5]);
    pass(&world, MINUTE).await;
    assert_eq!(clients(&world), ["asks for a login"; 5]);
    assert!(world.alarms().await.starts_with("3 users are suspended"));
    assert!(has_record(&world, "user.suspend", "cy@example.org"));

    let index = world.sso.cluster.applied_index();
    world.refresh().await;
    assert_eq!(world.sso.cluster.applied_index(), index);
    world.select("cy:2");
    world.join().await;
    assert_eq!(clients(&world)[1..3], ["asks for a login", "runs"]);
}

#[tokio::test]
async fn a_sign_out_of_all_late_in_a_round_is_not_taken_for_that_of_one_person() {
    let world = start("").await;
    world.provider.lock().refreshes_left = 2;
    world.refresh().await;
    assert!(users(&world).iter().all(|it| it.must_log_in_by().is_some()));
}

#[tokio::test]
async fn setting_the_time_back_does_not_extend_the_grace_period() {
    let world = start("").await;
    refuse(&world, &TOKENS, "Stale token").await;
    let earlier = world.sso.now().saturating_sub(600 * MINUTE);
    propose(
        &world,
        Op::ResetTime(pb::ResetTime {
            time_ms: earlier.unix_ms(),
        }),
    )
    .await;
    assert_eq!(
        world.user().must_log_in_by(),
        Some(earlier.saturating_add(60 * MINUTE))
    );
}

#[tokio::test]
async fn disabled_accounts_and_failed_lists_get_no_grace_and_are_not_lifted() {
    let world = start("").await;
    refuse(&world, &TOKENS, "Stale token").await;
    world.provider.lock().refused.remove("bob:1");
    world.provider.lock().accounts.get_mut("bob").unwrap()["groups"] = json!([]);
    refuse(&world, &["ann:1"], "User disabled").await;
    assert_eq!(
        propose(&world, Op::DecideGrace(pb::DecideGrace { lift: true })).await,
        1
    );
    assert_eq!(clients(&world), ["is suspended", "is suspended", "runs"]);
}

#[tokio::test]
async fn an_administrator_ends_the_grace_period_or_lifts_its_suspensions_for_all() {
    for (keys, ended) in [("", 3), ("refresh_grace_period: 0", 0)] {
        let world = start(keys).await;
        let decide = async |lift| propose(&world, Op::DecideGrace(pb::DecideGrace { lift })).await;
        refuse(&world, &TOKENS, "Stale token").await;
        assert_eq!(decide(false).await, ended);
        assert_eq!(clients(&world), ["asks for a login"; 3]);
        assert!(world.alarms().await.contains("oidc grace lift"));
        propose(&world, op::set_expiry(1, Some(0))).await;
        assert_eq!(decide(true).await, 3);
        world.refresh().await;
        assert_eq!(clients(&world), ["asks for a login", "runs", "runs"]);
        assert_eq!(world.alarms().await, "");
    }
}

#[tokio::test]
async fn the_ended_sessions_of_one_person_need_a_login_on_each_device() {
    let mut world = start("").await;
    refuse(&world, &["ann:1"], "Stale token").await;
    assert_eq!(clients(&world), ["asks for a login", "runs", "runs"]);
    assert_eq!(world.alarms().await, "");
    world.select("ann:2");
    let url = world.confirmation(&[]).await;
    world.refresh().await;
    world.decide(&url, "approve").await.expect(200, "connected");
    assert_eq!(
        clients(&world),
        ["asks for a login", "runs", "runs", "runs"]
    );
}

#[tokio::test]
async fn an_account_that_is_enabled_again_is_restored_at_the_next_refresh() {
    for (tokens, description, client) in [
        (&TOKENS[..], "User disabled", "is suspended"),
        (
            &TOKENS[..],
            "AADSTS50057: The user account is disabled.",
            "is suspended",
        ),
        (&TOKENS[..1], "grant request is invalid", "asks for a login"),
    ] {
        let world = start("").await;
        let before = Vec::from_iter(world.sso.cluster.state().nodes().cloned());
        refuse(&world, tokens, description).await;
        assert_eq!(clients(&world)[0], client);
        world.provider.lock().refused.clear();
        world.refresh().await;
        assert!(world.sso.cluster.state().nodes().eq(&before));
    }
}

#[tokio::test]
async fn the_audit_log_finds_a_suspended_person() {
    let world = start("").await;
    refuse(&world, &["bob:1"], "User disabled").await;
    assert!(has_record(
        &world,
        "user.suspend",
        "(bob@example.org), name bob: the provider calls"
    ));
}

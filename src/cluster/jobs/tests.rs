//! The jobs under their runner, on an in-memory cluster with a paused clock.

use hydrascale_config::Environment;
use hydrascale_proto::state::v1 as pb;
use hydrascale_state::testing::{auth_key, settings};
use prometheus_client::encoding::text::encode;
use prometheus_client::registry::Registry;
use tokio::time::sleep;

use super::runner::RETRY_DELAY;
use super::*;
use crate::testing::{Start as _, Tailnet, op};
use crate::{AuditEvent, Cluster};

const MOMENT: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_mins(1);
const DAY: Duration = Duration::from_hours(24);

/// Starts the runner with these additional lines in the configuration file.
async fn start(cluster: &Cluster, lines: &str) {
    let text = format!(
        "server_url: http://hs.test\nprefixes: {{v4: 100.64.0.0/10}}\n\
         dns: {{base_domain: tn.test, override_local_dns: false}}\n{lines}"
    );
    let config = Config::from_text(&Environment::default(), "/c.yaml".as_ref(), &text).unwrap();
    tokio::spawn(run_jobs(cluster.clone(), config.into()));
    sleep(MOMENT).await;
}

/// Adds a key that expires after a minute, with an audit record by `ann`.
async fn add_key(cluster: &Cluster) {
    let user_id = cluster.ok(op::create_user("ann")).await.id;
    let key = pb::CreatePreAuthKey {
        expires_at_ms: Some(cluster.now().saturating_add(MINUTE).unix_ms()),
        ..auth_key(&cluster.state().id().to_string(), user_id)
    };
    let event = AuditEvent {
        actor: "ann".to_owned(),
        source: None,
        action: "preauthkey.create".to_owned(),
        target: String::new(),
    };
    cluster.propose_audited(key.into(), event.clone()).await.unwrap();
    // Retention keeps the newest record of each chain, and 100 in all.
    let later = AuditEvent { actor: "carol".to_owned(), ..event };
    cluster.propose_audited(op::create_user("carol"), later).await.unwrap();
    add_records(cluster, "bob", 100).await;
}

async fn add_records(cluster: &Cluster, actor: &str, count: usize) {
    let entry = pb::AuditEntry { actor: actor.to_owned(), ..Default::default() };
    cluster.ok(pb::RecordAudit { entries: vec![entry; count] }).await;
}

fn record_count(cluster: &Cluster, actor: &str) -> usize {
    let state = cluster.state();
    let entries = state.audit_log().after(0).filter_map(|record| record.entry.as_ref());
    entries.filter(|entry| entry.actor == actor).count()
}

fn key_count(cluster: &Cluster) -> usize {
    cluster.state().pre_auth_keys().count()
}

fn metrics(cluster: &Cluster) -> String {
    let mut registry = Registry::default();
    let mut text = String::new();
    cluster.metrics().register(&mut registry);
    encode(&mut text, &registry).unwrap();
    text
}

#[tokio::test(start_paused = true)]
async fn each_tailnet_has_its_own_retention_also_while_it_is_idle() {
    let (first, control) = Tailnet::builder().start().await;
    let idle = first.create_tailnet("acme").await;
    add_key(&first).await;
    add_key(&idle).await;
    start(&first, "preauth_keys: {expired_retention: 24h}\naudit: {max_age: 240h}").await;
    let has_record = |cluster: &Cluster| record_count(cluster, "ann") > 0;
    for (days, keys, records) in [
        (0, [1, 1], [true, true]),
        (2, [0, 1], [true, true]),
        (30, [0, 0], [false, true]),
        (365, [0, 0], [false, false]),
    ] {
        first.run_for(&control, days * DAY).await;
        sleep(MINUTE).await;
        assert_eq!([&first, &idle].map(key_count), keys, "{days}");
        assert_eq!([&first, &idle].map(has_record), records, "{days}");
    }
    assert!(metrics(&first).contains(r#"job_runs_total{name="delete_keys",result="applied"} 2"#));
}

#[tokio::test(start_paused = true)]
async fn clocks_that_are_two_years_ahead_for_70_s_erase_nothing() {
    let (first, control) = Tailnet::builder().start().await;
    let idle = first.create_tailnet("acme").await;
    add_key(&first).await;
    add_key(&idle).await;
    start(&first, "").await;
    control.advance(730 * DAY);
    sleep(70 * MOMENT).await;
    // The cluster time stays ahead until an operator resets it.
    sleep(3 * MINUTE).await;
    for cluster in [&first, &idle] {
        assert_eq!((key_count(cluster), record_count(cluster, "ann")), (1, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_leader_records_its_running_time_in_few_entries() {
    let (cluster, control) = Tailnet::builder().start().await;
    start(&cluster, "").await;
    let index = cluster.applied_index();
    for _ in 0..35 {
        control.advance(MINUTE);
        sleep(MINUTE).await;
    }
    assert_eq!(cluster.running_time().total(), 35 * MINUTE);
    assert_eq!(cluster.applied_index(), index + 6);
}

#[tokio::test]
async fn the_metric_is_exported_before_any_job_has_work() {
    let (cluster, _control) = Tailnet::builder().start().await;
    assert!(metrics(&cluster).contains("job_runs_total{"));
}

#[tokio::test(start_paused = true)]
async fn a_follower_runs_no_job() {
    let (cluster, control) = Tailnet::builder().start().await;
    control.join(ReplicaId(2)).await.unwrap();
    add_key(&cluster).await;
    start(&cluster, "").await;
    cluster.run_for(&control, 40 * DAY).await;
    for (leader, keys) in [(2, 1), (1, 0)] {
        cluster.transfer_leadership(Some(ReplicaId(leader))).await.unwrap();
        sleep(2 * MINUTE).await;
        assert_eq!(key_count(&cluster), keys);
    }
}

#[tokio::test(start_paused = true)]
async fn a_run_that_fails_is_repeated_before_its_interval() {
    let (cluster, control) = Tailnet::builder().start().await;
    add_key(&cluster).await;
    let expires_at_ms = Some(cluster.now().saturating_add(MINUTE).unix_ms());
    cluster.ok(pb::CreatePreAuthKey { expires_at_ms, ..auth_key("second", 1) }).await;
    start(&cluster, "").await;
    cluster.run_for(&control, 40 * DAY).await;
    control.set_discard_outcomes(true);
    sleep(MINUTE).await;
    assert!(metrics(&cluster).contains(r#"{name="delete_keys",result="unknown"} 1"#));
    assert_eq!(key_count(&cluster), 1);
    control.set_discard_outcomes(false);
    sleep(RETRY_DELAY).await;
    assert_eq!(key_count(&cluster), 0);
}

#[tokio::test(start_paused = true)]
async fn the_leader_prunes_after_a_day_of_its_own_time_and_writes_once_an_hour() {
    let settings = Some(pb::Settings { prune_after_ms: 86_400_000, ..settings() });
    let tailnet = Tailnet::builder().user("ann").nodes(2);
    let (cluster, control) = tailnet.with(pb::UpdateSettings { settings }).start().await;
    cluster.ok(op::open_stream(1, 1, 1)).await;
    start(&cluster, "").await;
    let observed = || cluster.state().tailnet().cloned();
    // Returns the number of observations that were stored.
    let run = async |hours| {
        let mut stored = 0;
        for _ in 0..6 * hours {
            let before = observed();
            control.advance(10 * MINUTE);
            // A jump, because the shorter timers would otherwise fire thousands of times.
            tokio::time::advance(10 * MINUTE - MOMENT).await;
            sleep(MOMENT).await;
            stored += u64::from(observed() != before);
        }
        stored
    };
    assert_eq!(run(12).await, 12);
    control.advance(Duration::from_hours(1000));
    run(12).await;
    assert_eq!(cluster.state().node_count(), 2);
    run(2).await;
    assert_eq!(Vec::from_iter(cluster.state().nodes().map(|node| node.id.0)), [1]);
}

#[tokio::test(start_paused = true)]
async fn a_policy_with_a_hidden_character_is_in_the_status_until_it_is_corrected() {
    let (cluster, _control) = Tailnet::builder().start().await;
    start(&cluster, "").await;
    for (text, is_raised) in [("{} // a\rb", true), ("{} // a\r\n", false)] {
        cluster.ok(op::set_policy(text)).await;
        sleep(MOMENT).await;
        let warnings = cluster.report().warnings.concat();
        assert_eq!(warnings.contains("U+000D"), is_raised, "{warnings}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_imported_policy_gets_its_references_in_any_tailnet() {
    let (first, _control) = Tailnet::builder().start().await;
    for cluster in [first.create_tailnet("acme").await, first.clone()] {
        cluster.ok(op::set_policy(r#"{"hosts": {"db": "100.64.0.1"}}"#)).await;
        start(&cluster, "").await;
        let address = "address:100.64.0.1".parse().unwrap();
        assert!(cluster.state().references_to(&address).policy);
    }
}

#[tokio::test(start_paused = true)]
async fn the_limits_of_the_file_reach_existing_and_new_tailnets_and_loosen_none() {
    let (first, _control) = Tailnet::builder().start().await;
    let existing = first.create_tailnet("acme").await;
    start(&first, "").await;
    let mut file = first.state().file_settings().unwrap();
    file.fields.auth_key_lifetime_max = Some(DAY);
    file.fields.api_v2_lifetime_max = None;
    file.fields.node_expiry = Some(DAY);
    first.ok(pb::UpdateSettings { settings: Some(file.to_proto()) }).await;
    let new = first.create_tailnet("beta").await;
    sleep(MOMENT).await;
    for cluster in [existing, new] {
        let state = cluster.state();
        let settings = state.settings().unwrap();
        assert_eq!(settings.auth_key_lifetime_max, Some(DAY));
        assert_eq!((settings.api_v2_lifetime_max, settings.node_expiry), (Some(90 * DAY), None));
    }
}

#[test]
fn access_does_not_survive_when_its_user_may_no_longer_request_it() {
    let policy = |members: &str| {
        op::set_policy(&format!(r#"{{"groups": {{"group:prod": [], "group:dev": [{members}]}}}}"#))
    };
    let mut net = Tailnet::builder().user("ann").user("bob").user("guest").build();
    net.ok(policy(r#""ann@", "bob@""#));
    let group = Some(pb::RequestableGroup {
        name: "group:prod".to_owned(),
        requesters: vec!["group:dev".to_owned()],
        max_duration_ms: 60_000,
        ..Default::default()
    });
    net.ok(pb::PutRequestableGroup { group });
    for user_id in 1..=3 {
        net.ok(pb::GrantAccess {
            user_id,
            group: "group:prod".to_owned(),
            reason: "incident".to_owned(),
            duration_ms: 60_000,
            is_exception: user_id == 3,
        });
    }
    net.ok(policy(r#""bob@""#));
    let due = access::revoke_unlisted(&JobInput {
        state: &net.state,
        config: None,
        leader: ReplicaId(1),
        now: net.now,
        running_time: &net.state.running_time(),
    });
    for command in due {
        net.ok(command);
    }
    let groups = net.state.users().map(|user| user.temporary_groups().count());
    assert_eq!(Vec::from_iter(groups), [0, 1, 1]);
    assert_eq!(net.state.access_request(1).unwrap().1.ended_by, "policy");
}

#[tokio::test(start_paused = true)]
async fn a_late_review_is_reported_and_the_next_one_starts_after_a_quarter() {
    let (cluster, control) = Tailnet::builder().start().await;
    let ann = cluster.ok(op::create_user("ann")).await.id;
    cluster.ok(op::set_role(ann, pb::UserRole::Admin)).await;
    let review = pb::StartReview {
        subjects: vec!["group:gone".to_owned(), "role:admin".to_owned()],
        reviewer_ids: vec![ann],
        duration_ms: 1000,
        repeats: true,
        ..Default::default()
    };
    cluster.ok(review).await;
    start(&cluster, "").await;
    control.advance(91 * DAY);
    cluster.ok(op::create_user("bob")).await;
    sleep(11 * MINUTE).await;
    let state = cluster.state();
    let reviews = state.reviews().iter();
    let seen = reviews.map(|row| (row.is_announced_overdue, row.repeats, row.subjects.len()));
    assert_eq!(Vec::from_iter(seen), [(true, false, 2), (false, true, 1)]);
    assert_eq!(state.reviews().items(2).count(), 1);
    let warnings = crate::review_warnings(&state, cluster.now());
    assert_eq!(
        Vec::from_iter(warnings.iter().map(|one| one.code.name())),
        ["access_review_overdue"]
    );
}

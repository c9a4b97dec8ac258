//! Retention, and the history across upgrades and restores. The package `policy` tests the reports.

use std::time::Duration;

use hydrascale_machine::FEATURE_LEVELS;
use hydrascale_proto::state::v1::{self, Command};
use hydrascale_types::{NodeId, UserId};

use super::*;
use crate::testing::webhooks::DAY_MS;
use crate::testing::{START, Tailnet, auth_key, done_id, op, proof_of, registration_with};
use crate::{AUDIT_SKIP_ACTION, ApplyContext, Undelete};

fn start() -> Tailnet {
    Tailnet::builder().user("ann").nodes(1).build()
}

fn after(ms: i64) -> Timestamp {
    Timestamp::from_unix_ms(START.unix_ms() + ms)
}

fn name_at(state: &State, at: Timestamp) -> String {
    state.replay(at, at).unwrap().state().user(UserId(1)).unwrap().name.clone()
}

/// Lets days of running time pass, and applies the command of the retention if it is due.
fn run_for(net: &mut Tailnet, days: i64) -> bool {
    let from_ms = net.now.unix_ms();
    net.pass(days * DAY_MS);
    net.ok(v1::RecordRunningTime { from_ms, elapsed_ms: (days * DAY_MS).unsigned_abs() });
    let trim = net.state.history_trim_command(&net.state.running_time());
    trim.map(|trim| net.ok(trim)).is_some()
}

#[test]
fn changes_stay_for_400_days_of_running_time() {
    let mut net = start();
    for name in ["bea", "cat"] {
        assert!(!run_for(&mut net, 100));
        net.ok(op::rename_user(1, name));
    }
    net.pass(1000 * DAY_MS);
    assert!(!run_for(&mut net, 200));
    assert_eq!(name_at(&net.state, START), "ann");

    assert!(run_for(&mut net, 150));
    let history = net.state.access_history();
    assert_eq!((history.since(), history.changes.len()), (Some(after(100 * DAY_MS)), 1));
    assert_eq!(name_at(&net.state, after(100 * DAY_MS)), "bea");
    assert!(!run_for(&mut net, 1));
}

#[test]
fn what_no_report_reads_is_not_recorded() {
    let mut net = start();
    let history = net.state.access_history.clone();
    net.replica_up(1, 1);
    net.open(NodeId(1), 1, 1);
    net.ok(op::report_home(1, 5));
    net.ok(op::report_hostinfo(1, r#"{"OS":"linux","Hostname":"host1","GoArch":"arm"}"#));
    assert_eq!(net.state.access_history, history);
}

#[test]
fn revoking_a_key_that_has_expired_does_not_expire_it_earlier() {
    let mut net = start();
    net.expire(NodeId(1), Some(10));
    net.tick_after(20);
    net.expire(NodeId(1), Some(0));
    let has_access =
        |at| net.state.replay(at, at).unwrap().state().nodes[&NodeId(1)].has_access(at);
    assert_eq!([9, 10].map(after).map(has_access), [true, false]);
}

#[test]
fn ephemeral_nodes_displace_only_each_other() {
    let mut net = start();
    let tags = Vec::from_iter((0..100).map(|number| format!("tag:{number:a>100}")));
    net.ok(v1::CreatePreAuthKey { user_id: None, tags, ephemeral: true, ..auth_key("ci", 0) });
    let others = net.state.access_history.changes.clone();
    // The test tailnet would load all rows after each command.
    let mut state = net.state;
    for job in 1..=1000 {
        let ctx = ApplyContext { index: 100, now: after(job), level: FEATURE_LEVELS.max };
        let key = bytes::Bytes::from(job.to_be_bytes().repeat(4));
        let join = v1::RegisterNode { node_key: key, ..registration_with(2, 2, proof_of("ci")) };
        let id = done_id(&state.apply(&ctx, &Command { op: Some(join.into()) }).unwrap());
        state.apply(&ctx, &Command { op: Some(op::delete_node(id)) }).unwrap();
    }

    let history = state.access_history();
    assert!(others.keys().all(|key| history.changes.contains_key(key)));
    assert!(history.stored_bytes() < 9 << 20, "{}", history.stored_bytes());
    assert_eq!(history.since(), Some(START));
    let evicted = TRACKS.into_iter().filter(|track| history.evicted_until(*track).is_some());
    assert_eq!(Vec::from_iter(evicted), [HistoryTrack::Ephemeral]);
    assert_eq!(history.extent.as_ref().unwrap().stand_ins.len(), 1);
    assert!(State::load(Vec::from_iter(state.rows())).unwrap() == state);
}

#[test]
fn the_migration_starts_the_history_once() {
    let mut state = State::default();
    let apply = |state: &mut State, op, now, level| {
        state.apply(&ApplyContext { index: 1, now, level }, &Command { op: Some(op) }).unwrap();
    };
    for op in Tailnet::builder().user("ann").nodes(1).commands() {
        apply(&mut state, op, START, FEATURE_LEVELS.min);
    }
    assert_eq!(state.access_history, AccessHistory::default());
    state.migrate(after(10));
    apply(&mut state, op::rename_user(1, "bea"), after(20), FEATURE_LEVELS.max);
    assert_eq!(state.migrate(after(30)).writes, []);
    assert_eq!(state.access_history.since(), Some(after(10)));
    assert_eq!([19, 20].map(|ms| name_at(&state, after(ms))), ["ann", "bea"]);
}

#[test]
fn a_new_cluster_skips_the_ids_of_lost_records_and_notes_the_gap() {
    let mut net = start();
    let last = net.state.audit.last_id();
    let writes = net.state.mark_lost_time(START, Duration::from_secs(60));
    net.write(&writes);
    net.state = State::load(net.rows()).unwrap();
    net.ok(v1::RecordAudit { entries: vec![v1::AuditEntry::default()] });

    let [skip, next] = Vec::from_iter(net.state.audit.after(last)).try_into().unwrap();
    assert_eq!(skip.entry.as_ref().unwrap().action, AUDIT_SKIP_ACTION);
    assert_eq!(skip.changes[0].before, last.to_string());
    assert!(skip.id > last + 60 * 5000 && next.id == skip.id + 1);
    assert_eq!(Vec::from_iter(net.state.access_history.gaps()), [[START, after(60_000)]]);
}

#[test]
fn a_restore_of_the_tailnet_is_one_more_change_and_keeps_records_and_reviews() {
    let mut net = start();
    let backup = net.state.clone();
    net.pass(10);
    net.ok(v1::RecordAudit { entries: vec![v1::AuditEntry::default()] });
    net.ok(op::rename_user(1, "bea"));
    let subjects = vec!["role:admin".to_owned()];
    net.ok(v1::StartReview {
        subjects,
        reviewer_ids: vec![1],
        duration_ms: 1,
        ..Default::default()
    });
    net.ok(v1::FinishReview { id: 1 });
    let before = net.state.clone();

    net.pass(10);
    let plan = before.plan_restore(&backup, START, &Undelete::default(), net.now, &|_| false);
    let (parts, commit) = plan.unwrap().commands(1);
    for part in parts {
        net.ok(part);
    }
    net.ok(commit);
    assert_eq!([0, 10, 20].map(|ms| name_at(&net.state, after(ms))), ["ann", "bea", "ann"]);
    assert_eq!((&net.state.reviews, &net.state.audit), (&before.reviews, &before.audit));
}

#[test]
fn changes_under_a_clock_that_was_ahead_move_to_the_corrected_time() {
    let mut net = Tailnet::builder().at(after(900 * DAY_MS)).user("ann").build();
    net.pass(DAY_MS);
    net.ok(op::rename_user(1, "bea"));
    net.ok(v1::ResetTime { time_ms: START.unix_ms() });
    assert_eq!(net.state.access_history.since(), Some(START));
    assert_eq!(name_at(&net.state, START), "bea");
    assert!(run_for(&mut net, 402));
    assert!(net.state.access_history.changes.is_empty());
}

use hydrascale_machine::{CONVERTIBLE_LEVEL_MIN, Row, RowWrite};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::refresh_user::Answer;
use hydrascale_proto::state::v1::{self, Command};

use super::*;
use crate::testing::{START, Tailnet, auth_key, done_id, is_refused, large_router, op, refusal};
use crate::{Applied, ApplyContext};
use hydrascale_machine::FEATURE_LEVELS;

/// State without the checks of the test tailnet, which reload all rows after each command.
struct Routers(State);

impl Routers {
    /// Gives alice this many routers, and bob one more with the same routes.
    fn new(count: u64, advertised: u16) -> Self {
        let mut net = Self(Tailnet::builder().user("alice").user("bob").build().state);
        for id in 1..=count + 1 {
            for op in large_router(id, if id <= count { "alice" } else { "bob" }, advertised) {
                assert!(!is_refused(&net.apply(op)));
            }
        }
        net
    }

    fn apply(&mut self, op: impl Into<Op>) -> Applied {
        self.apply_at(FEATURE_LEVELS.max, op.into())
    }

    fn apply_at(&mut self, level: u32, op: Op) -> Applied {
        let ctx = ApplyContext { index: 100, now: START, level };
        self.0.apply(&ctx, &Command { op: Some(op) }).unwrap()
    }

    /// Applies an operation, and returns its steps, including those of its elections.
    fn steps(&mut self, now: Timestamp, op: impl Into<Op>) -> u64 {
        let ctx = ApplyContext { index: 100, now, level: FEATURE_LEVELS.max };
        let mut txn = Txn::new(self.0.clone(), &ctx);
        let result = txn.run_step("", |txn, _| txn.dispatch(&op.into()));
        assert!(matches!(result, v1::outcome::Result::Done(_)), "{result:?}");
        let steps = txn.work.usage();
        self.0 = txn.finish().0;
        steps
    }

    fn restart(&mut self) {
        let loaded = State::load(self.0.rows()).unwrap();
        assert!(loaded == self.0);
        self.0 = loaded;
    }

    /// Ticks as the leader does, and checks the size of each entry.
    fn finish(&mut self) {
        for _ in 0..100 {
            if self.0.next_deadline().is_none_or(|at| at > START) {
                return self.restart();
            }
            assert_small(&self.apply(op::tick()));
        }
        panic!("the ticks make no progress");
    }

    fn with_access(&self) -> Vec<u64> {
        self.0.nodes().filter(|node| node.has_access(START)).map(|node| node.id.0).collect()
    }
}

#[track_caller]
fn assert_small(applied: &Applied) {
    let size = |write: &RowWrite| match write {
        RowWrite::Put(row) => row.value.len(),
        RowWrite::Delete(_) => 0,
    };
    let bytes: usize = applied.writes.iter().map(size).sum();
    assert!(bytes < 2_000_000, "one entry wrote {bytes} bytes");
}

fn routers_of_provider_user() -> (Routers, UserId) {
    let mut tailnet = Tailnet::new();
    let user = tailnet.sign_in("ann", v1::UserRole::Member);
    tailnet.ok(auth_key("ann", user.0));
    let mut net = Routers(tailnet.state);
    for op in (1..=30).flat_map(|id| large_router(id, "ann", 1024)) {
        assert!(!is_refused(&net.apply(op)));
    }
    (net, user)
}

fn revoke_key_of_alice() -> v1::RevokeStolen {
    v1::RevokeStolen { credential: "auth-key:1".to_owned(), with_nodes: true }
}

#[test]
fn suspending_the_user_of_180_large_routers_does_not_stall_the_log() {
    let mut net = Routers::new(180, 3800);
    let applied = net.apply(op::suspend(1, true));
    assert_small(&applied);
    assert_eq!(net.with_access(), [181]);
    assert!((1..=180).all(|id| applied.change.nodes[&NodeId(id)].expiry));
    assert_eq!(net.0.primary_router("10.14.0.0/24".parse().unwrap()), Some(NodeId(181)));
    net.restart();
    net.finish();
    assert_eq!(net.0.nodes().filter(|node| node.owner_suspended).count(), 180);
}

#[test]
fn a_continued_revocation_ends_like_one_without_a_work_limit() {
    let start = Routers::new(30, 1024).0;
    let offboard =
        v1::OffboardUser { user_id: 1, end: vec!["all".to_owned()], ..Default::default() };
    for op in [op::suspend(1, true), revoke_key_of_alice().into(), offboard.into()] {
        let mut at_once = Routers(start.clone());
        at_once.apply_at(CONVERTIBLE_LEVEL_MIN, op.clone());
        let mut continued = Routers(start.clone());
        continued.apply(op);
        assert!(continued.0.nodes().any(|node| node.is_pending));
        assert_eq!(continued.with_access(), [31]);
        continued.finish();
        // The history has a row for each entry.
        let rows = |net: &Routers| {
            let is_history = |row: &Row| crate::table_name(&row.key) == Some("access_changes");
            Vec::from_iter(net.0.rows().filter(|row| !is_history(row)))
        };
        assert!(rows(&continued) == rows(&at_once));
    }
}

#[test]
fn a_user_who_is_restored_halfway_gets_all_nodes_back() {
    let mut net = Routers::new(30, 1024);
    net.apply(op::suspend(1, true));
    net.apply(op::tick());
    net.apply(op::suspend(1, false));
    net.finish();
    assert_eq!(net.with_access().len(), 31);
}

#[test]
fn node_keys_do_not_expire_after_the_provider_has_accepted_their_user_again() {
    let (mut net, user) = routers_of_provider_user();
    let read = net.0.refresh_token(user).cloned();
    let refresh = |answer| v1::RefreshUser { read: read.clone(), answer: Some(answer) };
    net.apply(refresh(Answer::Denial(v1::RefreshDenial::Token.into())));
    assert!(net.0.node(NodeId(30)).unwrap().is_pending);
    // An administrator's decision outlasts the restoration.
    net.apply(op::set_expiry(30, Some(START.unix_ms())));

    let provider_id = net.0.user(user).unwrap().provider_id.clone();
    net.apply(refresh(Answer::Profile(v1::SyncUser { provider_id, ..Default::default() })));
    net.finish();
    assert_eq!(net.with_access(), (1..30).collect::<Vec<u64>>());
}

#[test]
fn a_pending_primary_is_replaced_at_once_and_can_be_deleted() {
    let mut net = Routers::new(30, 1024);
    let subnet = "10.0.0.0/24".parse().unwrap();
    for id in 1..30 {
        net.apply(op::report_hostinfo(id, "{}"));
    }
    assert_eq!(net.0.primary_router(subnet), Some(NodeId(30)));
    net.apply(op::suspend(1, true));
    assert!(net.0.node(NodeId(30)).unwrap().is_pending);
    assert_eq!(net.0.primary_router(subnet), Some(NodeId(31)));
    net.apply(op::delete_node(30));
    net.restart();
    net.finish();
}

#[test]
fn a_limited_key_cannot_delete_a_refused_node_in_a_later_entry() {
    let mut net = Routers::new(40, 1024);
    net.apply(op::api_key(1, None, &["auth_keys", "devices:core", "user:1"]));
    let revoke = op::with_key(1, revoke_key_of_alice());
    let mut allowed = Routers(net.0.clone());
    allowed.apply(revoke.clone());
    assert!(allowed.0.awaits_deletion(NodeId(9)));

    net.apply(v1::RevokeNodeApproval { node_id: 9 });
    let (code, message) = refusal(&net.apply(revoke));
    assert_eq!(code, v1::RefusalCode::Forbidden, "{message}");
    assert_eq!(net.with_access().len(), 40);
}

#[test]
fn a_pending_deletion_does_not_undo_a_later_login() {
    let mut net = Routers::new(30, 1024);
    net.apply(revoke_key_of_alice());
    assert!(net.0.awaits_deletion(NodeId(9)));
    assert!(is_refused(&net.apply(op::register(9, "alice"))));

    net.apply(auth_key("fresh", 1));
    assert_eq!(done_id(&net.apply(op::register(9, "fresh"))), 32);
    assert_eq!(net.with_access(), [31, 32]);
    net.restart();
    net.finish();
    assert_eq!(net.with_access(), [31, 32]);
    assert!(net.0.node(NodeId(32)).unwrap().approved_routes.is_empty());
}

#[test]
fn large_routers_whose_keys_expire_together_have_their_elections_in_several_entries() {
    let mut net = Routers::new(40, 1024);
    let now = Timestamp::from_unix_ms(START.unix_ms() + 1000);
    for id in 1..=40 {
        net.apply(op::set_expiry(id, Some(now.unix_ms())));
    }
    let ctx = ApplyContext { index: 101, now, level: FEATURE_LEVELS.max };
    for has_more in [true, false] {
        net.0.apply(&ctx, &Command { op: Some(op::tick()) }).unwrap();
        assert_eq!(net.0.nodes().any(|node| node.is_pending), has_more);
        assert_eq!(net.0.primary_router("10.0.0.0/24".parse().unwrap()), Some(NodeId(41)));
    }
}

#[test]
fn failed_probes_of_many_large_routers_take_several_rounds() {
    let mut net = Routers::new(20, 1024);
    net.apply(op::replica_up(1, 1));
    for id in 1..=20 {
        net.apply(op::open_stream(id, 1, 1));
    }
    for failing in [13, 20] {
        net.apply(v1::SetRouterHealth { failing: (1..=20).collect(), healthy: Vec::new() });
        assert_eq!(net.0.failing_routers().count(), failing);
    }
}

#[test]
fn a_pending_withdrawal_does_not_undo_a_later_approval() {
    let mut net = Routers::new(1, 4);
    net.apply(op::api_key(1, None, &["devices:core", "user:1"]));
    let ctx = ApplyContext { index: 100, now: START, level: FEATURE_LEVELS.max };
    let mut txn = Txn::new(net.0.clone(), &ctx);
    txn.work.spend_all();
    txn.revoke_entities(&[Entity::Approval(NodeId(1), crate::Approval::Device)]).unwrap();
    net.0 = txn.finish().0;
    assert!(net.0.node(NodeId(1)).unwrap().is_pending);

    let limited = net.apply(op::with_key(1, v1::ApproveNode { node_id: 1 }));
    assert_eq!(refusal(&limited).0, v1::RefusalCode::Forbidden);
    net.apply(v1::ApproveNode { node_id: 1 });
    net.finish();
    assert_eq!(net.with_access(), [1, 2]);
}

#[test]
fn pruning_many_large_routers_takes_several_entries() {
    let mut net = Routers::new(40, 1024);
    let prune = v1::PruneNodes {
        node_ids: (1..=40).collect(),
        not_seen_ms: Some(86_400_000),
        trusts_last_seen: true,
        ..Default::default()
    };
    let steps = net.steps(START.saturating_add(2 * crate::PRUNE_AFTER_MIN), prune);
    assert!(steps < 900_000, "{steps}");
    assert!(net.0.awaits_deletion(NodeId(40)));
    assert_eq!(net.with_access(), [41]);
    net.finish();
    assert_eq!(net.0.node_count(), 1);
}

#[test]
fn restoring_the_keys_of_many_large_routers_takes_several_entries() {
    let (mut net, user) = routers_of_provider_user();
    let read = net.0.refresh_token(user).cloned();
    let refresh = |answer| v1::RefreshUser { read: read.clone(), answer: Some(answer) };
    net.apply(refresh(Answer::Denial(v1::RefreshDenial::Token.into())));
    net.finish();

    let provider_id = net.0.user(user).unwrap().provider_id.clone();
    let profile = Answer::Profile(v1::SyncUser { provider_id, ..Default::default() });
    let steps = net.steps(START, refresh(profile));
    assert!(steps < 900_000, "{steps}");
    assert!(net.0.node(NodeId(30)).unwrap().is_pending);
    net.apply(op::set_expiry(30, Some(START.unix_ms())));
    net.finish();
    assert_eq!(net.with_access(), (1..30).collect::<Vec<u64>>());
}

#[test]
fn an_election_does_not_compare_all_routers_of_all_subnets() {
    let mut net = Routers::new(79, 1024);
    net.apply(op::replica_up(1, 1));
    net.apply(op::open_stream(70, 1, 1));
    let ctx = ApplyContext { index: 100, now: START, level: FEATURE_LEVELS.max };
    let mut txn = Txn::new(net.0.clone(), &ctx);
    txn.announce_routes(NodeId(1));
    txn.elect_primaries(&net.0);
    assert!(txn.work.usage() < 65_000, "{}", txn.work.usage());
    for subnet in net.0.subnets() {
        assert_eq!(txn.state.primary_router(subnet), Some(NodeId(70)));
    }
}

#[test]
fn a_large_election_does_not_leave_a_subnet_with_an_offline_primary() {
    let mut net = Routers::new(79, 1024);
    // The preferred router lacks the last subnets.
    for op in large_router(81, "bob", 900) {
        assert!(!is_refused(&net.apply(op)));
    }
    net.apply(op::set_router_priority(81, 1));
    net.apply(op::replica_up(1, 1));
    net.apply(op::open_stream(81, 1, 1));
    net.apply(op::open_stream(70, 1, 1));
    let primaries = net.0.subnets().into_iter().filter_map(|subnet| net.0.primary_router(subnet));
    assert_eq!(BTreeSet::from_iter(primaries), BTreeSet::from([NodeId(70), NodeId(81)]));
}

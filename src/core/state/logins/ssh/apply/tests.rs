use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{
    Command, DecideSshCheck, RefusalCode, StartSshCheck, StartWebClientCheck,
};
use hydrascale_types::{NodeId, Timestamp};

use super::MAX_SSH_CHECKS;
use crate::SshLogin;
use crate::logins::ssh::limit::{CHECKS_PER_OWNER_MAX, CHECKS_PER_PAIR_MAX};
use crate::tables::query::SSH_APPROVAL_LIFE;
use crate::testing::{Tailnet, op, refusal, registration};

/// Creates a tailnet with this number of nodes.
fn tailnet(nodes: u8) -> (Tailnet, Vec<NodeId>) {
    let mut net = Tailnet::new();
    let ids = (1..=nodes).map(|device| net.add_node(device)).collect();
    (net, ids)
}

/// Returns the time at which a login as the user of [`Tailnet::start_ssh_check`] was approved.
fn approved_at(net: &Tailnet, src: NodeId, dst: NodeId) -> Option<Timestamp> {
    approved_as(net, src, dst, "deploy")
}

fn approved_as(net: &Tailnet, src: NodeId, dst: NodeId, local_user: &str) -> Option<Timestamp> {
    net.state.ssh_approved_at(&SshLogin { src, dst, local_user: local_user.to_owned() })
}

fn start(number: u64, src: NodeId, dst: NodeId, local_user: &str) -> StartSshCheck {
    StartSshCheck {
        auth_id: format!("hskey-authreq-{number:024x}"),
        src_node_id: src.0,
        dst_node_id: dst.0,
        local_user: local_user.to_owned(),
    }
}

fn decide(auth_id: &str, approved: bool) -> DecideSshCheck {
    DecideSshCheck { auth_id: auth_id.to_owned(), approved }
}

#[test]
fn an_approval_is_remembered_and_told_to_the_waiter() {
    let (mut net, nodes) = tailnet(2);
    let auth_id = net.start_ssh_check(nodes[0], nodes[1]);
    assert_eq!(net.state.ssh_check(&auth_id).unwrap().approved, None);
    assert_eq!(approved_at(&net, nodes[0], nodes[1]), None);
    net.pass(5_000);
    let applied = net.decide_ssh_check(&auth_id, true);
    assert!(applied.change.ssh_checks.contains(&auth_id));
    let check = net.state.ssh_check(&auth_id).unwrap();
    assert_eq!(check.approved, Some(true));
    assert_eq!(approved_at(&net, nodes[0], nodes[1]), Some(net.now));
    assert_eq!(approved_at(&net, nodes[1], nodes[0]), None);
}

#[test]
fn a_rejected_login_leaves_no_approval() {
    let (mut net, nodes) = tailnet(2);
    let auth_id = net.start_ssh_check(nodes[0], nodes[1]);
    net.decide_ssh_check(&auth_id, false);
    let check = net.state.ssh_check(&auth_id).unwrap();
    assert_eq!(check.approved, Some(false));
    assert_eq!(approved_at(&net, nodes[0], nodes[1]), None);
}

#[test]
fn a_login_is_decided_once_and_the_same_decision_may_come_twice() {
    let (mut net, nodes) = tailnet(2);
    for (approved, code) in [(true, RefusalCode::Precondition), (false, RefusalCode::LoginRejected)]
    {
        let auth_id = net.start_ssh_check(nodes[0], nodes[1]);
        net.decide_ssh_check(&auth_id, approved);
        net.pass(1_000);
        assert!(net.decide_ssh_check(&auth_id, approved).change.is_empty());
        let other = net.apply(decide(&auth_id, !approved));
        assert_eq!(refusal(&other).0, code);
    }
}

#[test]
fn an_undecided_login_runs_out_and_says_so_to_who_decides_late() {
    let (mut net, nodes) = tailnet(2);
    let auth_id = net.start_ssh_check(nodes[0], nodes[1]);
    let applied = net.tick_after(900_000);
    assert!(applied.change.ssh_checks.contains(&auth_id));
    let late = net.apply(decide(&auth_id, true));
    assert_eq!(refusal(&late).0, RefusalCode::LoginNotFound);
    assert_eq!(net.state.next_deadline(), None);
}

#[test]
fn an_approval_ends_with_the_policy_that_it_was_given_under() {
    let (mut net, nodes) = tailnet(2);
    let auth_id = net.start_ssh_check(nodes[0], nodes[1]);
    net.decide_ssh_check(&auth_id, true);
    net.ok(op::set_policy("{}"));
    assert_eq!(approved_at(&net, nodes[0], nodes[1]), None);
    let again = net.start_ssh_check(nodes[0], nodes[1]);
    net.decide_ssh_check(&again, true);
    assert!(approved_at(&net, nodes[0], nodes[1]).is_some());
}

#[test]
fn an_approval_is_forgotten_after_the_longest_period() {
    let (mut net, nodes) = tailnet(2);
    let auth_id = net.start_ssh_check(nodes[0], nodes[1]);
    net.decide_ssh_check(&auth_id, true);
    let life = i64::try_from(SSH_APPROVAL_LIFE.as_millis()).unwrap();
    net.tick_after(life - 1);
    assert!(approved_at(&net, nodes[0], nodes[1]).is_some());
    net.tick_after(1);
    assert_eq!(approved_at(&net, nodes[0], nodes[1]), None);
    assert_eq!(net.state.next_deadline(), None);
}

#[test]
fn a_node_with_a_new_owner_or_key_is_checked_again() {
    let (mut net, nodes) = tailnet(3);
    let approve = |net: &mut Tailnet, src| {
        let auth_id = net.start_ssh_check(src, nodes[2]);
        net.decide_ssh_check(&auth_id, true);
        assert!(approved_at(net, src, nodes[2]).is_some());
    };
    approve(&mut net, nodes[0]);
    net.ok(op::set_tags(nodes[0].0, &["tag:web"]));
    assert_eq!(approved_at(&net, nodes[0], nodes[2]), None);
    approve(&mut net, nodes[1]);
    let owner = net.state.node(nodes[1]).unwrap().user_id.unwrap();
    let key = net.auth_key(owner);
    net.ok(registration(2, 77, &key));
    assert_eq!(approved_at(&net, nodes[1], nodes[2]), None);
    approve(&mut net, nodes[1]);
    net.ok(op::delete_node(nodes[1].0));
    assert_eq!(approved_at(&net, nodes[1], nodes[2]), None);
}

#[test]
fn an_approval_as_guest_opens_nothing_as_root() {
    let (mut net, nodes) = tailnet(2);
    let op = start(1, nodes[0], nodes[1], "guest");
    net.ok(op.clone());
    net.decide_ssh_check(&op.auth_id, true);
    assert!(approved_as(&net, nodes[0], nodes[1], "guest").is_some());
    assert_eq!(approved_as(&net, nodes[0], nodes[1], "root"), None);
}

#[test]
fn a_login_that_waits_while_its_node_changes_hands_cannot_be_approved() {
    let (mut net, nodes) = tailnet(3);
    let late = |net: &mut Tailnet, auth_id: &str| {
        let applied = net.apply(decide(auth_id, true));
        assert_eq!(refusal(&applied).0, RefusalCode::LoginNotFound);
        assert!(net.state.ssh_approvals.is_empty());
    };
    let owner = net.state.node(nodes[0]).unwrap().user_id.unwrap();
    let key = net.auth_key(owner);
    let waiting = net.start_ssh_check(nodes[0], nodes[1]);
    let applied = net.ok(registration(1, 77, &key));
    assert!(applied.change.ssh_checks.contains(&waiting));
    late(&mut net, &waiting);
    for gone in [nodes[0], nodes[1]] {
        let waiting = net.start_ssh_check(nodes[0], nodes[1]);
        let unconcerned = net.start_ssh_check(nodes[2], nodes[2]);
        net.ok(op::set_tags(gone.0, &[&format!("tag:x{gone}")]));
        late(&mut net, &waiting);
        assert!(net.state.ssh_check(&unconcerned).is_some());
    }
    for gone in [nodes[0], nodes[1]] {
        let (src, dst) = (nodes[2], gone);
        let waiting = net.start_ssh_check(src, dst);
        net.ok(op::delete_node(gone.0));
        late(&mut net, &waiting);
    }
}

#[test]
fn approvals_at_a_node_end_when_it_goes_to_another_owner() {
    let (mut net, nodes) = tailnet(2);
    let auth_id = net.start_ssh_check(nodes[0], nodes[1]);
    net.decide_ssh_check(&auth_id, true);
    net.ok(op::set_tags(nodes[1].0, &["tag:web"]));
    assert_eq!(approved_at(&net, nodes[0], nodes[1]), None);
}

#[test]
fn an_approval_wakes_all_pending_checks_of_the_same_login() {
    let (mut net, nodes) = tailnet(2);
    let first = net.start_ssh_check(nodes[0], nodes[1]);
    let second = net.start_ssh_check(nodes[0], nodes[1]);
    let as_root = start(1, nodes[0], nodes[1], "root");
    net.ok(as_root.clone());
    let told = net.decide_ssh_check(&first, true).change.ssh_checks;
    assert!(told.contains(&first) && told.contains(&second));
    assert!(!told.contains(&as_root.auth_id));
}

#[test]
fn what_cannot_be_is_refused() {
    let (mut net, nodes) = tailnet(2);
    let gone = NodeId(99);
    let long = "u".repeat(257);
    let login = net.start_login(3, 3);
    let check = net.start_ssh_check(nodes[0], nodes[1]);
    let of = |auth_id: &str| StartSshCheck {
        auth_id: auth_id.to_owned(),
        ..start(1, nodes[0], nodes[1], "root")
    };
    for (op, code) in [
        (start(1, gone, nodes[1], "root"), RefusalCode::NotFound),
        (start(1, nodes[0], gone, "root"), RefusalCode::NotFound),
        (start(1, nodes[0], nodes[1], ""), RefusalCode::Invalid),
        (start(1, nodes[0], nodes[1], "a\nb"), RefusalCode::Invalid),
        (start(1, nodes[0], nodes[1], &long), RefusalCode::Invalid),
        (of("hskey-authreq-1"), RefusalCode::Invalid),
        (of(&login), RefusalCode::AlreadyExists),
        (of(&check), RefusalCode::AlreadyExists),
    ] {
        let applied = net.apply(op.clone());
        assert_eq!(refusal(&applied).0, code, "{op:?}");
    }
}

#[test]
fn at_the_limit_a_new_login_is_refused_and_pending_ones_stay() {
    let (mut net, nodes) = tailnet(3);
    let other = net.start_ssh_check(nodes[1], nodes[2]);
    let ids: Vec<String> =
        (0..CHECKS_PER_PAIR_MAX).map(|_| net.start_ssh_check(nodes[0], nodes[2])).collect();
    let newcomer = start(1, nodes[0], nodes[2], "deploy");
    let refused = net.apply(newcomer.clone());
    assert_eq!(refusal(&refused).0, RefusalCode::Precondition);
    assert!(refused.change.is_empty());
    for auth_id in ids.iter().chain([&other]) {
        assert!(net.state.ssh_check(auth_id).is_some());
    }
    // Decided logins do not count towards the limit.
    net.decide_ssh_check(&ids[3], false);
    net.ok(newcomer);
}

#[test]
fn nodes_of_one_owner_that_invent_logins_share_one_bound() {
    let sources = u8::try_from(CHECKS_PER_OWNER_MAX / CHECKS_PER_PAIR_MAX + 2).unwrap();
    let (mut net, nodes) = tailnet(sources);
    let owner = net.state.node(nodes[0]).unwrap().user_id.unwrap();
    let key = net.auth_key(owner);
    let own = [nodes[0], net.register(100, &key), net.register(101, &key)];
    let victims = &nodes[1..];
    let innocent = net.start_ssh_check(victims[0], victims[1]);
    let invented = (0..CHECKS_PER_OWNER_MAX * 2).filter(|number| {
        let (src, dst) = (victims[number % victims.len()], own[number % own.len()]);
        let op = start(*number as u64 + 1000, src, dst, "deploy");
        let auth_id = op.auth_id.clone();
        net.apply(op);
        net.state.ssh_check(&auth_id).is_some()
    });
    assert_eq!(invented.count(), CHECKS_PER_OWNER_MAX);
    assert!(net.state.ssh_check(&innocent).is_some());
    net.start_ssh_check(victims[0], victims[1]);
}

#[test]
fn decided_logins_make_room_for_those_that_wait() {
    let (mut net, nodes) = tailnet(2);
    let waiting = net.start_ssh_check(nodes[0], nodes[1]);
    let command = |op| Command { op: Some(op) };
    let decided: Vec<StartSshCheck> = (1..MAX_SSH_CHECKS as u64)
        .map(|number| start(10_000 + number, nodes[0], nodes[1], "deploy"))
        .collect();
    let commands = decided.iter().flat_map(|op| {
        let decision = decide(&op.auth_id, false);
        [command(Op::StartSshCheck(op.clone())), command(Op::DecideSshCheck(decision))]
    });
    net.apply_all(commands.collect());
    net.ok(start(5_000, nodes[0], nodes[1], "deploy"));
    assert!(net.state.ssh_check(&waiting).is_some());
    assert!(net.state.ssh_check(&decided[0].auth_id).is_none());
    assert!(net.state.ssh_check(&decided[1].auth_id).is_some());
    assert_eq!(net.state.ssh_checks().count(), MAX_SSH_CHECKS);
}

#[test]
fn invented_web_client_sign_ins_do_not_block_the_ssh_logins_of_a_user() {
    let (mut net, nodes) = tailnet(6);
    let hostile = nodes[1..].iter().cycle().take(2 * CHECKS_PER_OWNER_MAX);
    for (number, dst) in hostile.enumerate() {
        net.apply(StartWebClientCheck {
            auth_id: format!("hskey-authreq-f{number:023x}"),
            src_node_id: nodes[0].0,
            dst_node_id: dst.0,
        });
    }
    assert_eq!(net.state.ssh_checks().count(), CHECKS_PER_OWNER_MAX / 2);
    net.start_ssh_check(nodes[0], nodes[1]);
}

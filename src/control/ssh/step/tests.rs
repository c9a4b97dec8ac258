use std::sync::Arc;
use std::time::Duration;

use hydrascale_proto::state::v1::{DecideSshCheck, StartSshCheck};
use hydrascale_state::secret::AuthId;
use hydrascale_state::testing::{Tailnet, op};
use hydrascale_types::NodeId;

use super::*;

/// Machine key of the destination.
const DST_MACHINE: MachineKey = MachineKey::from_bytes([2; 32]);

/// Alice's nodes 1 and 2, and a policy that checks her once an hour as `deploy`, for each login as
/// `root`, and never as `guest`.
struct Checks {
    net: Tailnet,
    src: NodeId,
    dst: NodeId,
}

impl Checks {
    fn new() -> Self {
        let net = Tailnet::builder().user("alice").nodes(2).build();
        let (src, dst) = (NodeId(1), NodeId(2));
        let mut checks = Self { net, src, dst };
        checks.set_policy(
            r#"{"ssh": [
                {"action": "check", "src": ["alice@"], "dst": ["autogroup:self"],
                 "users": ["deploy"], "checkPeriod": "1h"},
                {"action": "check", "src": ["alice@"], "dst": ["autogroup:self"],
                 "users": ["root"], "checkPeriod": "always"},
                {"action": "accept", "src": ["alice@"], "dst": ["autogroup:self"],
                 "users": ["guest"]},
            ]}"#,
        );
        checks
    }

    fn set_policy(&mut self, text: &str) {
        self.net.ok(op::set_policy(text));
    }

    /// Starts a check of alice as this user.
    fn begin(&mut self, number: u8, local_user: &str) -> AuthId {
        let auth_id = AuthId::from_random([number; 12]);
        let op = StartSshCheck {
            auth_id: auth_id.to_string(),
            src_node_id: self.src.0,
            dst_node_id: self.dst.0,
            local_user: local_user.to_owned(),
        };
        self.net.ok(op);
        auth_id
    }

    fn conclude(&mut self, auth_id: &AuthId, approved: bool) {
        let auth_id = auth_id.to_string();
        let op = DecideSshCheck { auth_id, approved };
        self.net.ok(op);
    }

    fn request(&self, local_user: &str, auth_id: Option<&AuthId>) -> LoginRequest {
        LoginRequest {
            src: self.src,
            dst: self.dst,
            local_user: local_user.to_owned(),
            auth_id: auth_id.cloned(),
        }
    }

    fn decide(&self, request: &LoginRequest, has_waited: bool) -> Step {
        self.decide_by(true, request, has_waited)
    }

    fn decide_by(&self, is_fresh: bool, request: &LoginRequest, has_waited: bool) -> Step {
        let state = Arc::new(self.net.state.clone());
        let input = Arc::new(NetmapInput::of(self.net.index, state));
        let local = LocalState { input, is_fresh };
        decide(&local, DST_MACHINE, request, has_waited, self.net.now)
    }

    /// Returns the next step for a login as this user, with a check if one is given.
    fn step(&self, local_user: &str, auth_id: Option<&AuthId>) -> Step {
        self.decide(&self.request(local_user, auth_id), false)
    }
}

fn is_accepted(step: &Step) -> bool {
    matches!(step, Step::Answer(action) if action.accept && !action.reject)
}

fn is_rejected(step: &Step) -> bool {
    matches!(step, Step::Answer(action) if action.reject && !action.message.is_empty())
}

#[test]
fn an_unchecked_login_starts_a_check_and_is_accepted_once_approved() {
    let mut checks = Checks::new();
    assert_eq!(checks.step("deploy", None), Step::Begin);
    let auth_id = checks.begin(1, "deploy");
    assert_eq!(checks.step("deploy", Some(&auth_id)), Step::Wait);
    checks.conclude(&auth_id, true);
    let step = checks.step("deploy", Some(&auth_id));
    assert!(is_accepted(&step), "{step:?}");
    assert!(matches!(step, Step::Answer(action) if action.allow_agent_forwarding));
}

#[test]
fn an_approval_lets_in_later_logins_until_the_period_is_over() {
    let mut checks = Checks::new();
    let auth_id = checks.begin(1, "deploy");
    checks.conclude(&auth_id, true);
    let hour = Duration::from_secs(3600);
    checks.net.now = checks.net.now.saturating_add(hour - Duration::from_millis(1));
    assert!(is_accepted(&checks.step("deploy", None)));
    checks.net.now = checks.net.now.saturating_add(Duration::from_millis(1));
    assert_eq!(checks.step("deploy", None), Step::Begin);
}

#[test]
fn always_means_that_no_approval_lasts_whatever_the_clock_says() {
    let mut checks = Checks::new();
    let auth_id = checks.begin(1, "root");
    checks.conclude(&auth_id, true);
    assert!(is_accepted(&checks.step("root", Some(&auth_id))));
    assert_eq!(checks.step("root", None), Step::Begin);
    let behind = checks.net.now.saturating_sub(Duration::from_secs(5));
    checks.net.now = behind;
    assert_eq!(checks.step("root", None), Step::Begin);
}

#[test]
fn a_rejected_login_is_told_and_not_asked_again() {
    let mut checks = Checks::new();
    let auth_id = checks.begin(1, "deploy");
    checks.conclude(&auth_id, false);
    assert!(is_rejected(&checks.step("deploy", Some(&auth_id))));
    assert_eq!(checks.step("deploy", None), Step::Begin);
}

#[test]
fn a_check_that_is_gone_is_begun_anew_unless_it_ran_out_under_the_waiter() {
    let checks = Checks::new();
    let unknown = AuthId::from_random([9; 12]);
    let request = checks.request("deploy", Some(&unknown));
    assert_eq!(checks.decide(&request, false), Step::Begin);
    assert!(is_rejected(&checks.decide(&request, true)));
}

#[test]
fn a_policy_that_changes_under_the_waiter_decides() {
    let mut checks = Checks::new();
    let auth_id = checks.begin(1, "deploy");
    checks.conclude(&auth_id, true);
    checks.set_policy(r#"{"ssh": []}"#);
    assert!(is_rejected(&checks.step("deploy", Some(&auth_id))));
    let open = r#"{"ssh": [{"action": "accept", "src": ["alice@"], "dst": ["autogroup:self"],
        "users": ["deploy"]}]}"#;
    checks.set_policy(open);
    assert!(is_accepted(&checks.step("deploy", None)));
}

#[test]
fn what_the_policy_says_without_a_check_needs_none() {
    let checks = Checks::new();
    assert!(is_accepted(&checks.step("guest", None)));
    // The name of the account can differ from the requested name.
    assert_eq!(checks.step("Deploy", None), Step::Begin);
}

#[test]
fn an_approval_just_before_the_check_is_forgotten_lets_its_waiter_in() {
    let mut checks = Checks::new();
    let auth_id = checks.begin(1, "deploy");
    checks.conclude(&auth_id, true);
    let forgotten = AuthId::from_random([9; 12]);
    let request = checks.request("deploy", Some(&forgotten));
    assert!(is_accepted(&checks.decide(&request, true)));
}

#[test]
fn an_approval_in_one_window_lets_in_the_other_as_the_same_user_only() {
    let mut checks = Checks::new();
    let (first, second) = (checks.begin(1, "deploy"), checks.begin(2, "deploy"));
    let as_root = checks.begin(3, "root");
    assert_eq!(checks.step("deploy", Some(&second)), Step::Wait);
    checks.conclude(&first, true);
    assert!(is_accepted(&checks.step("deploy", Some(&second))));
    assert_eq!(checks.step("root", Some(&as_root)), Step::Wait);
}

#[test]
fn a_check_of_another_login_cannot_be_used() {
    let mut checks = Checks::new();
    let third = checks.net.join(3, 103, "alice").unwrap();
    let auth_id = checks.begin(1, "deploy");
    checks.conclude(&auth_id, true);
    let other = LoginRequest { src: third, ..checks.request("deploy", Some(&auth_id)) };
    for request in [other, checks.request("root", Some(&auth_id))] {
        let step = checks.decide(&request, false);
        assert!(is_rejected(&step), "{request:?}: {step:?}");
    }
}

#[test]
fn only_the_destination_asks_and_only_about_nodes_that_are_there() {
    let checks = Checks::new();
    let gone = NodeId(99);
    let request = checks.request("deploy", None);
    let turned = LoginRequest { src: checks.dst, dst: checks.src, ..request.clone() };
    let from_nowhere = LoginRequest { src: gone, ..request.clone() };
    let to_nowhere = LoginRequest { dst: gone, ..request };
    for request in [&turned, &to_nowhere] {
        assert_eq!(checks.decide(request, false), Step::Refuse);
    }
    assert!(is_rejected(&checks.decide(&from_nowhere, false)));
    for request in [&from_nowhere, &to_nowhere] {
        assert_eq!(checks.decide_by(false, request, false), Step::NeedsNewerState);
    }
}

#[test]
fn an_expired_node_gets_no_decision_of_the_policy() {
    for (node, message) in [(1, NO_SOURCE), (2, EXPIRED)] {
        let mut checks = Checks::new();
        checks.net.expire(NodeId(node), Some(0));
        assert_eq!(checks.step("guest", None), reject(message));
    }
}

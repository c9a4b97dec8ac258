//! Scenario of the recorded log of sign-ins and token refreshes.

use hydrascale_proto::state::v1::finish_sign_in::Decision;
use hydrascale_proto::state::v1::refresh_user::Answer;
use hydrascale_proto::state::v1::{self, RefreshDenial};
use hydrascale_types::UserId;

use crate::testing::{Tailnet, done_id, refusal};

fn profile() -> v1::SyncUser {
    v1::SyncUser { provider_id: "https://id.example/ann".into(), ..Default::default() }
}

fn start(id: &'static str) -> v1::StartSignIn {
    v1::StartSignIn {
        id: id.into(),
        provider_id: profile().provider_id,
        details: "details".into(),
        refresh_token: id.into(),
    }
}

fn finish(id: &str, decision: Option<Decision>) -> v1::FinishSignIn {
    v1::FinishSignIn { id: id.into(), user: Some(profile()), decision }
}

fn refresh(net: &Tailnet, user: UserId, answer: Answer) -> v1::RefreshUser {
    v1::RefreshUser { read: net.state.refresh_token(user).cloned(), answer: Some(answer) }
}

/// Confirms sign-ins once each, and applies only those refreshes that no login has overtaken.
pub(super) fn scenario() -> Tailnet {
    let mut net = Tailnet::new();
    net.ok(start("a"));
    let unknown = Decision::ApproveLogin(net.approve("unknown", UserId(0)));
    refusal(&net.apply(finish("a", Some(unknown))));
    let user = UserId(done_id(&net.ok(finish("a", None))));
    refusal(&net.apply(finish("a", None)));
    refusal(&net.apply(start("a")));

    let [rotated, revoked, changed, denied] = [
        Answer::RotatedToken("next".into()),
        Answer::Denial(RefreshDenial::Token.into()),
        Answer::Profile(profile()),
        Answer::Denial(RefreshDenial::Account.into()),
    ]
    .map(|answer| refresh(&net, user, answer));
    net.ok(start("b"));
    refusal(&net.apply(rotated));
    refusal(&net.apply(revoked));
    net.ok(changed.clone());
    let auth_id = net.start_login(1, 1);
    let approval = Decision::ApproveLogin(net.approve(&auth_id, UserId(0)));
    net.ok(finish("b", Some(approval)));
    assert_eq!(net.state.nodes_by_user(user).count(), 1);
    refusal(&net.apply(changed));
    refusal(&net.apply(denied));

    net.ok(start("c"));
    net.ok(refresh(&net, user, Answer::RotatedToken("next".into())));
    net.ok(refresh(&net, user, Answer::Denial(RefreshDenial::Token.into())));
    refusal(&net.apply(finish("c", None)));
    net.tick_after(15 * 60_000);
    assert!(net.state.sign_ins.is_empty());
    net
}

#[test]
fn sign_ins_work_once_and_outdated_refreshes_are_refused() {
    assert!(scenario().state.users().any(|user| user.is_suspended()));
}

#[test]
fn setting_the_time_back_revives_no_node_key_that_a_refused_token_expired() {
    let mut net = scenario();
    let time_ms = net.now.unix_ms() - 3_600_000;
    net.ok(v1::ResetTime { time_ms });
    assert!(net.state.nodes().all(|node| node.is_expired(net.now)));
}

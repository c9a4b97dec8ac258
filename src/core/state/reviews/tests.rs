//! Who may decide, and what stays as it was decided.

use hydrascale_proto::state::v1::caller::Credential;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{self, outcome};

use super::*;
use crate::testing::{Tailnet, op};

const ANN: u64 = 1;
const BOB: u64 = 2;
const CY: u64 = 3;
const DUE_MS: i64 = 1000;

/// Returns review 1, whose reviewers are ann and bob. Items 1 to 3 are about ann, bob and cy.
fn start() -> Tailnet {
    Tailnet::builder().user("ann").user("bob").user("cy").with(review(&[ANN, BOB, CY])).build()
}

fn review(users: &[u64]) -> v1::StartReview {
    let item = |id: &u64| v1::ReviewItem { user_id: *id, ..Default::default() };
    v1::StartReview {
        subjects: vec!["group:prod".to_owned()],
        reviewer_ids: vec![ANN, BOB],
        duration_ms: DUE_MS.unsigned_abs(),
        grants: vec![v1::ReviewGrant::default()],
        items: users.iter().map(item).collect(),
        ..Default::default()
    }
}

fn decide(user: u64, numbers: &[u64], decision: ReviewDecision) -> Op {
    let (numbers, decision) = (numbers.to_vec(), decision.into());
    as_user(user, v1::DecideReview { id: 1, numbers, decision, ..Default::default() })
}

fn keep(user: u64, numbers: &[u64]) -> Op {
    decide(user, numbers, ReviewDecision::Keep)
}

fn as_user(user: u64, op: impl Into<Op>) -> Op {
    op::with_caller(Credential::UserId(user), op)
}

fn observe(gone: &[u64], returned: &[u64]) -> v1::ObserveReview {
    v1::ObserveReview { id: 1, gone: gone.to_vec(), returned: returned.to_vec() }
}

fn reviewers(ids: &[u64]) -> v1::UpdateReview {
    v1::UpdateReview { id: 1, reviewer_ids: ids.to_vec(), repeats: None }
}

/// Returns the name of the reason for which a command is refused.
#[track_caller]
fn refused(net: &mut Tailnet, op: impl Into<Op>) -> String {
    match net.apply(op).outcome.result {
        Some(outcome::Result::Refusal(refusal)) => refusal.reason,
        other => panic!("not refused: {other:?}"),
    }
}

/// Returns the finished review, in which cy's access awaits its removal.
fn finished() -> Tailnet {
    let mut net = start();
    net.ok(keep(ANN, &[2]));
    net.ok(keep(BOB, &[1]));
    assert_eq!(refused(&mut net, v1::FinishReview { id: 1 }), "review_undecided");
    net.ok(decide(BOB, &[3], ReviewDecision::Remove));
    net.ok(as_user(ANN, v1::FinishReview { id: 1 }));
    net
}

#[test]
fn nobody_reviews_their_own_access_even_among_other_items() {
    assert_eq!(refused(&mut start(), keep(ANN, &[1, 2])), "review_of_own_access");
}

#[test]
fn a_second_account_does_not_review_the_first_even_with_a_new_address() {
    let account = |issuer: &str, email: &str| v1::SyncUser {
        provider_id: format!("https://{issuer}/dan"),
        email: email.to_owned(),
        ..Default::default()
    };
    let mut net = Tailnet::builder().user("ann").user("bob").build();
    net.ok(account("one", "dan@example.com"));
    net.ok(account("other", "Dan@example.com"));
    net.ok(v1::StartReview { reviewer_ids: vec![4], ..review(&[3, ANN]) });
    assert_eq!(refused(&mut net, keep(4, &[1])), "review_of_own_access");
    net.ok(account("other", "dan@example.org"));
    assert_eq!(refused(&mut net, keep(4, &[1])), "review_of_own_access");
    net.ok(keep(4, &[2]));
}

#[test]
fn only_a_reviewer_decides_and_only_in_their_own_sign_in() {
    let mut net = start();
    assert_eq!(refused(&mut net, keep(CY, &[1])), "review_not_found");
    assert_eq!(refused(&mut net, as_user(CY, v1::FinishReview { id: 1 })), "review_not_found");
    net.ok(op::set_role(CY, v1::UserRole::Owner));
    assert_eq!(refused(&mut net, keep(CY, &[1])), "caller_not_reviewer");
    net.ok(reviewers(&[CY]));
    net.ok(op::api_key(1, Some(CY), &[]));
    let decide = || v1::DecideReview { id: 1, numbers: vec![1], ..Default::default() };
    assert_eq!(refused(&mut net, op::with_key(1, decide())), "caller_not_reviewer");
    assert_eq!(refused(&mut net, decide()), "caller_not_reviewer");
}

#[test]
fn a_reviewer_who_has_left_can_do_nothing_and_another_can_change_their_decisions() {
    for leave in [op::suspend(ANN, true), v1::DestroyUser { user_id: ANN }.into()] {
        let mut net = start();
        net.ok(keep(ANN, &[2, 3]));
        net.ok(keep(BOB, &[1]));
        let overrule = || decide(BOB, &[3], ReviewDecision::Remove);
        assert_eq!(refused(&mut net, overrule()), "review_item_decided");
        net.ok(leave);
        refused(&mut net, keep(ANN, &[3]));
        refused(&mut net, as_user(ANN, v1::FinishReview { id: 1 }));
        assert_eq!(refused(&mut net, reviewers(&[ANN])), "reviewer_inactive");
        net.ok(overrule());
    }
}

#[test]
fn a_finished_review_changes_only_when_a_removal_is_done() {
    let mut net = finished();
    let changes = [
        keep(BOB, &[3]),
        reviewers(&[CY]).into(),
        v1::FinishReview { id: 1 }.into(),
        v1::CancelReview { id: 1 }.into(),
    ];
    for change in changes {
        assert_eq!(refused(&mut net, change), "review_finished");
    }
    net.ok(observe(&[1, 2, 3], &[]));
    net.ok(observe(&[], &[3]));
    assert!(net.state.reviews.items(1).any(awaits_removal), "an undo reopens the removal");
    net.ok(observe(&[3], &[]));
    net.pass(8 * 24 * 3_600_000);
    net.ok(observe(&[], &[3]));
    let gone = net.state.reviews.items(1).map(|item| item.gone_at_ms.is_some());
    assert_eq!(Vec::from_iter(gone), [false, false, true]);
}

#[test]
fn retention_keeps_a_review_until_its_removals_are_done_and_its_id_is_not_reused() {
    let mut net = finished();
    let trim = v1::TrimAccessHistory { before_ms: i64::MAX };
    net.ok(trim);
    net.ok(observe(&[3], &[]));
    net.ok(trim);
    assert_eq!(net.state.reviews, Reviews::default());
    net.ok(review(&[]));
    assert!(net.state.reviews.get(2).is_some());
}

#[test]
fn an_overdue_review_is_announced_once() {
    let mut net = start();
    let webhook = net.add_webhook("accessReviewOverdue");
    for (ms, events) in [(DUE_MS - 1, ""), (1, "accessReviewOverdue"), (1, "")] {
        net.pass(ms);
        net.ok(observe(&[], &[]));
        assert_eq!(net.take_events(webhook), events);
    }
    assert_eq!(net.state.reviews.overdue(net.now).count(), 1);
}

#[test]
fn a_repeating_review_has_one_successor_with_its_reviewers() {
    let mut net = finished();
    net.ok(v1::UpdateReview { repeats: Some(true), ..reviewers(&[]) });
    net.suspend(ANN, true);
    let next = || v1::StartReview { previous_id: 1, reviewer_ids: Vec::new(), ..review(&[]) };
    net.ok(next());
    assert_eq!(net.state.reviews.get(2).unwrap().reviewers.len(), 2);
    assert_eq!(refused(&mut net, next()), "review_not_repeating");
}

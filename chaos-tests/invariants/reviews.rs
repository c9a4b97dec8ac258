//! Nobody reviews their own access, and the decisions of a finished review stay.

use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{ReviewItemRow, ReviewRow};
use hydrascale_state::State;
use hydrascale_types::UserId;

use crate::Invariant::Reviews;
use crate::Violation;
use crate::operation::Operation;
use crate::violation::require;

/// Checks an accepted operation.
pub(crate) fn check(operation: &Operation<'_>, found: &mut Vec<Violation>) {
    let (before, after) = (&operation.before, &operation.after);
    for review @ ReviewRow { id, finished_at_ms, .. } in before.reviews().iter() {
        let is_expired =
            |at_ms| matches!(operation.op, Op::TrimAccessHistory(op) if at_ms < op.before_ms);
        let is_kept = |at_ms| {
            record(after, *id)
                .map_or_else(|| is_expired(at_ms), |new| Some(new) == record(before, *id))
        };
        require!(
            found,
            Reviews,
            finished_at_ms.is_none_or(is_kept),
            "finished review {id} changed"
        );

        let items = before.reviews().items(*id).zip(after.reviews().items(*id));
        for (_, new) in items.filter(|(old, new)| decision(old) != decision(new)) {
            let subject = new.item.and_then(|item| before.user(UserId(item.user_id)));
            let is_allowed =
                operation.caller.and_then(|id| before.user(id)).is_some_and(|caller| {
                    review.reviewers.iter().any(|reviewer| reviewer.user_id == caller.id.0)
                        && !before.has_left(caller.id)
                        && subject.is_none_or(|subject| !subject.is_same_person(caller))
                        && new.decided_by.as_ref().is_none_or(|by| by.user_id == caller.id.0)
                });
            require!(found, Reviews, is_allowed, "{:?} has decided {new:?}", operation.caller);
        }
    }
}

/// Returns the part of a review that is final once it is finished.
fn record(state: &State, id: u64) -> Option<(ReviewRow, Vec<ReviewItemRow>)> {
    let review = ReviewRow { repeats: false, ..state.reviews().get(id)?.clone() };
    Some((review, state.reviews().items(id).map(decision).collect()))
}

fn decision(item: &ReviewItemRow) -> ReviewItemRow {
    ReviewItemRow { gone_at_ms: None, ..item.clone() }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::{self, ReviewDecision, caller::Credential};
    use hydrascale_state::testing::op;

    use super::*;
    use crate::testing::{Monitored, edited};

    #[test]
    fn a_decision_about_the_decider_and_a_change_after_the_end_are_reported() {
        let start = v1::StartReview {
            subjects: vec!["role:admin".to_owned()],
            reviewer_ids: vec![1, 2],
            duration_ms: 1,
            grants: vec![v1::ReviewGrant::default()],
            items: vec![v1::ReviewItem { user_id: 1, ..Default::default() }],
            ..Default::default()
        };
        let decide = |user, numbers| {
            let decision = ReviewDecision::Keep.into();
            let op = v1::DecideReview { id: 1, numbers, decision, ..Default::default() };
            op::with_caller(Credential::UserId(user), op)
        };
        let remove = |state: &mut State, _: &mut _| {
            let edit = |row: &mut ReviewItemRow| row.set_decision(ReviewDecision::Remove);
            *state = edited(state, "review_items", edit);
        };
        let net = Monitored::new().with(op::create_user("bob")).with(start.into());
        assert_eq!(net.clone().forge(decide(2, vec![]), remove), []);
        assert_eq!(net.clone().forge(decide(1, vec![]), remove), [Reviews]);

        let mut net = net.with(decide(2, vec![1])).with(v1::FinishReview { id: 1 }.into());
        let rename = |row: &mut ReviewRow| row.name.push('x');
        let found = net.forge(op::tick(), |state, _| *state = edited(state, "reviews", rename));
        assert_eq!(found, [Reviews]);
    }
}

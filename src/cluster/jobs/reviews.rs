//! Jobs that follow the access in reviews, and start the next one of a repeating review.

use hydrascale_policy::explain::{ReportError, Reviewed};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{Caller, ReviewRow, StartReview};
use hydrascale_state::{REVIEW_INTERVAL, is_followed};
use hydrascale_types::Timestamp;

use super::JobInput;
use crate::AuditEvent;

/// Closes the items whose access has ended, and announces overdue reviews.
pub(super) fn observe(input: &JobInput<'_>) -> Vec<Op> {
    let reviews = input.state.reviews();
    let is_watched = |review: &&ReviewRow| {
        review.finished_at_ms.is_none()
            || reviews.items(review.id).any(|item| is_followed(review, item, input.now))
    };
    let unannounced = Vec::from_iter(
        reviews.overdue(input.now).filter(|row| !row.is_announced_overdue).map(|row| row.id),
    );
    let mut reviewed = None;
    let found = reviews.iter().filter(is_watched).map(|review| {
        reviewed.get_or_insert_with(|| Reviewed::of(input.state, input.now)).observe(review)
    });
    let due = found.filter(|op| {
        !op.gone.is_empty() || !op.returned.is_empty() || unannounced.contains(&op.id)
    });
    due.map(Op::from).collect()
}

/// Starts the reviews that are due. A subject that no longer exists is left out.
pub(super) fn repeat(input: &JobInput<'_>) -> Vec<Op> {
    let JobInput { state, now, leader, .. } = *input;
    let is_due = |review: &&ReviewRow| {
        review.repeats
            && now.saturating_since(Timestamp::from_unix_ms(review.started_at_ms))
                >= REVIEW_INTERVAL
    };
    let successors = state.reviews().iter().filter(is_due).filter_map(|previous| {
        let reviewed = Reviewed::of(state, now);
        let exists = |subject: &&String| {
            !matches!(reviewed.plan(std::slice::from_ref(*subject)), Err(ReportError::Query(_)))
        };
        let subjects = Vec::from_iter(previous.subjects.iter().filter(exists).cloned());
        let (grants, items) = reviewed.plan(&subjects).ok().filter(|_| !subjects.is_empty())?;
        let op = StartReview {
            name: previous.name.clone(),
            duration_ms: previous.due_at_ms.abs_diff(previous.started_at_ms),
            repeats: true,
            previous_id: previous.id,
            reviewer_ids: Vec::new(),
            subjects,
            grants,
            items,
        };
        let event = AuditEvent {
            actor: "review schedule".to_owned(),
            source: None,
            action: "review.start".to_owned(),
            target: format!("review {}", previous.name),
        };
        Some(event.attach(op.into(), leader, Some(Caller::default()), None))
    });
    successors.collect()
}

//! Access reviews: who had which access when a review started, and what its reviewers decided.

mod apply;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use hydrascale_proto::state::v1::{ReviewDecision, ReviewItemRow, ReviewRow};
use hydrascale_types::{Timestamp, UserId};
use imbl::OrdMap;

pub use self::apply::REVIEW_ITEMS_MAX;
use crate::tables::load_error::RowError;
use crate::{State, UNDO_RETENTION};

/// Time from the start of a repeating review to the start of the next.
pub const REVIEW_INTERVAL: Duration = Duration::from_hours(91 * 24);

/// Reviews of the tailnet. They are read on request and are not part of a change.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Reviews {
    pub(crate) rows: OrdMap<u64, Arc<ReviewRow>>,
    pub(crate) items: OrdMap<(u64, u64), Arc<ReviewItemRow>>,
}

impl Reviews {
    /// Returns the reviews, the oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &ReviewRow> {
        self.rows.values().map(Arc::as_ref)
    }

    /// Returns the review with this ID.
    pub fn get(&self, id: u64) -> Option<&ReviewRow> {
        self.rows.get(&id).map(Arc::as_ref)
    }

    /// Returns the items of a review, in the order of their numbers.
    pub fn items(&self, id: u64) -> impl Iterator<Item = &ReviewItemRow> {
        self.items.range((id, 0)..=(id, u64::MAX)).map(|(_, item)| &**item)
    }

    /// Returns the reviews that are not finished at their due time.
    pub fn overdue(&self, now: Timestamp) -> impl Iterator<Item = &ReviewRow> {
        self.iter()
            .filter(move |row| row.finished_at_ms.is_none() && row.due_at_ms <= now.unix_ms())
    }

    /// Returns the reviews that were finished before a time, and that nothing depends on.
    pub(crate) fn expired(&self, before_ms: i64) -> impl Iterator<Item = &ReviewRow> {
        self.iter().filter(move |review| {
            review.finished_at_ms.is_some_and(|at| at < before_ms)
                && !review.repeats
                && !self.items(review.id).any(awaits_removal)
        })
    }
}

/// Returns true if a reviewer has decided to remove access that still exists.
pub fn awaits_removal(item: &ReviewItemRow) -> bool {
    item.decision() == ReviewDecision::Remove && item.gone_at_ms.is_none()
}

/// Returns true if an item still follows whether its access exists. In a finished review, only a
/// removal does, until it can no longer be undone.
pub fn is_followed(review: &ReviewRow, item: &ReviewItemRow, now: Timestamp) -> bool {
    let is_recent = |at_ms| now.saturating_since(Timestamp::from_unix_ms(at_ms)) <= UNDO_RETENTION;
    review.finished_at_ms.is_none()
        || item.decision() == ReviewDecision::Remove && item.gone_at_ms.is_none_or(is_recent)
}

/// Returns true if an item keeps its review from being finished.
pub fn awaits_decision(item: &ReviewItemRow) -> bool {
    item.decision() == ReviewDecision::None && item.gone_at_ms.is_none()
}

/// Returns true if a user is among the reviewers.
pub fn is_reviewer(review: &ReviewRow, user: UserId) -> bool {
    review.reviewers.iter().any(|reviewer| reviewer.user_id == user.0)
}

impl State {
    /// Returns the access reviews.
    pub const fn reviews(&self) -> &Reviews {
        &self.reviews
    }

    /// Returns true if an item is about the reviewer, under any of their accounts.
    pub fn is_own_item(&self, item: &ReviewItemRow, reviewer: UserId) -> bool {
        let id = UserId(item.item.map_or(0, |item| item.user_id));
        let users = self.user(id).zip(self.user(reviewer));
        id == reviewer
            || users
                .is_some_and(|(one, other)| one.is_same_person(other) || other.has_address_of(one))
    }

    pub(crate) fn validate_review_item(&self, item: &ReviewItemRow) -> Result<(), RowError> {
        self.reviews.get(item.review_id).map(drop).ok_or(RowError::Missing("review_id"))
    }
}

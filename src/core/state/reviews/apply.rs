//! Commands on access reviews.

use std::collections::BTreeSet;
use std::time::Duration;

use hydrascale_proto::state::v1::{
    CancelReview, DecideReview, EventKind, EventRow, FinishReview, ObserveReview, Refusal,
    RefusalCode, ReviewDecision, ReviewItemRow, ReviewRow, Reviewer, StartReview, UpdateReview,
};
use hydrascale_types::UserId;
use prost::Message;

use super::{REVIEW_INTERVAL, awaits_decision, is_followed, is_reviewer};
use crate::apply::result::{OpResult, done, forbidden, invalid, refuse};
use crate::apply::txn::Txn;
use crate::rights::{Area, Rights};
use crate::{names, reason, storable_text};

/// Maximum number of items of a review. One log entry writes them all.
pub const REVIEW_ITEMS_MAX: usize = 10_000;
/// Maximum size of the command that starts a review, most of which describes access.
const REVIEW_BYTES_MAX: usize = 512 << 10;
/// Maximum number of stored reviews, and of their items, which take about 50 MB.
const STORED_REVIEWS_MAX: usize = 256;
const STORED_ITEMS_MAX: usize = 200_000;
const REVIEWERS_MAX: usize = 64;

impl Txn<'_> {
    pub(crate) fn start_review(&mut self, op: &StartReview) -> OpResult {
        self.check_new_review(op)?;
        let previous = (op.previous_id != 0).then(|| self.review(op.previous_id)).transpose()?;
        let mut review = ReviewRow {
            id: self.next_review_id()?,
            name: op.name.clone(),
            subjects: op.subjects.clone(),
            started_at_ms: self.now().unix_ms(),
            started_by: self.decider(),
            due_at_ms: self.now().saturating_add(Duration::from_millis(op.duration_ms)).unix_ms(),
            repeats: op.repeats,
            grants: op.grants.clone(),
            ..ReviewRow::default()
        };
        match previous {
            None => review.reviewers = self.reviewers(&op.reviewer_ids)?,
            Some(previous) if previous.repeats => {
                // A reviewer who has left must not keep the review from starting.
                review.reviewers.clone_from(&previous.reviewers);
                self.put(ReviewRow { repeats: false, ..previous });
            }
            Some(previous) => return Err(conflict(reason::review_not_repeating(previous.id))),
        }
        let id = review.id;
        self.put(review);
        for (number, item) in (1..).zip(&op.items) {
            let user = self.state.user(UserId(item.user_id));
            let user_name = user.map(|user| user.login_name()).unwrap_or_default();
            let item = Some(*item);
            self.put(ReviewItemRow {
                review_id: id,
                number,
                item,
                user_name,
                ..Default::default()
            });
        }
        Ok(done(id))
    }

    fn check_new_review(&self, op: &StartReview) -> Result<(), Refusal> {
        for text in op.subjects.iter().chain([&op.name]) {
            names::check_text(text)?;
        }
        let is_dangling = op.items.iter().any(|item| item.grant >= op.grants.len() as u64);
        if op.subjects.is_empty() || is_dangling {
            return Err(invalid(reason::review_without_subject()));
        }
        if !(1..=REVIEW_INTERVAL.as_millis()).contains(&u128::from(op.duration_ms)) {
            return Err(invalid(reason::review_duration_invalid()));
        }
        if op.items.len() > REVIEW_ITEMS_MAX || op.encoded_len() > REVIEW_BYTES_MAX {
            return Err(invalid(reason::review_too_large(REVIEW_ITEMS_MAX, REVIEW_BYTES_MAX)));
        }
        let stored = &self.state.reviews;
        if stored.rows.len() >= STORED_REVIEWS_MAX
            || stored.items.len() + op.items.len() > STORED_ITEMS_MAX
        {
            return Err(conflict(reason::too_many_reviews(STORED_REVIEWS_MAX, STORED_ITEMS_MAX)));
        }
        Ok(())
    }

    fn next_review_id(&mut self) -> Result<u64, Refusal> {
        self.start_access_history();
        let extent = self.state.access_history.extent.as_deref().cloned();
        let mut extent = extent.ok_or_else(|| conflict(reason::tailnet_missing()))?;
        extent.last_review_id += 1;
        let id = extent.last_review_id;
        self.put(extent);
        Ok(id)
    }

    fn reviewers(&self, ids: &[u64]) -> Result<Vec<Reviewer>, Refusal> {
        if !(1..=REVIEWERS_MAX).contains(&ids.len()) {
            return Err(invalid(reason::reviewers_invalid(REVIEWERS_MAX)));
        }
        let reviewer = |id: &u64| {
            let user = self.state.user(UserId(*id)).filter(|user| !self.state.has_left(user.id));
            let user = user.ok_or_else(|| invalid(reason::reviewer_inactive(id)))?;
            Ok(Reviewer { user_id: *id, name: storable_text(&user.login_name()) })
        };
        BTreeSet::from_iter(ids).into_iter().map(reviewer).collect()
    }

    /// Whether another review follows is not part of the record, so it can change at any time.
    pub(crate) fn update_review(&mut self, op: &UpdateReview) -> OpResult {
        let mut review = self.review(op.id)?;
        if !op.reviewer_ids.is_empty() {
            check_open(&review)?;
            review.reviewers = self.reviewers(&op.reviewer_ids)?;
        }
        review.repeats = op.repeats.unwrap_or(review.repeats);
        self.put(review);
        Ok(done(op.id))
    }

    pub(crate) fn decide_review(&mut self, op: &DecideReview) -> OpResult {
        let review = self.review_of_caller(op.id, Rights::read(Area::Audit))?;
        let person = self.authority().person().filter(|id| is_reviewer(&review, *id));
        let person = person.ok_or_else(|| forbidden(reason::caller_not_reviewer(op.id)))?;
        check_open(&review)?;
        names::check_text(&op.comment)?;
        let decider = Reviewer { user_id: person.0, name: self.decider() };
        for number in BTreeSet::from_iter(op.numbers.iter().copied()) {
            let mut item = self.review_item(op.id, number)?;
            if self.state.is_own_item(&item, person) {
                return Err(forbidden(reason::review_of_own_access(number)));
            }
            let other = item.decided_by.as_ref().map(|by| UserId(by.user_id));
            let is_active = |id: &UserId| is_reviewer(&review, *id) && !self.state.has_left(*id);
            if other.is_some_and(|id| id != person && is_active(&id)) {
                return Err(conflict(reason::review_item_decided(number)));
            }
            let is_decided = op.decision() != ReviewDecision::None;
            item.set_decision(op.decision());
            item.decided_by = is_decided.then(|| decider.clone());
            item.decided_at_ms = if is_decided { self.now().unix_ms() } else { 0 };
            item.comment.clone_from(&op.comment);
            self.put(item);
        }
        Ok(done(op.id))
    }

    pub(crate) fn finish_review(&mut self, op: &FinishReview) -> OpResult {
        let review = self.review_of_caller(op.id, Rights::write(Area::Policy))?;
        check_open(&review)?;
        self.work.add(self.state.reviews.items(op.id).count());
        let undecided =
            self.state.reviews.items(op.id).filter(|item| awaits_decision(item)).count();
        if undecided > 0 {
            return Err(conflict(reason::review_undecided(op.id, undecided)));
        }
        let finished_at_ms = Some(self.now().unix_ms());
        self.put(ReviewRow { finished_at_ms, finished_by: self.decider(), ..review });
        Ok(done(op.id))
    }

    pub(crate) fn cancel_review(&mut self, op: &CancelReview) -> OpResult {
        check_open(&self.review(op.id)?)?;
        self.delete_review(op.id);
        Ok(done(op.id))
    }

    pub(crate) fn observe_review(&mut self, op: &ObserveReview) -> OpResult {
        let review = self.review(op.id)?;
        let now_ms = self.now().unix_ms();
        let gone = op.gone.iter().map(|number| (*number, true));
        for (number, is_gone) in gone.chain(op.returned.iter().map(|number| (*number, false))) {
            let item = self.review_item(op.id, number)?;
            if is_followed(&review, &item, self.now()) && is_gone != item.gone_at_ms.is_some() {
                self.put(ReviewItemRow { gone_at_ms: is_gone.then_some(now_ms), ..item });
            }
        }
        if !review.is_announced_overdue
            && review.finished_at_ms.is_none()
            && review.due_at_ms <= now_ms
        {
            self.queue_event(&EventRow {
                kind: EventKind::AccessReviewOverdue.into(),
                object_id: review.id,
                name: review.name.clone(),
                ..EventRow::default()
            });
            self.put(ReviewRow { is_announced_overdue: true, ..review });
        }
        Ok(done(op.id))
    }

    /// Deletes the oldest review that was finished before a time.
    pub(crate) fn delete_expired_review(&mut self, before_ms: i64) {
        let expired = self.state.reviews.expired(before_ms).next().map(|review| review.id);
        expired.into_iter().for_each(|id| self.delete_review(id));
    }

    fn delete_review(&mut self, id: u64) {
        for number in Vec::from_iter(self.state.reviews.items(id).map(|item| item.number)) {
            self.delete::<ReviewItemRow>((id, number));
        }
        self.delete::<ReviewRow>(id);
    }

    /// Returns a review if the caller is one of its reviewers or has `rights`. A caller who may not
    /// read it cannot tell that it exists.
    fn review_of_caller(&self, id: u64, rights: Rights) -> Result<ReviewRow, Refusal> {
        let review = self.review(id)?;
        let authority = self.authority();
        if authority.person().is_some_and(|person| is_reviewer(&review, person))
            || authority.rights.covers(rights)
        {
            Ok(review)
        } else if authority.rights.covers(Rights::read(Area::Audit)) {
            Err(forbidden(reason::caller_not_reviewer(id)))
        } else {
            Err(review_not_found(id))
        }
    }

    fn review(&self, id: u64) -> Result<ReviewRow, Refusal> {
        self.state.reviews.get(id).cloned().ok_or_else(|| review_not_found(id))
    }

    fn review_item(&self, id: u64, number: u64) -> Result<ReviewItemRow, Refusal> {
        let item = self.state.reviews.items.get(&(id, number)).map(|item| (**item).clone());
        item.ok_or_else(|| refuse(RefusalCode::NotFound, reason::review_item_not_found(id, number)))
    }
}

fn check_open(review: &ReviewRow) -> Result<(), Refusal> {
    review.finished_at_ms.map_or(Ok(()), |_| Err(conflict(reason::review_finished(review.id))))
}

fn review_not_found(id: u64) -> Refusal {
    refuse(RefusalCode::NotFound, reason::review_not_found(id))
}

fn conflict(reason: reason::Reason) -> Refusal {
    refuse(RefusalCode::Precondition, reason)
}

//! Access reviews, and the retention that they share with the history of access.

use hydrascale_policy::explain::Reviewed;
use hydrascale_proto::state::v1::caller::Credential;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{self, ReviewDecision};
use hydrascale_state::awaits_decision;

use super::draw::{DAY_MS, Draw, Drawn, MINUTE_MS};

const SUBJECTS: [&str; 5] = ["group:build", "group:ops@idp", "tag:db", "role:admin", "role:owner"];

impl Draw<'_> {
    pub(super) fn trim_access_history(&self) -> Drawn<v1::TrimAccessHistory> {
        let age = self.one_of([0, MINUTE_MS, 30 * DAY_MS]);
        Ok(v1::TrimAccessHistory { before_ms: self.now.unix_ms().saturating_sub_unsigned(age) })
    }

    pub(super) fn start_review(&self) -> Drawn<v1::StartReview> {
        let reviewer_ids = vec![self.user_id()?, self.user_id()?];
        let subjects = self.several(2, || self.text(&SUBJECTS));
        let plan = Reviewed::of(self.state, self.now).plan(&subjects).ok();
        // Small states have few people with access.
        let (grants, items) = plan.filter(|(_, items)| !items.is_empty()).unwrap_or_else(|| {
            let item = |id: &u64| v1::ReviewItem { user_id: *id, ..Default::default() };
            (vec![v1::ReviewGrant::default()], reviewer_ids.iter().map(item).collect())
        });
        let previous = self.pick(self.state.reviews().iter().filter(|review| review.repeats));
        Ok(v1::StartReview {
            name: self.text(&["", "Production"]),
            duration_ms: self.lifetime_ms(),
            repeats: self.chance(30),
            previous_id: previous.filter(|_| self.chance(60)).map_or(0, |review| review.id),
            subjects,
            reviewer_ids,
            grants,
            items,
        })
    }

    fn review(&self) -> Drawn<&v1::ReviewRow> {
        let takes_any = self.chance(30);
        let is_suited = |review: &v1::ReviewRow| takes_any || review.finished_at_ms.is_none();
        self.prefer(self.state.reviews().iter(), is_suited, "StartReview")
    }

    fn review_id(&self) -> Drawn<u64> {
        self.id([self.review()?.id], "StartReview")
    }

    fn item_numbers(&self, id: u64, percent: u32) -> Vec<u64> {
        self.subset(percent, self.state.reviews().items(id).map(|item| item.number))
    }

    pub(super) fn update_review(&self) -> Drawn<v1::UpdateReview> {
        Ok(v1::UpdateReview {
            id: self.review_id()?,
            reviewer_ids: self.subset(60, [self.user_id()?, self.user_id()?]),
            repeats: self.maybe(50, || self.chance(50)),
        })
    }

    /// Only a reviewer can decide, so the command is accepted only inside `Audited`.
    pub(super) fn decide_review(&self) -> Drawn<v1::DecideReview> {
        use ReviewDecision::{Keep, None, Remove};
        let id = self.review_id()?;
        Ok(v1::DecideReview {
            id,
            numbers: self.item_numbers(id, 50),
            decision: self.one_of([Keep, Keep, Remove, Remove, None]).into(),
            comment: self.text(&["", "has left the team"]),
        })
    }

    pub(super) fn finish_review(&self) -> Drawn<v1::FinishReview> {
        let reviews = self.state.reviews();
        let is_ready = |review: &v1::ReviewRow| {
            review.finished_at_ms.is_none() && !reviews.items(review.id).any(awaits_decision)
        };
        let next = self.one_of(["DecideReview", "ObserveReview"]);
        Ok(v1::FinishReview { id: self.prefer(reviews.iter(), is_ready, next)?.id })
    }

    pub(super) fn cancel_review(&self) -> Drawn<v1::CancelReview> {
        Ok(v1::CancelReview { id: self.review_id()? })
    }

    pub(super) fn observe_review(&self) -> Drawn<v1::ObserveReview> {
        let review @ &v1::ReviewRow { id, .. } = self.review()?;
        Ok(match self.chance(50) {
            true => Reviewed::of(self.state, self.now).observe(review),
            false => v1::ObserveReview {
                id,
                gone: self.item_numbers(id, 50),
                returned: self.item_numbers(id, 20),
            },
        })
    }

    /// Returns a caller who is usually a reviewer of the command's review.
    pub(super) fn reviewer(&self, op: &Op) -> v1::Caller {
        let id = if let Op::DecideReview(op) = op { Some(op.id) } else { None };
        let reviews = self.state.reviews().iter().filter(|row| id.is_none_or(|id| id == row.id));
        let reviewer = self.pick(reviews.flat_map(|review| &review.reviewers));
        match reviewer.filter(|_| self.chance(85)) {
            Some(reviewer) => {
                let credential = Some(Credential::UserId(reviewer.user_id));
                v1::Caller { credential, ..v1::Caller::default() }
            }
            None => self.caller(),
        }
    }
}

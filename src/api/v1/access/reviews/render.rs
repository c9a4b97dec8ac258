//! A review as one caller sees it.

use std::collections::BTreeMap;

use hydrascale_api_types::reviews::{
    Decision, ReviewDetails, ReviewGrantJson, ReviewItemJson, ReviewJson, ReviewState, ReviewerJson,
};
use hydrascale_proto::state::v1::{ReviewBasis, ReviewDecision, ReviewItemRow, ReviewRow};
use hydrascale_state::{
    REVIEW_INTERVAL, State, UserRole, awaits_decision, awaits_removal, is_reviewer,
};
use hydrascale_types::{Timestamp, UserId};

use super::removals::Removals;
use crate::call::Call;

/// Maximum number of warnings about decisions that contradict each other.
const CONFLICTS_MAX: usize = 20;

pub(super) struct View<'a> {
    state: &'a State,
    review: &'a ReviewRow,
    person: Option<UserId>,
    now: Timestamp,
}

impl<'a> View<'a> {
    pub(super) fn new(call: &Call, state: &'a State, review: &'a ReviewRow) -> Self {
        Self { state, review, person: call.caller().authority.person(), now: call.now() }
    }

    fn items(&self) -> impl Iterator<Item = &'a ReviewItemRow> {
        self.state.reviews().items(self.review.id)
    }

    pub(super) fn summary(&self) -> ReviewJson {
        let review = self.review;
        let [started_at, due_at] =
            [review.started_at_ms, review.due_at_ms].map(Timestamp::from_unix_ms);
        let reviewers = review.reviewers.iter();
        ReviewJson {
            id: review.id.to_string(),
            name: review.name.clone(),
            subjects: review.subjects.clone(),
            reviewers: reviewers
                .map(|user| ReviewerJson { id: user.user_id.to_string(), name: user.name.clone() })
                .collect(),
            state: match review.finished_at_ms {
                Some(_) => ReviewState::Finished,
                None if due_at <= self.now => ReviewState::Overdue,
                None => ReviewState::Open,
            },
            started_at,
            started_by: review.started_by.clone(),
            due_at,
            next_at: review.repeats.then(|| started_at.saturating_add(REVIEW_INTERVAL)),
            finished_at: review.finished_at_ms.map(Timestamp::from_unix_ms),
            finished_by: review.finished_by.clone(),
            item_count: self.items().count(),
            undecided_count: self.items().filter(|item| awaits_decision(item)).count(),
            open_removal_count: self.items().filter(|item| awaits_removal(item)).count(),
            is_reviewer: self.person.is_some_and(|person| is_reviewer(review, person)),
            warnings: if review.finished_at_ms.is_none() { self.warnings() } else { Vec::new() },
        }
    }

    fn warnings(&self) -> Vec<String> {
        let ReviewRow { subjects, grants, .. } = self.review;
        let empty = subjects.iter().filter(|name| grants.iter().all(|one| one.subject != **name));
        let mut warnings = Vec::from_iter(empty.map(|name| {
            format!(
                "{name} has no items: at the start, it had no active node that a person could reach"
            )
        }));
        warnings.extend(conflicts(self.state, self.review));
        let mut active = Vec::new();
        let has_member_page = self.state.settings().is_some_and(|settings| settings.member_page);
        for reviewer in &self.review.reviewers {
            let (id, name) = (UserId(reviewer.user_id), &reviewer.name);
            match self.state.user(id).filter(|_| !self.state.has_left(id)) {
                None => warnings.push(format!("the reviewer {name} is suspended or deleted")),
                Some(user) if user.role == UserRole::Member && !has_member_page => {
                    warnings.push(format!(
                        "the reviewer {name} cannot sign in while the setting member_page is off"
                    ));
                }
                Some(_) => active.push(id),
            }
        }
        let is_stuck = |item: &&ReviewItemRow| {
            awaits_decision(item) && active.iter().all(|id| self.state.is_own_item(item, *id))
        };
        if let count @ 1.. = self.items().filter(is_stuck).count() {
            warnings.push(format!(
                "no reviewer can decide {count} of the items, since nobody reviews their own access: add a reviewer"
            ));
        }
        warnings
    }

    pub(super) fn details(&self, removals: &Removals) -> ReviewDetails {
        let grants = self.review.grants.iter().cloned().map(|grant| ReviewGrantJson {
            subject: grant.subject,
            source: grant.source,
            access: grant.access,
            added: grant.added,
        });
        let items = Vec::from_iter(self.items().map(|item| self.item(item, removals)));
        let open =
            items.iter().filter(|item| item.decision == Decision::Remove && item.gone_at.is_none());
        let review = ReviewJson { open_removal_count: open.count(), ..self.summary() };
        ReviewDetails { review, grants: grants.collect(), items }
    }

    fn item(&self, row: &ReviewItemRow, removals: &Removals) -> ReviewItemJson {
        let item = row.item.unwrap_or_default();
        let is_own = self.person.is_some_and(|person| self.state.is_own_item(row, person));
        let is_active = |id: UserId| is_reviewer(self.review, id) && !self.state.has_left(id);
        let decider = row.decided_by.as_ref().map(|user| UserId(user.user_id));
        let is_free = decider.is_none_or(|id| Some(id) == self.person || !is_active(id));
        // The leader stores this within a minute.
        let just_gone = removals.is_gone(row.number).then_some(self.now);
        ReviewItemJson {
            number: row.number,
            user_id: item.user_id.to_string(),
            user: row.user_name.clone(),
            grant: usize::try_from(item.grant).unwrap_or_default(),
            basis: basis_text(item.basis(), source_of(self.review, row)),
            is_new: item.is_new,
            is_own,
            can_decide: self.review.finished_at_ms.is_none()
                && self.person.is_some_and(is_active)
                && is_free
                && !is_own,
            decision: match row.decision() {
                ReviewDecision::None => Decision::Undecided,
                ReviewDecision::Keep => Decision::Keep,
                ReviewDecision::Remove => Decision::Remove,
            },
            decided_by: row.decided_by.as_ref().map(|user| user.name.clone()).unwrap_or_default(),
            decided_at: decider.map(|_| Timestamp::from_unix_ms(row.decided_at_ms)),
            comment: row.comment.clone(),
            gone_at: row.gone_at_ms.map(Timestamp::from_unix_ms).or(just_gone),
            removal: removals.describe(row.number),
            usage: None,
        }
    }
}

/// Describes access that one item keeps and another removes, such as a group that is a subject and
/// also opens a reviewed tag.
pub(super) fn conflicts(state: &State, review: &ReviewRow) -> Vec<String> {
    let key = |row: &ReviewItemRow| (row.item.map(|item| item.user_id), source_of(review, row));
    let items = || state.reviews().items(review.id);
    let removed = BTreeMap::from_iter(
        items().filter(|row| awaits_removal(row)).map(|row| (key(row), row.number)),
    );
    let kept = items().filter(|row| row.decision() == ReviewDecision::Keep);
    let warnings = kept.filter_map(|row| {
        let (number, name, source) = (row.number, &row.user_name, source_of(review, row));
        let other = removed.get(&key(row)).filter(|_| source.starts_with("group:"))?;
        Some(format!(
            "item {number} keeps {name} in {source}, but the removal of item {other} ends that too"
        ))
    });
    warnings.take(CONFLICTS_MAX).collect()
}

/// Returns the group, role or selector through which an item's user has the access.
pub(super) fn source_of<'a>(review: &'a ReviewRow, row: &ReviewItemRow) -> &'a str {
    let grant = row.item.and_then(|item| review.grants.get(usize::try_from(item.grant).ok()?));
    grant.map_or("", |grant| &grant.source)
}

fn basis_text(basis: ReviewBasis, source: &str) -> String {
    match basis {
        ReviewBasis::Rule => format!("covered by a rule for {source}"),
        ReviewBasis::PolicyGroup => format!("member of {source} in the policy"),
        ReviewBasis::ProviderGroup => format!("member of {source} at the identity provider"),
        ReviewBasis::Guest => format!("guest, through {source}"),
        ReviewBasis::Temporary => format!("temporary member of {source}"),
        ReviewBasis::Role => {
            format!("has the role {}", source.rsplit(':').next().unwrap_or_default())
        }
    }
}

//! The steps that end the access which reviewers have rejected, and taking them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hydrascale_api_types::NoBody;
use hydrascale_api_types::reviews::{AppliedRemovals, OpenRemoval};
use hydrascale_config::PolicyMode;
use hydrascale_policy::explain::{Removal, Reviewed};
use hydrascale_proto::state::v1::{
    AccessState, DecideAccess, ReviewItemRow, ReviewRow, SetEndDate, SetPolicy,
};
use hydrascale_state::{State, UserRole, awaits_removal};
use hydrascale_syntax::hujson;
use hydrascale_types::UserId;

use super::render::{conflicts, source_of};
use super::{not_found, target};
use crate::blocking::run_blocking;
use crate::call::Call;
use crate::error::{ApiError, ApiResult, ErrorKind};
use crate::routes::Path;
use crate::v1::access::change_request;
use crate::v1::access::report::require_named_areas;
use crate::v1::policy::{author, current_text, set_policy};
use crate::v1::users::{propose_role, provider_of_role};

/// State of the items that await their removal.
#[derive(Default)]
pub(super) struct Removals {
    steps: BTreeMap<u64, Vec<Step>>,
    gone: BTreeSet<u64>,
}

struct Step {
    user: UserId,
    /// `None` if someone must take the step elsewhere.
    action: Option<Removal>,
    text: String,
}

impl Removals {
    pub(super) async fn of(call: &Call, state: &Arc<State>, review: &ReviewRow) -> ApiResult<Self> {
        let waiting =
            Vec::from_iter(state.reviews().items(review.id).filter(|item| awaits_removal(item)));
        let mut removals = Self::default();
        if waiting.is_empty() {
            return Ok(removals);
        }
        let (copy, row, now) = (Arc::clone(state), review.clone(), call.now());
        let (mut found, gone) = run_blocking(move || {
            let reviewed = Reviewed::of(&copy, now);
            (reviewed.removals(&row), BTreeSet::from_iter(reviewed.observe(&row).gone))
        })
        .await?;
        for item in waiting {
            if gone.contains(&item.number) {
                removals.gone.insert(item.number);
            } else {
                let actions = found.remove(&item.number).unwrap_or_else(|| vec![Removal::Rule]);
                let steps =
                    actions.into_iter().map(|action| step(call, state, review, item, action));
                removals.steps.insert(item.number, steps.collect());
            }
        }
        Ok(removals)
    }

    pub(super) fn is_gone(&self, number: u64) -> bool {
        self.gone.contains(&number)
    }

    pub(super) fn describe(&self, number: u64) -> Option<OpenRemoval> {
        let steps = self.steps.get(&number)?;
        let mut texts = Vec::from_iter(steps.iter().map(|step| step.text.as_str()));
        texts.dedup();
        Some(OpenRemoval {
            is_automatic: steps.iter().all(|step| step.action.is_some()),
            step: texts.join("; "),
        })
    }
}

fn step(
    call: &Call,
    state: &State,
    review: &ReviewRow,
    item: &ReviewItemRow,
    action: Removal,
) -> Step {
    let user = UserId(item.item.map_or(0, |item| item.user_id));
    let (name, source) = (&item.user_name, source_of(review, item));
    let is_provided =
        || state.user(user).is_some_and(|user| provider_of_role(&call.oidc(), user).is_some());
    let place = if source.starts_with("group:") { source } else { "the rule" };
    let (is_ours, text) = match action {
        Removal::Name(at) if call.policy_mode() == PolicyMode::Database => {
            (true, format!("remove {name} from {place} in line {} of the policy", at.line))
        }
        Removal::Name(at) => {
            (false, format!("remove {name} from {place} in line {} of the policy file", at.line))
        }
        Removal::Request(_) => (true, format!("revoke the temporary access of {name} to {source}")),
        Removal::Guest => (true, format!("end the guest access of {name}")),
        Removal::Role if is_provided() => (
            false,
            format!("remove {name} from the group that gives the role, at the identity provider"),
        ),
        Removal::Role => (true, format!("change the role of {name} to member")),
        Removal::ProviderGroup => {
            (false, format!("remove {name} from {source} at the identity provider"))
        }
        Removal::Rule => {
            (false, format!("change the policy so that the rules for {source} do not cover {name}"))
        }
    };
    Step { user, action: is_ours.then_some(action), text }
}

/// Each step is an ordinary change with its own audit record, so it can be undone. One that is refused
/// stays open and does not stop the others.
pub(super) async fn apply(mut call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<AppliedRemovals> {
    require_named_areas(&call, "an access review")?;
    let (state, id) = target(&mut call, &id)?;
    let review = state.reviews().get(id).ok_or_else(|| not_found(id))?;
    if review.finished_at_ms.is_none() {
        let detail = format!("the decisions of review {id} can still change: finish it first");
        return Err(ApiError::new(ErrorKind::Conflict, detail));
    }
    let mut steps =
        Vec::from_iter(Removals::of(&call, &state, review).await?.steps.into_values().flatten());
    // The caller must keep their rights until the end. Several items can need the same step.
    steps.sort_by_cached_key(|step| {
        (Some(step.user) == call.caller().authority.user(), step.text.clone())
    });
    steps.dedup_by(|one, other| (&one.text, &one.action) == (&other.text, &other.action));
    let (names, others): (Vec<_>, Vec<_>) =
        steps.into_iter().partition(|step| matches!(step.action, Some(Removal::Name(_))));
    let mut applied =
        AppliedRemovals { done: Vec::new(), open: Vec::new(), warnings: conflicts(&state, review) };
    if !names.is_empty() {
        let result = remove_names(&call, &state, review, &names)
            .await
            .map(|found| applied.warnings.extend(found));
        note(&mut applied, names, result)?;
    }
    for step in others {
        let mut call = call.clone();
        call.extend_target(&step.text);
        let result = match step.action {
            Some(Removal::Guest) => call
                .propose(SetEndDate { user_id: step.user.0, at_ms: Some(0) })
                .await
                .map(drop)
                .map_err(Into::into),
            Some(Removal::Request(id)) => {
                let op =
                    DecideAccess { id, state: AccessState::Ended.into(), ..Default::default() };
                change_request(&call, &call.newest_state(), op).await
            }
            Some(Removal::Role) => propose_role(&call, step.user.0, UserRole::Member).await,
            Some(Removal::Name(_) | Removal::ProviderGroup | Removal::Rule) | None => {
                applied.open.push(step.text);
                continue;
            }
        };
        note(&mut applied, vec![step], result)?;
    }
    Ok(applied)
}

async fn remove_names(
    call: &Call,
    state: &Arc<State>,
    review: &ReviewRow,
    steps: &[Step],
) -> ApiResult<Vec<String>> {
    let positions = steps
        .iter()
        .filter_map(|step| if let Some(Removal::Name(at)) = step.action { Some(at) } else { None });
    let text = hujson::without_items(current_text(state), &Vec::from_iter(positions))
        .map_err(|error| ApiError::bad_request(error.to_string()))?;
    let draft = SetPolicy {
        text,
        author: author(None, call.caller()),
        comment: format!("Access review {} ({:.64})", review.id, review.name),
        replaces: Some(state.current_policy_version()),
        ..SetPolicy::default()
    };
    Ok(set_policy(call, Arc::clone(state), None, draft).await?.1)
}

fn note(applied: &mut AppliedRemovals, steps: Vec<Step>, result: ApiResult<()>) -> ApiResult<()> {
    let texts = steps.into_iter().map(|step| step.text);
    match result {
        Ok(()) => applied.done.extend(texts),
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::BadRequest | ErrorKind::Forbidden | ErrorKind::Conflict
            ) =>
        {
            applied.open.extend(texts.map(|text| format!("{text} (refused: {})", error.summary())));
        }
        Err(error) => return Err(error),
    }
    Ok(())
}

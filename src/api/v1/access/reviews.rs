//! Routes under `/access/review`.

mod removals;
mod render;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use hydrascale_api_types::reviews::{
    self as endpoints, Decision, Decisions, NewReview, ReviewChanges, ReviewDetails, ReviewJson,
    Reviews,
};
use hydrascale_api_types::{Empty, IdText, NoBody};
use hydrascale_policy::explain::Reviewed;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{
    CancelReview, DecideReview, FinishReview, ReviewDecision, ReviewRow, StartReview, UpdateReview,
};
use hydrascale_state::rights::{Area, Rights};
use hydrascale_state::{State, is_reviewer};

use self::removals::Removals;
use self::render::View;
use super::report::{evaluate, require_named_areas};
use crate::blocking::run_blocking;
use crate::body::{checked_text, parse_id};
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::routes::{Path, Routes};
use crate::v1::archive::observations;

const DEFAULT_DURATION_MS: u64 = 14 * 24 * 3_600_000;
/// Maximum number of subjects, each of which needs a report.
const SUBJECTS_MAX: usize = 64;

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::LIST_REVIEWS, list)
        .serve(endpoints::START_REVIEW, start)
        .serve(endpoints::GET_REVIEW, get)
        .serve(endpoints::UPDATE_REVIEW, update)
        .serve(endpoints::CANCEL_REVIEW, cancel)
        .serve(endpoints::DECIDE_REVIEW, decide)
        .serve(endpoints::FINISH_REVIEW, finish)
        .serve(endpoints::APPLY_REVIEW, removals::apply)
}

async fn list(call: Call, _: Path<0>, _: NoBody) -> ApiResult<Reviews> {
    let state = call.state();
    let visible = state.reviews().iter().rev().filter(|review| can_read(&call, review));
    Ok(Reviews {
        reviews: visible.map(|review| View::new(&call, &state, review).summary()).collect(),
    })
}

async fn get(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<ReviewDetails> {
    let state = call.state();
    let id = parse_id(&id, "path.reviewId")?;
    let review = state.reviews().get(id).filter(|review| can_read(&call, review));
    let review = review.ok_or_else(|| not_found(id))?;
    let removals = Removals::of(&call, &state, review).await?;
    let mut details = View::new(&call, &state, review).details(&removals);
    // A finished review must not change.
    if review.finished_at_ms.is_none()
        && let Some(seen) = observations(&call).await?
    {
        let (copy, row, now) = (Arc::clone(&state), review.clone(), call.now());
        let usage = run_blocking(move || Reviewed::of(&copy, now).usage(&row, &seen)).await?;
        details.items.iter_mut().for_each(|item| item.usage = usage.get(&item.number).copied());
    }
    Ok(details)
}

async fn start(mut call: Call, _: Path<0>, body: NewReview) -> ApiResult<ReviewJson> {
    // The caller chooses who sees the items.
    require_named_areas(&call, "an access review")?;
    let mut subjects = Vec::from_iter(body.subjects.iter().map(|name| name.trim().to_owned()));
    subjects.sort();
    subjects.dedup();
    if !(1..=SUBJECTS_MAX).contains(&subjects.len()) {
        let detail = format!(
            "name 1 to {SUBJECTS_MAX} groups, tags or roles, such as group:ops or role:admin"
        );
        return Err(ApiError::bad_request(detail).at("body.subjects"));
    }
    let reviewer_ids = reviewer_ids(&body.reviewers)?;
    let name = match checked_text(Some(body.name.trim().to_owned()), "body.name")? {
        empty if empty.is_empty() => format!("{:.64}", subjects.join(", ")),
        name => name,
    };
    call.set_target(format!("review {name}"));
    let (state, now, wanted) = (call.state(), call.now(), subjects.clone());
    let plan = move || Reviewed::of(&state, now).plan(&wanted);
    let (grants, items) = evaluate(&call, "body.subjects", plan).await?;
    let duration_ms = body.duration_ms.unwrap_or(DEFAULT_DURATION_MS);
    let repeats = body.repeats;
    let op = StartReview {
        name,
        subjects,
        reviewer_ids,
        duration_ms,
        repeats,
        previous_id: 0,
        grants,
        items,
    };
    propose(&call, op.into()).await
}

async fn update(mut call: Call, [id]: Path<1>, body: ReviewChanges) -> ApiResult<ReviewJson> {
    require_named_areas(&call, "an access review")?;
    let (_, id) = target(&mut call, &id)?;
    let reviewer_ids = body.reviewers.as_deref().map(reviewer_ids).transpose()?.unwrap_or_default();
    propose(&call, UpdateReview { id, reviewer_ids, repeats: body.repeats }.into()).await
}

async fn cancel(mut call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<Empty> {
    let (_, id) = target(&mut call, &id)?;
    call.propose(CancelReview { id }).await?;
    Ok(Empty {})
}

async fn decide(mut call: Call, [id]: Path<1>, body: Decisions) -> ApiResult<ReviewJson> {
    call.caller().person()?;
    let (state, id) = target(&mut call, &id)?;
    let (decision, verb) = match body.decision {
        Decision::Undecided => (ReviewDecision::None, "undecided"),
        Decision::Keep => (ReviewDecision::Keep, "keep"),
        Decision::Remove => (ReviewDecision::Remove, "remove"),
    };
    let detail = match body.items[..] {
        [] => return Err(ApiError::bad_request("choose at least one item").at("body.items")),
        [number] => {
            let item = state.reviews().items(id).find(|item| item.number == number);
            format!("{verb} item {number} ({})", item.map_or("", |item| &item.user_name))
        }
        _ => format!("{verb} {} items", body.items.len()),
    };
    call.extend_target(&detail);
    let comment = checked_text(Some(body.comment.trim().to_owned()), "body.comment")?;
    propose(
        &call,
        DecideReview { id, numbers: body.items, decision: decision.into(), comment }.into(),
    )
    .await
}

async fn finish(mut call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<ReviewJson> {
    let (_, id) = target(&mut call, &id)?;
    propose(&call, FinishReview { id }.into()).await
}

/// Names the review of the path in the audit record, and returns its ID.
fn target(call: &mut Call, id: &str) -> ApiResult<(Arc<State>, u64)> {
    let state = call.state();
    let id = parse_id(id, "path.reviewId")?;
    let name = state.reviews().get(id).map(|review| format!(" ({:.64})", review.name));
    call.set_target(format!("review {id}{}", name.unwrap_or_default()));
    Ok((state, id))
}

async fn propose(call: &Call, op: Op) -> ApiResult<ReviewJson> {
    let id = call.propose(op).await?.id;
    let state = call.newest_state();
    let review = state.reviews().get(id).ok_or_else(|| not_found(id))?;
    Ok(View::new(call, &state, review).summary())
}

fn reviewer_ids(ids: &[IdText]) -> ApiResult<Vec<u64>> {
    if ids.is_empty() {
        return Err(ApiError::bad_request("name at least one reviewer").at("body.reviewers"));
    }
    ids.iter().map(|id| parse_id(id.as_str(), "body.reviewers")).collect()
}

fn can_read(call: &Call, review: &ReviewRow) -> bool {
    let caller = call.caller();
    caller.rights().covers(Rights::read(Area::Audit))
        || caller.authority.person().is_some_and(|person| is_reviewer(review, person))
}

fn not_found(id: u64) -> ApiError {
    ApiError::not_found(format!("there is no access review {id}"))
}

//! Routes that undo changes. Each one selects changes in the journal and passes them to [`revert`].

mod deleted;
mod plan;
mod reasons;
mod selection;
#[cfg(test)]
mod tests;

use hydrascale_api_types::undo::{self as endpoints, KeptChange, UndoRequest, UndoResponse};
use hydrascale_proto::state::v1::Undo;
use hydrascale_state::State;

use self::plan::Plan;
use self::selection::Selection;
use crate::blocking::run_blocking;
use crate::body::parse_id;
use crate::call::Call;
use crate::error::{ApiError, ApiResult, ErrorKind};
use crate::routes::{Path, Routes};

/// Number of changes that an error lists. The response of a dry run has the others.
const LISTED_MAX: usize = 20;

pub(crate) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::UNDO, undo)
        .serve(endpoints::LIST_DELETED_NODES, deleted::list_nodes)
        .serve(endpoints::UNDELETE_NODES, deleted::restore_nodes)
        .serve(endpoints::LIST_DELETED_USERS, deleted::list_users)
        .serve(endpoints::UNDELETE_USERS, deleted::restore_users)
}

async fn undo(call: Call, _: Path<0>, body: UndoRequest) -> ApiResult<UndoResponse> {
    let UndoRequest { record, actor, since, skip_conflicts } = body;
    let caller = call.caller().name.clone();
    let select = move |state: &State| match (record, actor, since) {
        (Some(id), None, None) => {
            Selection::of_record(state, parse_id(id.as_str(), "body.record")?, &caller)
        }
        (None, Some(actor), Some(since)) => Selection::of_actor(state, &actor, since, &caller),
        _ => Err(ApiError::bad_request("specify either record, or actor and since").at("body")),
    };
    revert(call, select, skip_conflicts).await
}

/// Reverts the changes that `select` finds on a blocking thread.
async fn revert(
    mut call: Call,
    select: impl FnOnce(&State) -> ApiResult<Selection> + Send + 'static,
    skip_conflicts: bool,
) -> ApiResult<UndoResponse> {
    let state = call.state();
    let caller = call.caller_for_plans(&state).await;
    let planner = call.clone();
    let prepare = move || {
        let selection = select(&state)?;
        ApiResult::Ok((selection.is_of_actor, Plan::new(&planner, &caller, &state, selection)?))
    };
    let (is_of_actor, plan) = run_blocking(prepare).await??;
    // Nobody can know in advance whether they may undo an actor's changes, so the preview lists them.
    let lists_all = call.is_dry_run() && skip_conflicts && is_of_actor;
    if lists_all && plan.commands.is_empty() && plan.lacks_rights {
        return Ok(plan.response);
    }
    check(&plan, skip_conflicts)
        .map_err(|error| error.audit_conflict().with_audit_target(&plan.target))?;
    call.set_target(plan.target);
    propose_all(&call, plan.commands).await?;
    Ok(plan.response)
}

/// Refuses a plan that has conflicts which must not be skipped, or nothing that the caller can undo.
fn check(plan: &Plan, skip_conflicts: bool) -> ApiResult<()> {
    let UndoResponse { conflicts, permanent, .. } = &plan.response;
    let is_empty = plan.commands.is_empty();
    if is_empty && plan.lacks_rights {
        return Err(refusal(
            ErrorKind::Forbidden,
            &format!("you lack a permission for {}", plan.target),
            conflicts,
        ));
    }
    if is_empty && conflicts.is_empty() && !plan.is_repeated {
        return Err(refusal(ErrorKind::Conflict, "there is nothing that can be undone", permanent));
    }
    if !conflicts.is_empty() && !skip_conflicts {
        let summary = "nothing was changed: resolve these conflicts, or leave them out with \
                       --skip-conflicts (skipConflicts in the API)";
        return Err(refusal(ErrorKind::Conflict, summary, conflicts));
    }
    Ok(())
}

fn refusal(kind: ErrorKind, summary: &str, changes: &[KeptChange]) -> ApiError {
    let mut lines = vec![summary.to_owned()];
    lines.extend(
        changes
            .iter()
            .take(LISTED_MAX)
            .map(|change| format!("{}: {}", change.subject, change.reason)),
    );
    if changes.len() > LISTED_MAX {
        lines.push(format!("and {} more", changes.len() - LISTED_MAX));
    }
    ApiError::new(kind, lines.join("\n  "))
}

/// Proposes the commands in order. A large undo has several, because a log entry's work is bounded.
async fn propose_all(call: &Call, commands: Vec<Undo>) -> ApiResult<()> {
    let total = commands.len();
    for (done, command) in commands.into_iter().enumerate() {
        call.propose(command).await.map_err(|error| match done {
            0 => ApiError::from(error),
            _ => ApiError::new(
                ErrorKind::OutcomeUnknown,
                format!("the undo stopped after {done} of {total} steps; run it again to finish: {error}"),
            ),
        })?;
    }
    Ok(())
}

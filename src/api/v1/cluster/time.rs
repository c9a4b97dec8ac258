//! Routes that set the cluster time to the clocks of the replicas, and preview that.

use std::sync::Arc;
use std::time::Duration;

use hydrascale_api_types::NoBody;
use hydrascale_api_types::cluster::{AffectedKey, ResetTime, TimeReset};
use hydrascale_proto::state::v1 as pb;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_raft::CLOCK_TOLERANCE;
use hydrascale_state::{ExpiryChange, KeyKind, State};

use crate::blocking::run_blocking;
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::routes::Path;

/// Returns the effect that [`reset`] would have now.
pub(super) async fn preview(call: Call, _: Path<0>, _: NoBody) -> ApiResult<TimeReset> {
    effect(&call, call.state()).await
}

/// Sets the cluster time, if the step is still the one that the caller has reviewed.
pub(super) async fn reset(
    mut call: Call,
    _: Path<0>,
    ResetTime { step_ms }: ResetTime,
) -> ApiResult<TimeReset> {
    let effect = effect(&call, call.state()).await?;
    if Duration::from_millis(effect.step_ms().abs_diff(step_ms)) > CLOCK_TOLERANCE {
        let detail = format!(
            "the cluster time would change by {} ms, not by {step_ms} ms: a clock or the cluster \
             time has changed since the preview; review it again",
            effect.step_ms()
        );
        return Err(ApiError::bad_request(detail).at("body.stepMs"));
    }
    let TimeReset { previous, time, .. } = effect;
    call.set_target(format!("from {previous} to {time}"));
    let time_ms = time.unix_ms();
    let op = Op::ResetTime(pb::ResetTime { time_ms });
    call.propose(op).await?;
    tracing::info!(%previous, %time, "cluster time set");
    Ok(effect)
}

async fn effect(call: &Call, state: Arc<State>) -> ApiResult<TimeReset> {
    let previous = call.now();
    let time = call.clocks();
    let changes = run_blocking(move || state.expiry_changes(previous, time)).await?;
    let (expired, unexpired): (Vec<_>, Vec<_>) =
        changes.into_iter().partition(|change| change.is_expired);
    Ok(TimeReset {
        previous,
        time,
        unexpired: unexpired.into_iter().map(affected_key).collect(),
        expired: expired.into_iter().map(affected_key).collect(),
    })
}

fn affected_key(change: ExpiryChange) -> AffectedKey {
    let kind = match change.kind {
        KeyKind::Node => "node",
        KeyKind::PreAuth => "pre-auth key",
        KeyKind::Api => "API key",
    };
    AffectedKey {
        kind: kind.to_owned(),
        id: change.id.to_string(),
        name: change.name,
        expiry: change.expires_at,
    }
}

//! Routes that list and delete the nodes that have been absent for long.

use std::time::Duration;

use hydrascale_api_types::nodes::{self as endpoints, PrunePreview, PruneRequest, PruneResponse};
use hydrascale_api_types::{IdText, NoBody, NodeJson, NodeView};
use hydrascale_proto::state::v1::PruneNodes;
use hydrascale_state::{PRUNE_AFTER_MIN, PRUNED_MAX, Part, PruneRule, tag_problem};
use hydrascale_types::{NodeId, parse_prometheus_duration};

use super::nodes::user_filter;
use crate::blocking::run_blocking;
use crate::body::parse_id;
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::routes::{Path, Routes};

pub(crate) fn routes() -> Routes {
    Routes::default().serve(endpoints::PREVIEW_PRUNE, preview).serve(endpoints::PRUNE_NODES, prune)
}

async fn preview(call: Call, _: Path<0>, _: NoBody) -> ApiResult<PrunePreview> {
    let state = call.state();
    let params = call.params()?;
    let not_seen = parse_not_seen(params.text("notSeen").unwrap_or_default(), "query.notSeen")?;
    let trusts_last_seen = params.flag("trustLastSeen")?;
    let user = user_filter(&call, &state, &params)?;
    let now = call.now();
    if let Some(problem) = params.text("tag").and_then(tag_problem) {
        return Err(ApiError::bad_request(problem).at("query.tag"));
    }
    let list = move || {
        let rule = |trusts_last_seen| PruneRule {
            not_seen,
            trusts_last_seen,
            caller: Some(&call.caller().authority),
        };
        let tag = params.text("tag");
        let (due, unconfirmed): (Vec<_>, Vec<_>) = state
            .nodes()
            .filter(|node| user.is_none() || node.user_id == user)
            .filter(|node| tag.is_none_or(|tag| node.tags.iter().any(|held| held == tag)))
            .filter(|node| state.is_prunable(node, &rule(true), now))
            .partition(|node| state.is_prunable(node, &rule(trusts_last_seen), now));
        let nodes = due.into_iter().map(|node| NodeJson::new(&state, node, NodeView::Single, now));
        PrunePreview { nodes: nodes.collect(), unconfirmed: unconfirmed.len() as u64 }
    };
    run_blocking(list).await
}

async fn prune(mut call: Call, _: Path<0>, body: PruneRequest) -> ApiResult<PruneResponse> {
    let before = call.state_for([]);
    let not_seen = parse_not_seen(&body.not_seen, "body.notSeen")?;
    let mut ids = body
        .node_ids
        .iter()
        .map(|id| parse_id(id.as_str(), "body.nodeIds"))
        .collect::<Result<Vec<u64>, _>>()?;
    ids.sort_unstable();
    ids.dedup();
    if ids.is_empty() {
        let detail = "nodeIds is empty: send the ids that GET /api/v1/node/prune lists";
        return Err(ApiError::bad_request(detail).at("body.nodeIds"));
    }
    call.depend_on(ids.iter().copied().map(Part::Node));
    call.set_target(format!("not seen for {}", body.not_seen));
    if body.trust_last_seen {
        call.extend_target("by last seen");
    }
    // A dry run takes all batches at once, because their effects depend on each other.
    let batch_len = if call.is_dry_run() { PRUNED_MAX } else { ids.len() };
    for batch in ids.chunks(batch_len) {
        let op = PruneNodes {
            node_ids: batch.to_vec(),
            not_seen_ms: Some(u64::try_from(not_seen.as_millis()).unwrap_or(u64::MAX)),
            trusts_last_seen: body.trust_last_seen,
            replica_id: call.replica_id().0,
        };
        call.propose(op).await?;
    }
    let after = call.newest_state();
    let is_deleted = |id: NodeId| after.node(id).is_none() || after.awaits_deletion(id);
    ids.retain(|id| before.node(NodeId(*id)).is_some() && is_deleted(NodeId(*id)));
    let deleted = ids.into_iter().map(IdText::from).collect();
    Ok(PruneResponse { deleted })
}

fn parse_not_seen(text: &str, location: &str) -> ApiResult<Duration> {
    let invalid = || {
        let shown = format!("{text:.64}");
        let detail = format!("invalid offline period {shown:?}: must be at least 1d, such as 90d");
        ApiError::bad_request(detail).at(location.to_owned())
    };
    let time = parse_prometheus_duration(text).ok();
    time.filter(|time| *time >= PRUNE_AFTER_MIN).ok_or_else(invalid)
}

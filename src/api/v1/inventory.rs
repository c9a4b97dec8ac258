//! Routes `/inventory`, `/node/{id}/connection` and `/funnel`.

mod chunks;
mod facets;
mod filter;
mod search;
#[cfg(test)]
mod tests;

use axum::http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use hydrascale_api_types::NoBody;
use hydrascale_api_types::inventory::{
    self as endpoints, ChangesRequest, ConnectionResponse, FunnelProblemJson, FunnelResponse,
    NodeConnection,
};
use hydrascale_state::Node;

pub(crate) use self::chunks::Chunks;
use self::search::Search;
use super::nodes::find;
use crate::blocking::run_blocking;
use crate::body::RawBody;
use crate::call::Call;
use crate::error::{ApiError, ApiResult, ErrorKind};
use crate::routes::{Path, Routes};

/// The fastest regular level, which already reduces a list to less than a tenth.
const ZSTD_LEVEL: i32 = 1;

pub(crate) fn routes() -> Routes {
    Routes::default()
        .serve_raw(endpoints::SEARCH_NODES, search)
        .serve_raw(endpoints::LIST_NODE_CHANGES, changes)
        .serve(endpoints::GET_NODE_CONNECTION, connection)
        .serve(endpoints::GET_FUNNEL, funnel)
}

async fn search(call: Call, _: Path<0>, _: RawBody<NoBody>) -> ApiResult<Response> {
    let search = Search::of(&call.params()?, !call.caller().is_limited_key())?;
    let is_lookup = search.is_lookup();
    let state = call.state();
    let respond = respond_with(call.clone(), move |call| {
        let base_domain = &call.streams().config().dns.base_domain;
        let sees = |node: &Node| call.caller().sees(node.user_id, &node.tags);
        serde_json::to_vec(&search.run(&state, base_domain, call.now(), sees))
    });
    match is_lookup {
        true => respond.await,
        false => Ok(call.run_as_expensive(async { respond.await.into_response() }).await),
    }
}

async fn changes(call: Call, _: Path<0>, body: RawBody<ChangesRequest>) -> ApiResult<Response> {
    let body = body.json().await?;
    let mut chunks = call.inventory().lock_owned().await;
    respond_with(call, move |call| {
        chunks.update(call.newest_state(), &call.streams().config().dns.base_domain)?;
        chunks.changes(body.known.unwrap_or_default())
    })
    .await
}

/// Runs `encode` on a blocking thread, and compresses its JSON if the caller accepts that.
async fn respond_with(
    call: Call,
    encode: impl FnOnce(&Call) -> serde_json::Result<Vec<u8>> + Send + 'static,
) -> ApiResult<Response> {
    let accepted = call.headers().get(ACCEPT_ENCODING).and_then(|header| header.to_str().ok());
    let compress =
        accepted.is_some_and(|list| list.split(',').any(|encoding| encoding.trim() == "zstd"));
    let encode = move || {
        let json = encode(&call)?;
        if compress { zstd::bulk::compress(&json, ZSTD_LEVEL) } else { Ok(json) }
    };
    let body = run_blocking(encode).await?.map_err(|error| {
        ApiError::new(ErrorKind::Internal, format!("cannot encode a node: {error}"))
    })?;
    let encoding = compress.then_some([(CONTENT_ENCODING, "zstd")]);
    Ok(([(CONTENT_TYPE, "application/json")], encoding, body).into_response())
}

async fn connection(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<ConnectionResponse> {
    let state = call.state();
    let stream = state.map_stream(find(&state, &id)?.id);
    let connection = stream.and_then(|stream| {
        let replica = state.replica(stream.replica)?;
        let is_running = replica.incarnation == stream.incarnation && replica.down_since.is_none();
        (is_running && stream.closed_at.is_none()).then(|| NodeConnection {
            replica: if state.is_first() { replica.name.clone() } else { "server".to_owned() },
            since: stream.opened_at,
        })
    });
    Ok(ConnectionResponse { connection })
}

async fn funnel(call: Call, _: Path<0>, _: NoBody) -> ApiResult<FunnelResponse> {
    let input = call.netmap_input().await?;
    let node_ids = input.funnel_nodes().map(|node| node.id.to_string()).collect();
    let problems = input
        .funnel_problems()
        .map(|(id, problem)| FunnelProblemJson {
            node_id: id.to_string(),
            message: problem.text().to_owned(),
        })
        .collect();
    Ok(FunnelResponse { node_ids, problems })
}

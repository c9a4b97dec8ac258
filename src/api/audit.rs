//! Route `GET /audit`.

use axum::{Json, Router, routing};
use hydrascale_core::state::State;
use hydrascale_core::types::{ReplicaId, Timestamp};
use hydrascale_proto::state::v1::{AuditEntry, AuditRow};
use serde::Serialize;
use utoipa::ToSchema;

use super::blocking::run_blocking;
use super::body::Params;
use super::error::ApiError;
use super::schema::Time;
use super::state::{ApiState, ReadState};

/// Default number of records in a page.
const LIMIT: usize = 100;
/// Maximum number of records in a page, which is then at most about 1 MB.
const LIMIT_MAX: usize = 1000;

pub(super) fn routes() -> Router<ApiState> {
    Router::new().route("/audit", routing::get(list))
}

#[derive(Serialize, ToSchema)]
pub(super) struct RecordsResponse {
    records: Vec<RecordJson>,
    /// Value of `before` for the next page; absent on the last one.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = AuditRecord)]
struct RecordJson {
    id: String,
    #[schema(value_type = Time)]
    time: Timestamp,
    actor: String,
    source: String,
    replica: String,
    action: String,
    target: String,
    result: &'static str,
    reason: String,
    count: u64,
}

impl RecordJson {
    fn new(state: &State, row: &AuditRow, entry: &AuditEntry) -> Self {
        let replica = state.replica(ReplicaId(entry.replica_id));
        let target = match entry.action.split_once('.') {
            Some((kind, _)) if entry.target.is_empty() && row.object_id != 0 => {
                format!("{kind} {}", row.object_id)
            }
            Some(_) | None => entry.target.clone(),
        };
        Self {
            id: row.id.to_string(),
            time: Timestamp::from_unix_ms(row.at_ms),
            actor: entry.actor.clone(),
            source: entry.source.clone(),
            replica: replica.map_or_else(|| entry.replica_id.to_string(), |it| it.name.clone()),
            action: entry.action.clone(),
            target,
            result: match entry.refusal {
                Some(_) => "refused",
                None if entry.requested => "requested",
                None => "done",
            },
            reason: entry.refusal.clone().unwrap_or_default(),
            count: entry.count,
        }
    }
}

/// Lists records, the newest first. The filters `actor`, `action` and `target` match substrings.
async fn list(
    ReadState(state): ReadState,
    params: Params,
) -> Result<Json<RecordsResponse>, ApiError> {
    run_blocking(move || build_page(&state, &params))
        .await?
        .map(Json)
}

fn build_page(state: &State, params: &Params) -> Result<RecordsResponse, ApiError> {
    let limit = params.parsed("limit", "a whole number")?.unwrap_or(LIMIT);
    if !(1..=LIMIT_MAX).contains(&limit) {
        let detail = format!("invalid limit {limit}: must be between 1 and {LIMIT_MAX}");
        return Err(ApiError::bad_request(detail).at("query.limit"));
    }
    if !matches!(
        params.text("result"),
        None | Some("done" | "requested" | "refused")
    ) {
        let detail = "result must be done, requested or refused";
        return Err(ApiError::bad_request(detail).at("query.result"));
    }
    let since: Option<Timestamp> = params.parsed("since", "a time in RFC 3339")?;
    let has = |name: &str, text: &str| params.text(name).is_none_or(|part| text.contains(part));
    let mut found = state
        .audit_log()
        .before(params.id("before")?.unwrap_or(u64::MAX))
        .filter_map(|row| Some(RecordJson::new(state, row, row.entry.as_ref()?)))
        .take_while(|record| Some(record.time) >= since)
        .filter(|record| has("actor", &record.actor) && has("action", &record.action))
        .filter(|record| has("target", &record.target) && has("result", record.result));
    let records: Vec<RecordJson> = found.by_ref().take(limit).collect();
    let last = records.last().filter(|_| found.next().is_some());
    let next = last.map(|record| record.id.clone());
    Ok(RecordsResponse { records, next })
}

//! Routes that report access: at present, at a past time, and during a period.

use hydrascale_api_types::NoBody;
use hydrascale_api_types::access::ReportResponse;
use hydrascale_api_types::access_history::{AccessCause, AccessHistory, AccessPeriod};
use hydrascale_cluster::Limit;
use hydrascale_policy::explain::{
    AccessReport, PeriodRow, ReportError, ReportQuery, Tenure, complete_since, past_report,
    period_report, report_with_usage,
};
use hydrascale_state::ReplayCause;
use hydrascale_state::rights::{Area, Rights};
use hydrascale_types::Timestamp;

use crate::blocking::run_blocking;
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::routes::Path;
use crate::v1::archive::observations;

/// Areas whose objects a report names.
const NAMED_AREAS: [Area; 4] = [Area::Policy, Area::Users, Area::Devices, Area::Services];

pub(super) async fn get(call: Call, _: Path<0>, _: NoBody) -> ApiResult<ReportResponse> {
    let query = query_of(&call)?;
    let unused_since = time_of(&call, "unusedSince")?;
    let can_read = call.caller().require(Rights::read(Area::Audit), "the last use of access");
    let seen = if can_read.is_ok() { observations(&call).await? } else { None };
    if unused_since.is_some() && seen.is_none() {
        can_read?;
        let detail = "unused access is known only with connection logs: turn on the setting \
                      connection_logs.enabled, and run agents on the servers";
        return Err(ApiError::bad_request(detail).at("query.unusedSince"));
    }
    let input = call.netmap_input().await?;
    let now = call.now();
    let report = move || report_with_usage(&input.engine, &input.state, &query, seen, now);
    let mut report = evaluate(&call, "query", report).await?;
    if let Some(since) = unused_since {
        keep_unused(&mut report, since);
    }
    Ok(ReportResponse(report))
}

/// Keeps the access that somebody holds, and is known not to have used since a time.
fn keep_unused(report: &mut AccessReport, since: Timestamp) {
    let mut unknown = 0;
    report.rows.retain(|row| {
        let Some(usage) = row.usage.filter(|_| row.access != Tenure::Requestable) else {
            return false;
        };
        let is_unused = usage.unused_since.is_some_and(|from| from <= since);
        unknown += usize::from(!is_unused && usage.last_used <= Some(since));
        is_unused
    });
    report.warnings.extend((unknown > 0).then(|| {
        format!(
            "rows that are left out because their use is unknown: {unknown}; the holder is newer than \
             the period, or agents have not seen all of that traffic throughout it"
        )
    }));
}

pub(super) async fn past(call: Call, _: Path<0>, _: NoBody) -> ApiResult<ReportResponse> {
    let query = query_of(&call)?;
    let Some(at) = time_of(&call, "at")?.filter(|at| *at <= call.now()) else {
        return Err(ApiError::bad_request("give a time that is not in the future").at("query.at"));
    };
    let state = call.state();
    evaluate(&call, "query", move || past_report(&state, &query, at)).await.map(ReportResponse)
}

pub(super) async fn history(call: Call, _: Path<0>, _: NoBody) -> ApiResult<AccessHistory> {
    let query = query_of(&call)?;
    let state = call.state();
    let now = call.now();
    let until = time_of(&call, "until")?.map_or(now, |until| until.min(now));
    let wanted = time_of(&call, "since")?;
    if wanted > Some(until) {
        let detail = "the period must start before its end, and not in the future";
        return Err(ApiError::bad_request(detail).at("query.since"));
    }
    let since = wanted.or_else(|| state.access_history().since()).unwrap_or(until);
    let complete_since = complete_since(&state).unwrap_or(now);
    let report =
        evaluate(&call, "query", move || period_report(&state, &query, [since, until])).await?;
    let rows = report.rows.into_iter().map(render_period).collect();
    Ok(AccessHistory {
        since: report.since,
        until,
        complete_since,
        rows,
        warnings: report.warnings,
    })
}

/// Refuses a caller who may not read everything that a report names.
pub(super) fn require_named_areas(call: &Call, action: &str) -> ApiResult<()> {
    NAMED_AREAS.into_iter().try_for_each(|area| call.caller().require(Rights::read(area), action))
}

fn query_of(call: &Call) -> ApiResult<ReportQuery> {
    require_named_areas(call, "an access report")?;
    let params = call.params()?;
    let [destination, user, group, proto] =
        ["destination", "user", "group", "proto"].map(|name| params.text(name).map(str::to_owned));
    Ok(ReportQuery { destination, user, group, proto })
}

pub(crate) fn time_of(call: &Call, name: &str) -> ApiResult<Option<Timestamp>> {
    call.params()?.parsed(name, "a time in RFC 3339")
}

/// Runs a report on a blocking thread. `location` is the part of the request that selects it.
pub(super) async fn evaluate<T: Send + 'static>(
    call: &Call,
    location: &str,
    report: impl FnOnce() -> Result<T, ReportError> + Send + 'static,
) -> ApiResult<T> {
    let result = run_blocking(report).await?;
    if matches!(result, Err(ReportError::TooLarge(_))) {
        call.count_limit(Limit::AccessReport);
    }
    result.map_err(|error| ApiError::bad_request(error.to_string()).at(location))
}

fn render_period(period: PeriodRow) -> AccessPeriod {
    let PeriodRow { row, policy_version, request, start, granted, end } = period;
    let cause = |cause: ReplayCause| AccessCause {
        change: cause.text,
        author: cause.author,
        reason: cause.reason,
        record: cause.record.map(|id| id.to_string()),
    };
    let (end, ended) = end.unzip();
    let reason =
        request.map(|request| request.1).or_else(|| Some(granted.as_ref()?.reason.clone()));
    AccessPeriod {
        approver: row.approvers.join(", "),
        reason: reason.unwrap_or_default(),
        granted: granted.map(cause),
        ended: ended.map(cause),
        access: row,
        policy_version,
        start,
        end,
    }
}

//! Route `/access/report`.

use hydrascale_api_types::NoBody;
use hydrascale_api_types::access::ReportResponse;
use hydrascale_cluster::Limit;
use hydrascale_policy::explain::{ReportError, ReportQuery, access_report};
use hydrascale_state::rights::{Area, Rights};

use crate::blocking::run_blocking;
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::routes::Path;

/// Areas whose objects a report names, in addition to the policy.
const NAMED_AREAS: [Area; 3] = [Area::Users, Area::Devices, Area::Services];

pub(super) async fn get(call: Call, _: Path<0>, _: NoBody) -> ApiResult<ReportResponse> {
    for area in NAMED_AREAS {
        call.caller().require(Rights::read(area), "an access report")?;
    }
    let params = call.params()?;
    let [destination, user, group, proto] =
        ["destination", "user", "group", "proto"].map(|name| params.text(name).map(str::to_owned));
    let query = ReportQuery { destination, user, group, proto };
    let input = call.netmap_input().await?;
    let now = call.now();
    let report =
        run_blocking(move || access_report(&input.engine, &input.state, &query, now)).await?;
    if matches!(report, Err(ReportError::TooLarge(_))) {
        call.count_limit(Limit::AccessReport);
    }
    report.map(ReportResponse).map_err(|error| ApiError::bad_request(error.to_string()).at("query"))
}

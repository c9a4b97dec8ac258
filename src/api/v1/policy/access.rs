//! Routes that evaluate a policy: its names, who can reach whom, and what a draft would change.

use hydrascale_api_types::NoBody;
use hydrascale_api_types::policy::{AccessResponse, PolicyNames, PolicyRequest, Preview};
use hydrascale_cluster::attach_references;
use hydrascale_policy::explain::{AccessFilter, access, policy_names};
use hydrascale_proto::state::v1::SetPolicy;
use hydrascale_state::rights::{Area, Rights};
use serde_json::Value;

use super::validate;
use crate::blocking::run_blocking;
use crate::call::Call;
use crate::dry_run::Outcome;
use crate::error::ApiResult;
use crate::routes::Path;

pub(super) async fn names(call: Call, _: Path<0>, _: NoBody) -> ApiResult<PolicyNames> {
    let input = call.netmap_input().await?;
    let mut names = run_blocking(move || policy_names(&input.engine, &input.state)).await?;
    if !call.caller().rights().covers(Rights::read(Area::Services)) {
        names.services.clear();
    }
    Ok(PolicyNames {
        tags: names.tags,
        defines_all_tags: names.defines_all_tags,
        groups: names.groups,
        funnel: names.funnel,
        funnel_ingresses: names.funnel_ingresses,
        services: names.services,
    })
}

pub(super) async fn list(call: Call, _: Path<0>, _: NoBody) -> ApiResult<AccessResponse> {
    let params = call.params()?;
    let filter = AccessFilter {
        name: params.text("of").map(str::to_owned),
        port: params.parsed("port", "a number from 0 to 65535")?,
        includes_idle: params.flag("idle")?,
    };
    let input = call.netmap_input().await?;
    let now = call.now();
    let list = run_blocking(move || access(&input.engine, &input.state, &filter, now)).await?;
    Ok(AccessResponse(list))
}

/// Makes a dry run of a policy. Unlike the dry run of `PUT /policy`, it needs only read access, and
/// also works if the policy comes from a file.
pub(super) async fn preview(call: Call, _: Path<0>, body: PolicyRequest) -> ApiResult<Preview> {
    let (call, copy) = call.on_copy().await;
    let (text, checked) = validate(&call, call.state(), body.policy, None).await?;
    let warnings = checked.warnings.lines();
    let op = attach_references(SetPolicy { text, ..SetPolicy::default() }, checked.references);
    copy.apply(call.now(), move |sandbox| sandbox.apply(op.into())).await?;
    run_blocking(move || {
        let outcome = Outcome::of(&call, &copy);
        let [gained, lost] = outcome.comparison.cited();
        Preview { gained, lost, warnings, dry_run: outcome.describe(&call, Value::Null) }
    })
    .await
}

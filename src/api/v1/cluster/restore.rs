//! Restore of one tailnet from an uploaded backup.

use axum::Json;
use axum::response::{IntoResponse, Response};
use hydrascale_api_types::File;
use hydrascale_api_types::restore::RestoreSummary;
use hydrascale_cluster::backup::{SavedState, preview_restore};
use hydrascale_cluster::secrets::encryption::decrypt;
use hydrascale_cluster::unseal_noise_key;
use hydrascale_delivery::Field;
use hydrascale_machine::FEATURE_LEVELS;
use hydrascale_state::{RestorePlan, State, Undelete};

use crate::blocking::run_blocking;
use crate::body::RawBody;
use crate::call::Call;
use crate::error::{ApiError, ApiResult, ErrorKind};
use crate::routes::Path;

/// Restore that is verified and planned.
struct Prepared {
    backup: Box<State>,
    plan: RestorePlan,
    summary: RestoreSummary,
    audit_target: String,
}

pub(super) async fn post(
    mut call: Call,
    [name]: Path<1>,
    body: RawBody<File>,
) -> ApiResult<Response> {
    let params = call.params()?;
    let dry_run = params.flag("dryRun")?;
    let expected = "a list of nodes, users, node:ID and user:ID";
    let undelete: Undelete = params.parsed("undelete", expected)?.unwrap_or_default();
    let upload = body.slow_bytes().await;
    if upload.is_err() {
        call.operations()?.count_refused_upload();
    }
    let bytes = upload?;
    let planner = call.clone();
    let planning = move || prepare(&planner, &bytes, &name, &undelete, dry_run);
    let prepared = run_blocking(planning).await??;
    if !dry_run {
        call.set_target(prepared.audit_target);
        call.operations()?.restore_tailnet(&prepared.backup, &prepared.plan).await?;
    }
    Ok(Json(prepared.summary).into_response())
}

fn prepare(
    call: &Call,
    bytes: &[u8],
    name: &str,
    undelete: &Undelete,
    dry_run: bool,
) -> ApiResult<Prepared> {
    let saved = SavedState::of_backup(bytes)
        .map_err(|error| ApiError::bad_request(error.to_string()).at("body"))?;
    // Replicas of the previous version could not load the rows of a higher level.
    if let Some(level) = call.status().feature_level.filter(|level| *level < saved.level) {
        return Err(ApiError::bad_request(format!(
            "the backup has feature level {}, but the cluster has {level}: finish the upgrade \
             first, as `cluster upgrade status` describes",
            saved.level
        )));
    }
    let live = call.tailnets();
    // The tailnet may have been renamed or removed since the backup.
    let by_id = live.find(name).and_then(|tailnet| saved.tailnets.get(tailnet.id()));
    let found = by_id.or_else(|| saved.tailnets.find(name)).ok_or_else(|| {
        ApiError::not_found(format!("the backup has no tailnet {name:.64}; use another backup"))
    })?;
    let mut backup = Box::new(State::clone(found));
    if call.status().feature_level > Some(saved.level.max(FEATURE_LEVELS.min)) {
        backup.migrate(call.now());
    }
    let is_removed = live.get(backup.id()).is_none_or(|tailnet| tailnet.awaits_restore());
    let has_lost_secrets = is_removed && !can_decrypt(call, live.first(), &backup)?;
    if has_lost_secrets {
        backup.replace_noise_key(&axum::body::Bytes::new(), call.now());
    }
    if let Some(obstacle) = undelete.obstacle(&backup, live.get(backup.id()).map(AsRef::as_ref)) {
        return Err(ApiError::bad_request(obstacle));
    }
    let changed_at = saved.changed_at();
    let plan = live.plan_restore(&backup, changed_at, undelete, call.now())?;
    let mut summary = RestoreSummary::new(plan.report.clone(), is_removed.then_some(changed_at));
    if has_lost_secrets {
        let lost = "webhooks, log streams, refresh tokens and the identity token signing key: the cluster has \
             new keys";
        summary.conflicts.push(lost.to_owned());
    }
    if dry_run {
        summary.effects.push(preview_restore(&live, &backup, &plan, call.now())?);
    }
    let caller = call.caller();
    let own_name = caller.key.as_ref().map_or(caller.name.as_str(), |key| key.prefix.as_str());
    mark_own_credential(&mut summary.removed, own_name);
    let audit_target = format!("tailnet {name:.63}, as of {changed_at}");
    Ok(Prepared { backup, plan, summary, audit_target })
}

/// Adds a warning to the line about the caller's credential, given its prefix or name.
fn mark_own_credential(removed: &mut [String], own_name: &str) {
    if let Some(line) = removed.iter_mut().find(|line| line.ends_with(own_name)) {
        line.push_str(
            " (WARNING: you are using this credential; afterwards, run `hydrascale apikeys create` \
             on a replica)",
        );
    }
}

/// Returns false if the cluster has replaced the Noise key that encrypts the secrets of `backup`.
/// The backup's own copy of that key may be sealed under a key that no longer exists.
fn can_decrypt(call: &Call, first: &State, backup: &State) -> ApiResult<bool> {
    let Some(entry) = backup.entry() else { return Ok(true) };
    let current = State::of_additional_tailnet(first, entry);
    let Ok(Some(key)) = unseal_noise_key(&call.operations()?.sealing_keys(), &current) else {
        let detail = "this replica cannot read the Noise key; try again or use another replica";
        return Err(ApiError::new(ErrorKind::Unavailable, detail));
    };
    let signer = backup.token_keys().and_then(|keys| keys.current.as_ref());
    let mut webhooks = backup.webhooks().iter();
    Ok(signer.is_none_or(|signer| decrypt(&key, &signer.id, &signer.encrypted_private_key).is_ok())
        && webhooks.all(|webhook| call.webhooks().decrypt(&current, Field::Url, webhook).is_ok())
        && backup
            .log_streams()
            .all(|row| call.webhooks().decrypt_destination(&current, row).is_ok()))
}

#[cfg(test)]
mod tests {
    use hydrascale_state::testing::{Tailnet, op};

    use super::*;

    #[test]
    fn the_summary_warns_if_the_callers_key_is_removed() {
        let mut net = Tailnet::new();
        let backup = net.state.clone();
        net.ok(op::api_key(1, None, &[]));
        net.ok(op::api_key(2, None, &[]));
        let plan =
            net.state.plan_restore(&backup, net.now, &Undelete::default(), net.now, &|_| false);
        let mut removed = plan.unwrap().report.removed;
        mark_own_credential(&mut removed, &net.state.api_key(2).unwrap().prefix);
        assert_eq!(
            Vec::from_iter(removed.iter().map(|line| line.contains("WARNING"))),
            [false, true]
        );
    }
}

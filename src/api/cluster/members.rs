//! Routes for membership changes. Any replica accepts them, and they may be repeated.

use axum::Json;
use axum::extract::{Path, State as AxumState};
use hydrascale_api_types::cluster::{
    ChangeMember, DemoteMember, MembershipChanged, ReplaceMember, TransferLeadership,
};
use hydrascale_cluster::MemberChange;
use hydrascale_types::ReplicaId;

use super::super::body::{JsonBody, parse_id};
use super::super::error::ApiError;
use super::super::state::ApiState;

fn changed(api: &ApiState, leader: ReplicaId) -> Json<MembershipChanged> {
    Json(MembershipChanged { leader, membership_index: api.cluster.status().membership_index })
}

/// Makes a replica a voter, once it has caught up.
pub(super) async fn promote(
    api: AxumState<ApiState>,
    id: Path<String>,
    body: JsonBody<ChangeMember>,
) -> Result<Json<MembershipChanged>, ApiError> {
    change(api, &id, body.0, MemberChange::Promote).await
}

pub(super) async fn demote(
    api: AxumState<ApiState>,
    id: Path<String>,
    JsonBody(body): JsonBody<DemoteMember>,
) -> Result<Json<MembershipChanged>, ApiError> {
    let DemoteMember { spare, expected_membership } = body;
    let role = if spare { MemberChange::Spare } else { MemberChange::Demote };
    change(api, &id, ChangeMember { expected_membership }, role).await
}

/// Removes a replica permanently; it stops when it learns of the removal.
pub(super) async fn remove(
    api: AxumState<ApiState>,
    id: Path<String>,
    body: JsonBody<ChangeMember>,
) -> Result<Json<MembershipChanged>, ApiError> {
    change(api, &id, body.0, MemberChange::Remove).await
}

async fn change(
    AxumState(api): AxumState<ApiState>,
    id: &str,
    body: ChangeMember,
    change: impl FnOnce(ReplicaId) -> MemberChange,
) -> Result<Json<MembershipChanged>, ApiError> {
    let change = change(ReplicaId(parse_id(id, "path.id")?));
    let expected = body.expected_membership;
    let leader = api.cluster.change_member(change, expected).await?;
    Ok(changed(&api, leader))
}

/// Replaces a replica with another one and removes it permanently.
pub(super) async fn replace(
    AxumState(api): AxumState<ApiState>,
    Path(id): Path<String>,
    JsonBody(body): JsonBody<ReplaceMember>,
) -> Result<Json<MembershipChanged>, ApiError> {
    let change =
        MemberChange::Replace { id: ReplicaId(parse_id(&id, "path.id")?), with: body.with };
    let expected = body.expected_membership;
    let leader = api.cluster.change_member(change, expected).await?;
    Ok(changed(&api, leader))
}

/// Moves the clients of a replica to other replicas; it accepts no new ones until `undrain`.
pub(super) async fn drain(
    api: AxumState<ApiState>,
    id: Path<String>,
) -> Result<Json<MembershipChanged>, ApiError> {
    set_drained(api, &id, true).await
}

pub(super) async fn undrain(
    api: AxumState<ApiState>,
    id: Path<String>,
) -> Result<Json<MembershipChanged>, ApiError> {
    set_drained(api, &id, false).await
}

async fn set_drained(
    AxumState(api): AxumState<ApiState>,
    id: &str,
    drained: bool,
) -> Result<Json<MembershipChanged>, ApiError> {
    let id = ReplicaId(parse_id(id, "path.id")?);
    api.cluster.set_drained(id, drained).await?;
    let leader = api.cluster.status().leader.unwrap_or_default();
    Ok(changed(&api, leader))
}

/// Transfers leadership to the given replica, or to the one where the transfer costs least.
pub(super) async fn lead(
    AxumState(api): AxumState<ApiState>,
    JsonBody(body): JsonBody<TransferLeadership>,
) -> Result<Json<MembershipChanged>, ApiError> {
    let leader = api.cluster.transfer_leadership(body.to).await?;
    Ok(changed(&api, leader))
}

//! Routes for membership changes. Any replica accepts them, and they may be repeated.

use hydrascale_api_types::NoBody;
use hydrascale_api_types::cluster::{
    ChangeMember, DemoteMember, MembershipChanged, ReplaceMember, TransferLeadership,
};
use hydrascale_cluster::MemberChange;
use hydrascale_types::ReplicaId;

use crate::body::parse_id;
use crate::call::Call;
use crate::error::ApiResult;
use crate::routes::Path;

fn changed(call: &Call, leader: ReplicaId) -> MembershipChanged {
    MembershipChanged { leader, membership_index: call.status().membership_index }
}

/// Makes a replica a voter, once it has caught up.
pub(super) async fn promote(
    call: Call,
    [id]: Path<1>,
    body: ChangeMember,
) -> ApiResult<MembershipChanged> {
    change(&call, &id, body, MemberChange::Promote).await
}

pub(super) async fn demote(
    call: Call,
    [id]: Path<1>,
    body: DemoteMember,
) -> ApiResult<MembershipChanged> {
    let DemoteMember { spare, expected_membership } = body;
    let role = if spare { MemberChange::Spare } else { MemberChange::Demote };
    change(&call, &id, ChangeMember { expected_membership }, role).await
}

/// Removes a replica permanently; it stops when it learns of the removal.
pub(super) async fn remove(
    call: Call,
    [id]: Path<1>,
    body: ChangeMember,
) -> ApiResult<MembershipChanged> {
    change(&call, &id, body, MemberChange::Remove).await
}

async fn change(
    call: &Call,
    id: &str,
    body: ChangeMember,
    change: impl FnOnce(ReplicaId) -> MemberChange,
) -> ApiResult<MembershipChanged> {
    let change = change(ReplicaId(parse_id(id, "path.id")?));
    let expected = body.expected_membership;
    let leader = call.operations()?.change_member(change, expected).await?;
    Ok(changed(call, leader))
}

/// Replaces a replica with another one and removes it permanently.
pub(super) async fn replace(
    call: Call,
    [id]: Path<1>,
    body: ReplaceMember,
) -> ApiResult<MembershipChanged> {
    let change =
        MemberChange::Replace { id: ReplicaId(parse_id(&id, "path.id")?), with: body.with };
    let expected = body.expected_membership;
    let leader = call.operations()?.change_member(change, expected).await?;
    Ok(changed(&call, leader))
}

/// Moves the clients of a replica to other replicas; it accepts no new ones until `undrain`.
pub(super) async fn drain(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<MembershipChanged> {
    set_drained(&call, &id, true).await
}

pub(super) async fn undrain(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<MembershipChanged> {
    set_drained(&call, &id, false).await
}

async fn set_drained(call: &Call, id: &str, drained: bool) -> ApiResult<MembershipChanged> {
    let id = ReplicaId(parse_id(id, "path.id")?);
    call.propose(call.drain_command(id, drained)?).await?;
    let leader = call.status().leader.unwrap_or_default();
    Ok(changed(call, leader))
}

/// Transfers leadership to the given replica, or to the one where the transfer costs least.
pub(super) async fn lead(
    call: Call,
    _: Path<0>,
    body: TransferLeadership,
) -> ApiResult<MembershipChanged> {
    let leader = call.operations()?.transfer_leadership(body.to).await?;
    Ok(changed(&call, leader))
}

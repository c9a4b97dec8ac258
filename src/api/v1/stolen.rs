//! Deletion of a stolen device.

use hydrascale_api_types::nodes::{StolenResponse, UsedKey};
use hydrascale_api_types::{NoBody, PreAuthKeyJson};
use hydrascale_proto::state::v1::DeleteStolenNode;
use hydrascale_state::{Entity, State};
use hydrascale_types::{MachineKey, NodeId};

use crate::body::parse_id;
use crate::call::Call;
use crate::error::ApiResult;
use crate::routes::Path;

pub(super) async fn delete(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<StolenResponse> {
    let node_id = parse_id(&id, "path.nodeId")?;
    // No change that the thief makes to the node may delay its deletion.
    let before = call.state_for([]);
    call.propose(DeleteStolenNode { node_id, by_owner: false }).await?;
    let deleted = || Some(before.deleted_node(NodeId(node_id))?.row.machine_key);
    let device = before.node(NodeId(node_id)).map(|node| node.machine_key).or_else(deleted);
    Ok(device.map(|key| describe(&call, &before, key)).unwrap_or_default())
}

fn describe(call: &Call, before: &State, device: MachineKey) -> StolenResponse {
    let after = call.newest_state();
    let mut response = StolenResponse::default();
    if !after.is_device_stolen(device) {
        let warning = match after.nodes_by_machine(device).next() {
            Some(_) => {
                "the device can log in again, because it has a node that you cannot delete: ask \
                 an administrator to delete that node as stolen"
            }
            None => {
                "the device can log in again, because the cluster's upgrade is not finished: see \
                 `cluster upgrade status`, and revoke the credentials that the device has"
            }
        };
        response.warnings.push(warning.to_owned());
    }
    let ids = before.pre_auth_keys_of_device(device);
    let keys = ids.into_iter().filter_map(|id| after.pre_auth_key(id));
    for key in keys.filter(|key| call.caller().sees(key.user_id, &key.tags)) {
        let credential = Entity::AuthKey(key.id);
        let shown = PreAuthKeyJson::new(&after, key, None).key;
        let is_valid = after.is_active(&credential, call.now());
        if is_valid {
            response.warnings.push(format!(
                "the device has used the pre-auth key {shown}, with which a thief can add other \
                 devices: revoke it with `credentials revoke {credential}`"
            ));
        }
        let credential = credential.to_string();
        response.pre_auth_keys.push(UsedKey { credential, key: shown, is_valid });
    }
    response
}

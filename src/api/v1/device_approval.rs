//! Routes of device approval.

use hydrascale_api_types::nodes::NodeResponse;
use hydrascale_api_types::nodes::device_approval::{self as endpoints, Setting};
use hydrascale_api_types::{NoBody, NodeView};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{ApproveNode, SetDeviceApproval};
use hydrascale_types::NodeId;

use super::nodes::node_after;
use crate::body::parse_id;
use crate::call::Call;
use crate::error::ApiResult;
use crate::routes::{Path, Routes};

pub(crate) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::GET_DEVICE_APPROVAL, get)
        .serve(endpoints::SET_DEVICE_APPROVAL, set)
}

async fn get(call: Call, _: Path<0>, _: NoBody) -> ApiResult<Setting> {
    let required = call.state().requires_device_approval();
    Ok(Setting { required })
}

async fn set(mut call: Call, _: Path<0>, Setting { required }: Setting) -> ApiResult<Setting> {
    call.set_target(format!("required {required}"));
    let op = Op::SetDeviceApproval(SetDeviceApproval { required });
    call.propose(op).await?;
    Ok(Setting { required })
}

pub(crate) async fn approve(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<NodeResponse> {
    let node_id = parse_id(&id, "path.nodeId")?;
    let op = Op::ApproveNode(ApproveNode { node_id });
    call.propose(op).await?;
    node_after(&call, NodeId(node_id), NodeView::Single)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::testing::TestTailnet;

    #[tokio::test]
    async fn a_new_node_is_listed_as_waiting_until_it_is_approved() {
        let mut tailnet = TestTailnet::new().await;
        tailnet.node("alice", "old", &[]).await;
        let path = "/device-approval";
        tailnet.ok("PUT", path, json!({"required": true})).await;
        assert_ne!(tailnet.call("PUT", path, Some(json!({}))).await.0, 200);
        tailnet.node("bob", "new", &[]).await;
        let waiting = async || tailnet.call("GET", "/node?waiting=true", None).await.1;
        assert_eq!(waiting().await["nodes"][0]["awaitsApproval"], true);
        tailnet.ok("POST", "/node/2/approve", json!({})).await;
        assert_eq!(waiting().await["nodes"], json!([]));
    }
}

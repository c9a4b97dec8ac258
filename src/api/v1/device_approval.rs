//! Approval of a new node.

use hydrascale_api_types::nodes::NodeResponse;
use hydrascale_api_types::{NoBody, NodeView};
use hydrascale_proto::state::v1::ApproveNode;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_types::NodeId;

use super::nodes::node_after;
use crate::body::parse_id;
use crate::call::Call;
use crate::error::ApiResult;
use crate::routes::Path;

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
        tailnet.ok("PATCH", "/settings", json!({"device_approval": true})).await;
        tailnet.node("bob", "new", &[]).await;
        let waiting = async || tailnet.call("GET", "/node?waiting=true", None).await.1;
        assert_eq!(waiting().await["nodes"][0]["awaitsApproval"], true);
        tailnet.ok("POST", "/node/2/approve", json!({})).await;
        assert_eq!(waiting().await["nodes"], json!([]));
    }
}

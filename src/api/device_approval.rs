//! Routes of device approval.

use axum::Json;
use axum::extract::{Path, State as AxumState};
use hydrascale_api_types::NodeView;
use hydrascale_api_types::device_approval::{self as endpoints, Setting};
use hydrascale_api_types::nodes::NodeResponse;
use hydrascale_cluster::AuditEvent;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{ApproveNode, SetDeviceApproval};
use hydrascale_types::NodeId;

use super::body::{JsonBody, parse_id};
use super::error::ApiError;
use super::nodes::node_after;
use super::routes::Routes;
use super::state::{ApiState, ReadState};

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::GET_DEVICE_APPROVAL, get)
        .serve(endpoints::SET_DEVICE_APPROVAL, set)
}

async fn get(ReadState(state): ReadState) -> Json<Setting> {
    let required = state.requires_device_approval();
    Json(Setting { required })
}

async fn set(
    AxumState(api): AxumState<ApiState>,
    JsonBody(Setting { required }): JsonBody<Setting>,
) -> Result<Json<Setting>, ApiError> {
    AuditEvent::set_target(format!("required {required}"));
    let op = Op::SetDeviceApproval(SetDeviceApproval { required });
    api.cluster.propose(op).await?;
    Ok(Json(Setting { required }))
}

pub(super) async fn approve(
    AxumState(api): AxumState<ApiState>,
    Path(id): Path<String>,
) -> Result<Json<NodeResponse>, ApiError> {
    let node_id = parse_id(&id, "path.nodeId")?;
    let op = Op::ApproveNode(ApproveNode { node_id });
    api.cluster.propose(op).await?;
    node_after(&api, NodeId(node_id), NodeView::Single)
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

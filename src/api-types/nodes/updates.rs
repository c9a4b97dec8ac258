//! Versions of the nodes' clients, and requests to update them.

use hydrascale_state::rights::Area::Devices;
use hydrascale_state::{Node, State};
use hydrascale_types::Release;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Method::{Get, Post};
use crate::Permission::{Operate, Read};
use crate::id::id_as_text;
use crate::nodes::NODE_ID;
use crate::parameter::Kind::{Flag, Text};
use crate::parameter::query;
use crate::{Endpoint, NoBody};

pub const LIST_CLIENTS: Endpoint<NoBody, ClientList> =
    Endpoint::v1(Get, "/node/clients", Read(Devices), "node.list_clients")
        .openapi("listNodeClients", "List the versions of clients, and what prevents their update")
        .parameters(&[
            query("nodeIds", Text, "Only these nodes, separated by commas."),
            query("allowOutage", Flag, "As for updateNodeClient."),
        ])
        .expensive();

pub const UPDATE_CLIENT: Endpoint<UpdateRequest, UpdateResponse, 1> =
    Endpoint::v1(Post, "/node/{id}/update", Operate(Devices), "node.update_client")
        .sentence("asked", "ask % to update its client")
        .openapi("updateNodeClient", "Ask a client to install its latest version")
        .parameters(&[NODE_ID]);

/// Returns the version that clients should have at least.
pub fn recommended_release(state: &State) -> Option<Release> {
    state.settings().and_then(|settings| settings.recommended_release.max(settings.minimum_release))
}

/// Returns the recommended version if the node is known to run an older one.
pub fn missing_release(state: &State, node: &Node) -> Option<Release> {
    let recommended = recommended_release(state)?;
    (Release::parse(&node.hostinfo.ipn_version)? < recommended).then_some(recommended)
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct ClientList {
    pub clients: Vec<NodeClient>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodeClient {
    #[serde(with = "id_as_text")]
    #[schema(value_type = String)]
    pub node_id: u64,
    pub name: String,
    /// Such as 1.102.5; empty if the node does not report an official version.
    pub version: String,
    pub online: bool,
    /// Subnets that the node can route.
    pub subnets: Vec<String>,
    /// Why the node cannot be asked to update now, and what to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<String>,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct UpdateRequest {
    /// Also updates the last working router of a subnet.
    pub allow_outage: bool,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct UpdateResponse {
    /// Why the update has certainly not started, and what to do. Otherwise, watch the node's
    /// version: a client can restart before it answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
}

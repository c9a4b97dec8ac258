//! Views of the nodes for programs that display them: a search, a list that is loaded in parts, the
//! connection of a node, and Funnel.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_state::rights::Area::Devices;
use hydrascale_types::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Method::{Get, Post};
use crate::Permission::Read;
use crate::nodes::NODE_ID;
use crate::parameter::Kind::{Count, Flag, OneOf, Text};
use crate::parameter::query;
use crate::schema::Time;
use crate::v2::devices::DeviceJson;
use crate::{Endpoint, NoBody, NodeJson};

/// Maximum size of a request: the digests of about 80,000 chunks.
const DIGESTS_BYTES_MAX: usize = 2 * 1024 * 1024;

pub const SEARCH_NODES: Endpoint<NoBody, NodePage> =
    Endpoint::v1(Get, "/inventory", Read(Devices), "node.list")
        .openapi("searchNodes", "Search the nodes, and return one page of them")
        .parameters(&[
            query("q", Text, "Words that must all match, such as `web user:ann -is:connected`."),
            query("sort", OneOf(&SORT_ORDERS), "Order of the nodes; the default is name."),
            query("descending", Flag, "Reverse the order."),
            query("limit", Count, "Maximum number of nodes; all if absent."),
            query("after", Text, "The field next of the previous page."),
            query("facets", Flag, "Count the values by which the nodes can be filtered."),
        ])
        .for_limited_keys();

/// Values of the parameter `sort`.
pub const SORT_ORDERS: [&str; 7] =
    ["name", "id", "owner", "address", "system", "lastSeen", "expiry"];

pub const LIST_NODE_CHANGES: Endpoint<ChangesRequest, NodeChanges> =
    Endpoint::v1(Post, "/inventory", Read(Devices), "node.list")
        .openapi("listNodeChanges", "List the nodes that have changed")
        .body_bytes_max(DIGESTS_BYTES_MAX)
        .expensive();

pub const GET_NODE_CONNECTION: Endpoint<NoBody, ConnectionResponse, 1> =
    Endpoint::v1(Get, "/node/{id}/connection", Read(Devices), "node.get")
        .openapi("getNodeConnection", "Show the replica that serves a node")
        .parameters(&[NODE_ID]);

pub const GET_FUNNEL: Endpoint<NoBody, FunnelResponse> =
    Endpoint::v1(Get, "/funnel", Read(Devices), "funnel.get")
        .openapi("getFunnel", "List the nodes that Funnel publishes");

/// Pages neither repeat nor omit a node, unless the value by which it is sorted changes meanwhile.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct NodePage {
    pub nodes: Vec<FoundNode>,
    /// Value of `after` for the next page; null on the last one.
    pub next: Option<String>,
    /// Number of matching nodes on earlier pages.
    pub offset: usize,
    /// Number of matching nodes on all pages.
    pub matching: usize,
    /// Number of matching nodes that are connected and can be reached.
    pub connected: usize,
    /// Number of matching nodes whose client is older than the recommended one.
    pub outdated: usize,
    /// Null unless they were requested.
    pub facets: Option<NodeFacets>,
}

/// Node in the forms of both APIs.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct FoundNode {
    pub node: NodeJson,
    /// Null for a key that is limited to users or tags.
    pub device: Option<DeviceJson>,
}

/// Numbers of nodes that the caller may read, whatever the query. A map has at most the 100 most
/// frequent values.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct NodeFacets {
    pub total: usize,
    /// By the values of `is:`.
    pub states: BTreeMap<String, usize>,
    pub users: BTreeMap<String, usize>,
    pub tags: BTreeMap<String, usize>,
    pub systems: BTreeMap<String, usize>,
    pub versions: BTreeMap<String, usize>,
    /// Connected nodes by the name of their home relay.
    pub relays: BTreeMap<String, usize>,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ChangesRequest {
    /// Digests of the chunks that the caller has, from any replica.
    pub known: Option<BTreeSet<String>>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct NodeChanges {
    /// Chunks that the caller lacks.
    pub added: Vec<NodeChunk>,
    /// Digests of the caller's chunks that are outdated.
    pub removed: Vec<String>,
}

/// Nodes of one range of ids.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct NodeChunk {
    pub digest: String,
    pub nodes: Vec<DetailedNode>,
}

/// Node in the forms of both APIs. `lastSeen` is null while it is connected.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct DetailedNode {
    pub node: NodeJson,
    pub device: DeviceJson,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct ConnectionResponse {
    /// Null unless the node has an open map stream on a running replica.
    pub connection: Option<NodeConnection>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct NodeConnection {
    /// Name of the replica; always `server` in an additional tailnet.
    pub replica: String,
    #[schema(value_type = Time)]
    pub since: Timestamp,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct FunnelResponse {
    /// Nodes that have Funnel on, and for which the policy allows it.
    pub node_ids: Vec<String>,
    /// Nodes that have Funnel on, and are not reachable from the internet.
    pub problems: Vec<FunnelProblemJson>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct FunnelProblemJson {
    pub node_id: String,
    /// Cause and remedy, as the node's client shows them.
    pub message: String,
}

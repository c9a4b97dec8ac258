//! Requests to the client of a node.

use hydrascale_state::rights::Area::Devices;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Method::{Get, Post};
use crate::Permission::{Operate, Read};
use crate::parameter::Kind::Text;
use crate::parameter::{Parameter, path};
use crate::{Endpoint, NoBody};

const NODE: Parameter = path("nodeId", Text, "Id, name or address.");

pub const PING_NODE: Endpoint<NoBody, ClientAnswer, 1> =
    Endpoint::v1(Post, "/node/{id}/debug/ping", Read(Devices), "node.ping")
        .openapi("pingNode", "Check that the client answers")
        .parameters(&[NODE]);

pub const GET_NODE_PREFS: Endpoint<NoBody, ClientAnswer, 1> =
    Endpoint::v1(Get, "/node/{id}/debug/prefs", Read(Devices), "node.get_prefs")
        .openapi("getNodePrefs", "Show the client's preferences")
        .parameters(&[NODE]);

pub const NODE_SOCKSTATS: Endpoint<NoBody, ClientAnswer, 1> =
    Endpoint::v1(Post, "/node/{id}/debug/sockstats", Operate(Devices), "node.sockstats")
        .sentence("read", "read the socket statistics of %")
        .openapi("nodeSockstats", "Get socket statistics")
        .parameters(&[NODE]);

pub const SET_NODE_LOG: Endpoint<LogRequest, ClientAnswer, 1> =
    Endpoint::v1(Post, "/node/{id}/debug/log", Operate(Devices), "node.set_log")
        .sentence("turned", "turn on the debug log of %")
        .openapi("setNodeLog", "Make the client's log verbose")
        .parameters(&[NODE]);

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClientAnswer {
    pub node_id: String,
    pub name: String,
    pub latency_ms: u64,
    /// Body of the client's response, safe to print on a terminal.
    pub text: String,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct LogRequest {
    pub component: String,
    /// Duration of the verbose log; 0 ends it.
    pub seconds: u32,
}

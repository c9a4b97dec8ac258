//! Messages with which agents and recorders add to the archive.
//!
//! Each request is a `POST` below the issuer of the sender's identity token, with that token as its
//! bearer token, and a body that is compressed with zstd. A refusal has its reason as plain text:
//!
//! | Status | The sender |
//! |---|---|
//! | 400, 413 | must not repeat the request |
//! | 401 | gets a new token |
//! | 403, 404, 5xx | keeps its data, and tries again later |
//! | 409 | discards its data, because connection logs are off |
//! | 429 | has exceeded its rate, or the share of one server; waits for `Retry-After` |

use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// Audience of the identity token.
pub const AUDIENCE: &str = "hydrascale-archive";
/// Path for [`Reports`]; the response is a [`ReportsReply`].
pub const CONNECTIONS_PATH: &str = "/archive/connections";
/// Path for a [`RecordingHead`] on one line, followed by the recording; the response is a
/// [`RecordingReply`].
pub const RECORDINGS_PATH: &str = "/archive/recordings";

/// Maximum size of [`Reports`] before compression.
pub const REPORTS_BYTES_MAX: usize = 4 << 20;
/// Maximum number of reports in a request.
pub const REPORTS_MAX: usize = 200;
/// Maximum number of flows in a request. That many fit into its size.
pub const FLOWS_MAX: usize = 10_000;
/// Maximum number of routes, and of hidden ports, in a report.
pub const VIEW_ITEMS_MAX: usize = 1000;
/// Maximum size of a recording before compression. A longer session has several parts.
pub const RECORDING_BYTES_MAX: usize = 16 << 20;
/// Maximum size of the first line of a recording, which includes the command.
pub const CAST_HEADER_BYTES_MAX: usize = 1 << 20;

/// Reports of an agent, the oldest first. Without any, it only asks for the settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reports {
    /// At most [`REPORTS_MAX`].
    pub reports: Vec<Report>,
}

/// Traffic that has reached a node from the tailnet within a period.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// Random number; of the reports of a node that have the same one, only one counts.
    pub id: u64,
    /// Start of the period. It equals the end of the previous report unless there is a gap.
    pub from: Timestamp,
    /// End of the period.
    pub until: Timestamp,
    /// True if connections of this period may be missing.
    #[serde(default)]
    pub has_losses: bool,
    /// True if the agent sees only the traffic of each peer.
    #[serde(default)]
    pub is_per_peer: bool,
    /// TCP ports whose connections end inside `tailscaled`, where the agent cannot see them.
    #[serde(default)]
    pub hidden_ports: Vec<u16>,
    /// Subnet routes whose destinations the agent has named.
    #[serde(default)]
    pub routes: Vec<IpNet>,
    /// Summaries of the connections.
    #[serde(default)]
    pub flows: Vec<Flow>,
}

/// Connections from one source to one destination and port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Flow {
    /// Address in the tailnet that has opened the connections.
    pub source: IpAddr,
    /// ID of the node that had this address, if `tailscaled` knew it.
    pub source_node: Option<u64>,
    /// `None` for the whole internet, and for the traffic of a peer.
    pub destination: Option<IpAddr>,
    /// IP protocol; 0 without a destination.
    pub protocol: u8,
    /// 0 if the protocol has no ports.
    pub port: u16,
    /// First activity within the period.
    pub first: Timestamp,
    /// Last activity within the period.
    pub last: Timestamp,
    /// Number of connections that have started within the period.
    pub connections: u64,
    /// Bytes from the source within the period, with IP headers.
    pub sent: u64,
    /// Bytes to the source.
    pub received: u64,
}

/// Confirmation that the reports are durable, with the settings of the tailnet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReportsReply {
    /// True if an exit node is to name its destinations on the internet.
    pub internet_destinations: bool,
    /// Time of the cluster.
    pub time: Timestamp,
}

/// What a recorder knows about a recording, apart from the claims in its header.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecordingHead {
    /// Random number of the session, the same in all of its parts.
    pub session: u64,
    /// Number of this part, from 1. Each part starts with the header of the session.
    pub part: u32,
    /// ID of the node that has sent the session, according to `tailscaled`.
    pub sender_node: u64,
    /// Address from which it was sent.
    pub sender_address: IpAddr,
    /// Start of this part.
    pub started: Timestamp,
    /// End of this part.
    pub ended: Timestamp,
    /// Reason why this part has ended.
    pub ending: Ending,
}

/// Reason why a recording has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Ending {
    /// The sender has finished the session.
    Complete,
    /// The next part follows.
    Continued,
    /// The recorder, its disk or the connection has failed; the session may have gone on.
    Interrupted,
}

/// Confirmation that a recording is durable, and that its hash is in the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordingReply {
    /// ID for `hydrascale sessions show`.
    pub id: String,
}

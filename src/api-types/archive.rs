//! Connection logs and recorded sessions.

use hydrascale_state::rights::Area::{Audit, Recordings};
use hydrascale_types::Timestamp;
use hydrascale_types::uploads::Ending;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Method::Get;
use crate::Permission::Read;
use crate::parameter::Kind::{Count, DateTime, Text};
use crate::parameter::{Parameter, path, query};
use crate::schema::Time;
use crate::{Endpoint, File, NoBody};

const ID: Parameter = path("recordingId", Text, "ID of the recording.");
const USER: Parameter = query("user", Text, "Name, email address or ID of the person.");
const FROM: Parameter = query("from", Text, "Node or tag at which it started.");
const UNTIL: Parameter = query("until", DateTime, "End of the period; by default, now.");

pub const GET_ARCHIVE: Endpoint<NoBody, ArchiveStatus> =
    Endpoint::v1(Get, "/archive", Read(Audit), "archive.get")
        .openapi("getArchive", "Show the size of the archive, and the agents that report to it")
        .expensive();

pub const LIST_CONNECTIONS: Endpoint<NoBody, Connections> =
    Endpoint::v1(Get, "/connection", Read(Audit), "connection.list")
        .openapi("listConnections", "Sum up the connections that agents have reported")
        .parameters(&[
            query("to", Text, "Node, tag, address, subnet or internet; may end in :PORT."),
            query("proto", Text, "IP protocol."),
            USER,
            FROM,
            query("since", DateTime, "Start of the period; by default, a week before its end."),
            UNTIL,
        ])
        .expensive();

pub const LIST_RECORDINGS: Endpoint<NoBody, RecordingList> =
    Endpoint::v1(Get, "/recording", Read(Audit), "recording.list")
        .openapi("listRecordings", "List recorded sessions, the newest first")
        .parameters(&[
            query("server", Text, "Node or tag on which the session ran."),
            query("localUser", Text, "Account on the server."),
            USER,
            FROM,
            query("since", DateTime, "Start of the period; by default, that of the archive."),
            UNTIL,
            query("limit", Count, "Maximum number of recordings, up to 10,000; 100 by default."),
        ])
        .expensive();

pub const GET_RECORDING: Endpoint<NoBody, RecordingDetails, 1> =
    Endpoint::v1(Get, "/recording/{id}", Read(Audit), "recording.get")
        .openapi("getRecording", "Describe a recorded session")
        .parameters(&[ID]);

pub const PLAY_RECORDING: Endpoint<NoBody, File, 1> =
    Endpoint::v1(Get, "/recording/{id}/cast", Read(Recordings), "recording.play")
        .sentence("played", "play %")
        .openapi("playRecording", "Verify a recording, and download it in asciinema's format")
        .parameters(&[ID])
        .expensive();

/// Node as it was at the time of a record.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema,
)]
#[serde(rename_all = "camelCase")]
pub struct Party {
    /// Empty if no node is known.
    pub node_id: String,
    /// Name of the node, or else its address.
    pub node: String,
    /// Empty for a tagged node.
    pub user_id: String,
    pub user: String,
    pub tags: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Connections {
    #[schema(value_type = Time)]
    pub since: Timestamp,
    #[schema(value_type = Time)]
    pub until: Timestamp,
    /// The most recent first.
    pub rows: Vec<ConnectionRow>,
    /// Reasons why connections may be missing.
    pub warnings: Vec<String>,
}

/// Connections from one device to one destination and port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ConnectionRow {
    pub source: Party,
    /// The node whose agent has seen them: the destination, a subnet router or an exit node.
    pub reporter: Party,
    /// Name of the reporter, an address behind it, or `internet`.
    pub destination: String,
    /// Such as `tcp`; empty if it is not known.
    pub protocol: String,
    pub port: Option<u16>,
    #[schema(value_type = Time)]
    pub first: Timestamp,
    #[schema(value_type = Time)]
    pub last: Timestamp,
    /// Number of connections that have started; 0 if `perPeer` is set.
    pub connections: u64,
    /// Bytes from the source, with IP headers.
    pub bytes_sent: u64,
    /// Bytes to the source.
    pub bytes_received: u64,
    /// True if the agent cannot see ports, so that the row is all traffic between the two nodes,
    /// whichever has started it.
    pub per_peer: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct RecordingList {
    pub recordings: Vec<Recording>,
    /// True if the limit has left out older ones.
    pub has_more: bool,
    /// Reasons why recordings may be missing.
    pub warnings: Vec<String>,
}

/// Session, or one part of a long session. No text has control characters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Recording {
    /// The ID of a later part is that of the first, followed by `.2`, `.3` and so on.
    pub id: String,
    pub part: u32,
    /// Device that has logged in, according to the server.
    pub source: Party,
    /// Node that has sent the recording, as the recorder has identified it.
    pub server: Party,
    /// Account on the server, according to the server.
    pub local_user: String,
    /// `NAMESPACE/POD/CONTAINER` for a session of `kubectl`.
    pub container: String,
    /// Start of the command; empty for a shell, and null without the scope `recordings:read`.
    pub command: Option<String>,
    /// Name of the recorder's node.
    pub recorder: String,
    #[schema(value_type = Time)]
    pub started: Timestamp,
    #[schema(value_type = Time)]
    pub ended: Timestamp,
    /// `complete`; `continued` in the next part; or `interrupted`, if the rest is missing.
    #[schema(value_type = String)]
    pub ending: Ending,
    pub bytes: u64,
    pub sha256: String,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct RecordingDetails {
    pub recording: Recording,
    /// IDs of all archived parts of the session, in their order.
    pub parts: Vec<String>,
    /// ID of the audit record with the hash; null if retention has deleted it.
    pub audit_record: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ArchiveStatus {
    /// True if the archive is in a bucket, and false if it is on the disks of the replicas.
    pub in_bucket: bool,
    pub used_bytes: u64,
    pub max_bytes: u64,
    pub max_age_ms: u64,
    pub logs_connections: bool,
    pub logs_internet_destinations: bool,
    /// Existing nodes that have sent a report, by name.
    pub agents: Vec<AgentStatus>,
    pub warnings: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct AgentStatus {
    pub node_id: String,
    pub node: String,
    /// End of its last report.
    #[schema(value_type = Time)]
    pub last_report: Timestamp,
    /// Time since which it has reported without a gap; null if it has stopped.
    #[schema(value_type = Option<Time>)]
    pub complete_since: Option<Timestamp>,
    /// True if it sees only the traffic of each peer.
    pub per_peer: bool,
    /// TCP ports of Tailscale SSH and Serve, whose connections it cannot see.
    pub hidden_ports: Vec<u16>,
}

//! Replicas and their relays.

use hydrascale_proto::state::v1::ConfigSummary;
use hydrascale_types::{RegionId, ReplicaId, Timestamp};

/// Replica, as it announced itself.
#[derive(Clone, Debug, PartialEq)]
pub struct Replica {
    /// Unique ID, never reused.
    pub id: ReplicaId,
    /// Boot counter, stored durably by the replica.
    pub incarnation: u64,
    /// Configured name.
    pub name: String,
    /// Version of the program.
    pub version: String,
    /// Lowest and highest feature level that the program supports.
    pub levels: (u32, u32),
    /// Digest of the configuration that must be equal on all replicas.
    pub config_digest: String,
    /// Summary of its configuration, if it has announced one.
    pub config: Option<ConfigSummary>,
    /// Relay of the replica, if it runs one.
    pub relay: Option<Relay>,
    /// DERP region assigned to the relay; never changes.
    pub region_id: Option<RegionId>,
    /// Time since which the leader considers the replica dead; `None` if it is alive.
    pub down_since: Option<Timestamp>,
    /// Time since which the replica is drained: it has no clients and must not lead.
    pub drained_since: Option<Timestamp>,
    /// True if the replica announced that it is about to stop, and has not started again.
    pub stopping: bool,
    /// True from a short silence of the replica until it has answered steadily again. Clients
    /// meanwhile dial other relays before its relay.
    pub relay_silent: bool,
    /// Last configuration of a relay that no longer runs, for nodes that still have it as home
    /// region.
    pub retired_relay: Option<Relay>,
    /// Time at which the replica was removed from the cluster. The row stays, because IDs are never
    /// reused.
    pub removed_at: Option<Timestamp>,
    /// Earlier incarnations with their end times, while nodes with map streams of theirs are
    /// online.
    pub ended: Vec<(u64, Timestamp)>,
}

/// Public address data of a replica's relay (`tailcfg.DERPNode`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Relay {
    /// Region code; empty means derived from the replica's name.
    pub region_code: String,
    /// Region name; empty means derived from the replica's name.
    pub region_name: String,
    /// DNS name or address that clients connect to.
    pub hostname: String,
    /// IPv4 address; `""` means DNS lookup, `"none"` disables IPv4.
    pub ipv4: String,
    /// IPv6 address; `""` means DNS lookup, `"none"` disables IPv6.
    pub ipv6: String,
    /// TCP port of DERP.
    pub derp_port: u16,
    /// UDP port of STUN; -1 disables it.
    pub stun_port: i32,
    /// `sha256-raw:<hex>` pins a self-signed certificate.
    pub cert_name: String,
    /// True if clients skip certificate checks: for demo and tests only.
    pub insecure_for_tests: bool,
    /// True if `/generate_204` is served on port 80.
    pub can_port_80: bool,
    /// Curve25519 key of the relay.
    pub public_key: [u8; 32],
}

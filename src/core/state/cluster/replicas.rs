//! Replicas and their relays.

mod apply;
mod restart_lock;

use bytes::Bytes;
use hydrascale_proto::state::v1::{self, ConfigSummary};
use hydrascale_types::{NodeId, RegionId, ReplicaId, Timestamp};

use crate::State;
use crate::tables::Codec;
use crate::tables::codec::{encode, region};
use crate::tables::convert::{relay_from_proto, relay_to_proto, timestamp};
use crate::tables::load_error::RowError;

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
    /// Digest that a replica of version 0.2.0 has announced; empty above feature level 5.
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
    /// Time at which this incarnation got the restart lock, which may have expired.
    pub restart_locked_at: Option<Timestamp>,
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

impl Codec for Replica {
    type Message = v1::ReplicaRow;

    fn to_bytes(&self) -> Bytes {
        let ended = self.ended.iter().map(|(incarnation, at)| v1::EndedIncarnation {
            incarnation: *incarnation,
            ended_at_ms: at.unix_ms(),
        });
        encode(&v1::ReplicaRow {
            id: self.id.0,
            incarnation: self.incarnation,
            name: self.name.clone(),
            version: self.version.clone(),
            level_min: self.levels.0,
            level_max: self.levels.1,
            config_digest: self.config_digest.clone(),
            config: self.config.clone(),
            relay: self.relay.as_ref().map(relay_to_proto),
            region_id: self.region_id.map_or(0, |id| u32::from(id.0)),
            down_since_ms: self.down_since.map(|at| at.unix_ms()),
            drained_since_ms: self.drained_since.map(|at| at.unix_ms()),
            stopping: self.stopping,
            relay_silent: self.relay_silent,
            restart_locked_at_ms: self.restart_locked_at.map(|at| at.unix_ms()),
            retired_relay: self.retired_relay.as_ref().map(relay_to_proto),
            removed_at_ms: self.removed_at.map(|at| at.unix_ms()),
            ended: ended.collect(),
        })
    }

    fn from_message(row: v1::ReplicaRow) -> Result<Self, RowError> {
        let relay = |field, relay: Option<v1::Relay>| {
            relay.as_ref().map(relay_from_proto).transpose().map_err(|_| RowError::Field(field))
        };
        let ended = row.ended.iter();
        Ok(Self {
            id: ReplicaId(row.id),
            incarnation: row.incarnation,
            name: row.name,
            version: row.version,
            levels: (row.level_min, row.level_max),
            config_digest: row.config_digest,
            config: row.config,
            relay: relay("relay", row.relay)?,
            region_id: region("region_id", row.region_id)?,
            down_since: timestamp(row.down_since_ms),
            drained_since: timestamp(row.drained_since_ms),
            stopping: row.stopping,
            relay_silent: row.relay_silent,
            restart_locked_at: timestamp(row.restart_locked_at_ms),
            retired_relay: relay("retired_relay", row.retired_relay)?,
            removed_at: timestamp(row.removed_at_ms),
            ended: ended
                .map(|end| (end.incarnation, Timestamp::from_unix_ms(end.ended_at_ms)))
                .collect(),
        })
    }
}

impl State {
    /// Replica rows are never deleted, and their regions never change.
    pub(crate) fn index_replica(
        &mut self,
        id: &ReplicaId,
        old: Option<&Replica>,
        new: Option<&Replica>,
    ) {
        if let Some(region) = new.and_then(|replica| replica.region_id) {
            self.index.replica_by_region.insert(region, *id);
        }
        self.refresh_replica_deadlines(*id, old, new);
    }

    /// Recomputes the deadlines of a replica's nodes if it has started, failed or been removed.
    pub(crate) fn refresh_replica_deadlines(
        &mut self,
        id: ReplicaId,
        old: Option<&Replica>,
        new: Option<&Replica>,
    ) {
        let is_unchanged = old.zip(new).is_some_and(|(old, new)| {
            old.incarnation == new.incarnation
                && old.down_since == new.down_since
                && old.removed_at == new.removed_at
                && old.ended == new.ended
        });
        if is_unchanged {
            return;
        }
        let nodes: Vec<NodeId> = self.index.map_streams_by_replica.get(id).copied().collect();
        for node in nodes {
            self.refresh_map_stream_deadline(node);
        }
        self.refresh_ephemeral_timers();
    }

    pub(crate) fn validate_replica(&self, replica: &Replica) -> Result<(), RowError> {
        if replica.region_id.is_some_and(|id| self.index.replica_by_region.contains_key(&id)) {
            return Err(RowError::Conflict("region_id"));
        }
        Ok(())
    }
}

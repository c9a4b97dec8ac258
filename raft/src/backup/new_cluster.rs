//! Creates a new cluster from the state of another one: existing rows get a new cluster id, a new
//! certificate authority, and one member whose log starts where the old one ended.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use hydrascale_peer_proto::raft::v1 as pb;
use hydrascale_peer_proto::raft::v1::ClusterRow;
use prost::Message;
use time::OffsetDateTime;
use uuid::Uuid;

use crate::log::codec::{self, CodecError, StoredMembership};
use crate::log::engine::{Engine, EngineError, KeyRange, Read, Table, WriteBatch};
use crate::log::load::{self, LoadError, Position};
use crate::log::machine_store::install;
use crate::log::meta::{self, MetaError};
use crate::log::records::{ClusterRecords, RecordsError};
use crate::log::snapshot::{SnapshotError, SnapshotStore, build_snapshot};
use crate::log::storage::{OpenError, snapshot_dir};
use crate::membership::reseal::AUTHORITY_KEY;
use crate::trust::identity::{DataDir, Identity};
use crate::trust::tls::{Authority, PeerName, ReplicaKey, SignError};
use crate::{ApplyContext, ReplicaConfig, Row, StateMachine, UnsealError};

/// Ids of a new cluster and its first replica.
pub(super) struct NewCluster {
    pub(super) cluster_id: String,
    pub(super) replica_id: u64,
}

/// Converts the rows and the position in `engine`, the store below `dir`, into the start of a
/// new cluster. `origin` is the id of the cluster that the rows are from. Writes the identity last:
/// until then the directory belongs to no replica.
///
/// The store looks as if the first replica had led alone and had written the entry that made it the
/// only member. Its id is the index of that entry, which is greater than any earlier id.
pub(super) fn create(
    config: &ReplicaConfig,
    dir: &DataDir,
    engine: &Arc<dyn Engine>,
    machine: &dyn StateMachine,
    origin: &str,
) -> Result<NewCluster, NewClusterError> {
    let position = Position::read(&**engine)?;
    let rows = rows(&**engine)?;
    let mut records = ClusterRecords::load(rows.iter().cloned())?;
    let (begin, old) = first_entry(&position, &records)?;
    let cluster_id = Uuid::new_v4().to_string();
    let authority = Authority::create(&cluster_id, OffsetDateTime::now_utc())?;
    let keys = config.keyring.keys();
    let ca_key = keys.seal(keys.current(), AUTHORITY_KEY, authority.key_pkcs8())?;
    let own = ClusterRow {
        cluster_id: cluster_id.clone(),
        ca_certificate: authority.certificate().to_vec().into(),
        ca_private_key: ca_key.into(),
        last_replica_id: begin.replica_id,
        created_at_ms: config.clock.now_ms(),
        ..ClusterRow::default()
    };
    let mut batch = WriteBatch::new();
    let mut writes = ClusterRecords::for_new_cluster(&rows, &own, &old, position.now_ms);
    let fork = pb::Fork {
        state_at_ms: position.now_ms,
        created_at_ms: own.created_at_ms.max(position.now_ms),
        is_drill: config.is_drill,
    };
    writes.push(records.add_origin(origin, fork, super::member_addrs(&position)));
    // A backup may have a lower feature level than this version supports.
    let level = config.levels.min.max(config.restored_level_min);
    let raise = records.record_level(position.now_ms, level);
    let is_raised = raise.is_some();
    writes.extend(raise);
    batch.write_rows(Table::Cluster, writes);
    load::load(&**engine, machine)?;
    if is_raised {
        let (index, now_ms) = (position.index(), position.now_ms);
        batch.write_rows(Table::State, machine.migrate(&ApplyContext { index, now_ms, level }));
        machine.publish(index);
    }
    let lost_ms = config.clock.now_ms().saturating_sub(position.now_ms);
    let lost = Duration::from_millis(lost_ms.unsigned_abs());
    let saved_at = hydrascale_machine::Timestamp::from_unix_ms(position.now_ms);
    batch.write_rows(Table::State, machine.prepare_new_cluster(saved_at, lost));
    let position = alone(config, &begin, position.now_ms)?;
    batch.put(Table::StateMeta, meta::POSITION, position.to_proto().encode_to_vec());
    put_own_facts(&mut batch, &cluster_id, &begin);
    install::clear(&**engine, Table::Dedup)?;
    engine.write(batch)?;
    let snapshots = SnapshotStore::open(
        Arc::clone(engine),
        snapshot_dir(dir.path()),
        config.levels,
        Arc::default(),
    )?;
    build_snapshot(&snapshots, &*engine.view())?;
    drop(snapshots);
    engine.close()?;
    settle(dir, &authority, &cluster_id, begin.replica_id)?;
    Ok(NewCluster { cluster_id, replica_id: begin.replica_id })
}

/// Returns the log id of the entry that creates the only member, and the ids of all earlier
/// replicas.
fn first_entry(
    position: &Position,
    records: &ClusterRecords,
) -> Result<(pb::LogId, BTreeSet<u64>), NewClusterError> {
    let mut old: BTreeSet<u64> = records.assigned_ids().collect();
    old.extend(position.membership.membership().nodes().map(|(id, _)| *id));
    let last = position.index().max(old.last().copied().unwrap_or(0));
    let replica_id = last.checked_add(1).ok_or(NewClusterError::Exhausted)?;
    let term = position.applied.map_or(0, |id| id.committed_leader_id().term);
    let begin = pb::LogId {
        term: term.checked_add(1).ok_or(NewClusterError::Exhausted)?,
        replica_id,
        index: replica_id,
    };
    Ok((begin, old))
}

pub(super) fn rows(engine: &dyn Read) -> Result<Vec<Row>, EngineError> {
    let rows = engine.rows(Table::Cluster, KeyRange::all());
    rows.map(|row| row.map(|(key, value)| Row { key, value })).collect()
}

/// Returns the position of the state with the new replica as the only member.
fn alone(config: &ReplicaConfig, begin: &pb::LogId, now_ms: i64) -> Result<Position, CodecError> {
    let membership = codec::membership_from_proto(pb::Membership {
        configs: vec![pb::VoterSet { replica_ids: vec![begin.replica_id] }],
        members: vec![pb::Member {
            replica_id: begin.replica_id,
            name: config.name.clone(),
            addr: config.advertise_addr.clone(),
        }],
    })?;
    let log_id = codec::log_id_from_proto(*begin);
    Ok(Position {
        applied: Some(log_id),
        membership: StoredMembership::new(Some(log_id), membership),
        now_ms,
        time_epoch: 0,
    })
}

/// Writes the metadata that a replica has after it led alone and purged its whole log.
fn put_own_facts(batch: &mut WriteBatch, cluster_id: &str, begin: &pb::LogId) {
    let vote = pb::Vote { term: begin.term, replica_id: begin.replica_id, committed: true };
    batch.put(Table::Meta, meta::CLUSTER_ID, cluster_id.to_owned());
    batch.put(Table::Meta, meta::VOTE, vote.encode_to_vec());
    batch.put(Table::Meta, meta::COMMITTED, begin.encode_to_vec());
    batch.put(Table::Meta, meta::LAST_PURGED, begin.encode_to_vec());
    let key = meta::fact_key(meta::REPLICA_ID);
    batch.put(Table::Meta, key, begin.replica_id.to_be_bytes().to_vec());
}

fn settle(
    dir: &DataDir,
    authority: &Authority,
    cluster_id: &str,
    replica_id: u64,
) -> Result<(), NewClusterError> {
    let key = ReplicaKey::create()?;
    let name = PeerName::new(cluster_id.to_owned(), replica_id);
    let certificate = authority.sign(&name, &key.public_key(), OffsetDateTime::now_utc())?;
    let identity = Identity {
        cluster_id: cluster_id.to_owned(),
        replica_id,
        peers: Vec::new(),
        has_store: true,
        removed: false,
        expect: 0,
    };
    Ok(dir.settle_alone(&identity, authority, &key, &certificate)?)
}

/// Error of creating a new cluster from existing state.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NewClusterError {
    /// The database of the directory failed.
    #[error("database error")]
    Engine(#[from] EngineError),
    /// The store cannot be opened or created.
    #[error("cannot open the store")]
    Open(#[from] OpenError),
    /// The state cannot be loaded.
    #[error("cannot load the state")]
    Load(#[from] LoadError),
    /// The cluster's records cannot be loaded.
    #[error("cannot load the cluster's records")]
    Records(#[from] RecordsError),
    /// The position cannot be decoded.
    #[error("cannot decode the position in the log")]
    Position(#[from] CodecError),
    /// The first snapshot cannot be created.
    #[error("cannot create the first snapshot")]
    Snapshot(#[from] SnapshotError),
    /// Keys or certificates cannot be created.
    #[error("cannot create certificates")]
    Certificates(#[from] SignError),
    /// The authority's private key cannot be sealed.
    #[error(transparent)]
    Seal(#[from] UnsealError),
    /// The log or its metadata cannot be read.
    #[error("cannot read the log")]
    Log(#[from] MetaError),
    /// A file of the directory cannot be read or written.
    #[error("cannot access the data directory")]
    Io(#[from] io::Error),
    /// The log index or the term would overflow; only a damaged file contains such values.
    #[error("the log index or the term is the maximum value")]
    Exhausted,
}

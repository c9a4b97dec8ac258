//! Disk of a simulated replica. It loses unsynced writes in a crash, and asks the simulation before
//! each access.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use hydrascale_peer_proto::raft::v1::{Proposal, proposal};
use openraft::EntryPayload;
use prost::Message;

use crate::log::codec::{self, Entry, LogId, Membership, StoredMembership};
use crate::log::engine::sim::SimEngine;
use crate::log::engine::synced::SyncedMark;
use crate::log::engine::{
    Engine, EngineError, KeyRange, KeyValue, Read, Rows, Table, Write, WriteBatch,
};
use crate::log::load::Position;
use crate::log::meta;
use crate::log::type_config::Command;
use crate::world::Vote;
use crate::{BackupError, Cause, Row, backup};

/// Contents of a disk.
#[derive(Clone, Default)]
pub struct Disk(pub(super) Arc<SimEngine>);

impl Disk {
    /// Creates a disk whose log has the membership of the voters `ids`, and then `entries` copies of
    /// `command`. They count as applied, so the command must have no effect.
    ///
    /// # Panics
    /// There is no voter.
    pub fn with_history(ids: &[u64], entries: u64, command: &Bytes) -> Self {
        let log_id = |index| LogId::new(codec::Vote::new(0, 0).leader_id, index);
        let membership = Membership::new(vec![ids.iter().copied().collect()], super::members(ids))
            .expect("the voters are members");
        let body = Some(proposal::Body::Command(command.clone()));
        let proposal = Proposal { body, ..Proposal::default() };
        let mut batch = WriteBatch::new();
        for index in 0..=entries {
            let payload = match index {
                0 => EntryPayload::Membership(membership.clone()),
                _ => EntryPayload::Normal(Command(proposal.clone())),
            };
            let row = codec::encode_row(&Entry { log_id: log_id(index), payload });
            batch.put(Table::RaftLog, codec::log_key(index), row);
        }
        let position = Position {
            applied: Some(log_id(entries)),
            membership: StoredMembership::new(Some(log_id(0)), membership),
            ..Position::default()
        };
        batch.put(Table::StateMeta, meta::POSITION, position.to_proto().encode_to_vec());
        let engine = SimEngine::default();
        engine.write(batch).and_then(|()| engine.sync()).expect("memory accepts every write");
        Self(Arc::new(engine))
    }

    /// Returns the number of writes that a power loss could lose.
    pub fn unsynced(&self) -> usize {
        self.0.unsynced()
    }

    /// Returns a copy that has only the first `kept` of the unsynced writes.
    pub fn crash(&self, kept: usize) -> Self {
        Self(Arc::new(self.0.crash(kept)))
    }

    /// Returns the stored vote.
    pub fn vote(&self) -> Option<Vote> {
        meta::vote(&*self.0).ok().flatten().map(Vote)
    }

    /// Returns the rows of the application, in key order.
    pub fn rows(&self) -> Vec<Row> {
        let rows = self.0.rows(Table::State, KeyRange::all()).flatten();
        rows.map(|(key, value)| Row { key, value }).collect()
    }

    /// Returns the backup that [`crate::Replica::backup`] would write now.
    ///
    /// # Errors
    /// A snapshot is being installed.
    pub fn backup(&self, taken_at_ms: i64) -> Result<Vec<u8>, BackupError> {
        Ok(backup::write(&*self.0, Vec::new(), taken_at_ms)?)
    }

    /// Opens the disk for a start of its replica. An access fails if `allows` returns false.
    ///
    /// # Errors
    /// The disk has fewer writes than the marker of synced writes in `dir` says.
    pub fn open(
        &self,
        dir: &Path,
        allows: impl Fn(Access) -> bool + Send + Sync + 'static,
    ) -> Result<OpenDisk, Cause> {
        let synced = SyncedMark::open(dir)?;
        synced.check(self.0.written())?;
        Ok(OpenDisk { disk: Arc::clone(&self.0), allows: Box::new(allows), synced })
    }
}

/// Kind of an access that changes a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// A write of the vote.
    Vote,
    /// A write that clears the state, which only the install of a snapshot does.
    Install,
    /// Any other write.
    Write,
    /// A sync.
    Sync,
}

impl Access {
    fn of(write: &Write) -> Option<Self> {
        match write {
            Write::Put(Table::Meta, key, _) if key.as_ref() == meta::VOTE => Some(Self::Vote),
            Write::DeleteRange(Table::State, ..) => Some(Self::Install),
            Write::Put(..) | Write::Delete(..) | Write::DeleteRange(..) => None,
        }
    }
}

/// Disk as used by one start of a replica.
pub struct OpenDisk {
    disk: Arc<SimEngine>,
    allows: Box<dyn Fn(Access) -> bool + Send + Sync>,
    synced: SyncedMark,
}

impl OpenDisk {
    fn ask(&self, access: Access, step: &'static str) -> Result<(), EngineError> {
        if (self.allows)(access) {
            Ok(())
        } else {
            Err(EngineError::new(step, io::Error::other("no power")))
        }
    }
}

impl Read for OpenDisk {
    fn value(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.disk.value(table, key)
    }

    fn rows(&self, table: Table, range: KeyRange) -> Rows<'_> {
        self.disk.rows(table, range)
    }

    fn last(&self, table: Table, range: KeyRange) -> Result<Option<KeyValue>, EngineError> {
        self.disk.last(table, range)
    }
}

impl Engine for OpenDisk {
    fn write(&self, batch: WriteBatch) -> Result<(), EngineError> {
        let writes = batch.clone().into_writes();
        let access = writes.iter().find_map(Access::of);
        self.ask(access.unwrap_or(Access::Write), "write")?;
        self.disk.write(batch)
    }

    fn sync(&self) -> Result<(), EngineError> {
        self.ask(Access::Sync, "sync")?;
        let written = self.disk.written();
        self.disk.sync()?;
        self.synced.note(written)
    }

    fn written(&self) -> u64 {
        self.disk.written()
    }

    fn synced(&self) -> u64 {
        self.disk.synced()
    }

    fn view(&self) -> Box<dyn Read + '_> {
        self.disk.view()
    }

    fn close(&self) -> Result<(), EngineError> {
        self.sync()
    }
}

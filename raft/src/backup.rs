//! Backups: the applied state in one file that does not depend on its cluster, and the creation of
//! a new cluster from such a file or from a replica that lost its quorum.
//!
//! A backup is a snapshot file ([`crate::log::snapshot`]) without the data specific to the cluster
//! that wrote it: the certificate authority and its key, and the table of answered commands. A
//! cluster created from a backup is a new cluster with its own id, authority and first replica;
//! replicas of the old cluster cannot join it.

mod ancestor;
mod contact;
mod new_cluster;
mod recover;
mod restore;
mod stream;
#[cfg(test)]
mod tests;

use std::io;

pub use self::ancestor::Ancestor;
pub use self::contact::ContactResult;
pub(crate) use self::recover::RECOVERY_DIR;
pub use self::recover::stopped::{StateVersion, StoppedState, read_stopped, read_unapplied};
pub use self::recover::{
    Loss, LostMember, RecoverError, Recovered, examine, is_recovery_interrupted, recover,
};
pub use self::restore::{RestoreError, Restored, restore};
pub use self::stream::BackupStream;
use hydrascale_runtime::chain;

use crate::log::engine::{KeyRange, Read, Table};
use crate::log::load::Position;
use crate::log::meta;
use crate::log::records::{ClusterRecords, ORIGIN_KEY, level_of};
use crate::log::snapshot::{
    SnapshotError, SnapshotHeader, SnapshotReader, SnapshotWriter, snapshot_position,
};
use crate::{FEATURE_LEVELS, Levels, MachineError, ReplicaId, Row};

/// Tables of a backup, in file order.
const TABLES: [Table; 2] = [Table::State, Table::Cluster];

/// Metadata of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupInfo {
    /// UUID of the cluster that the backup is from.
    pub cluster_id: String,
    /// Version of the file format.
    pub format: u32,
    /// Feature level of the cluster at the time of the backup.
    pub level: u32,
    /// Name and version of the program that wrote it.
    pub created_by: String,
    /// Time of the backup by the clock of the replica that wrote it, milliseconds since the Unix
    /// epoch; `None` for a snapshot file that replicas exchange.
    pub taken_at_ms: Option<i64>,
    /// Replicated time of the last command in it, milliseconds since the Unix epoch.
    pub now_ms: i64,
    /// Log index of the last entry in it.
    pub index: u64,
    /// Term of that entry.
    pub term: u64,
    /// Members at the time of the backup, by id and name.
    pub replicas: Vec<(ReplicaId, String)>,
    /// Peer addresses of these members.
    pub addrs: Vec<String>,
    /// Clusters from which this one descends, the nearest first. They are not in the header, so
    /// only [`read_backup`] returns them.
    pub ancestors: Vec<Ancestor>,
}

impl BackupInfo {
    /// Reads only the header of a backup.
    ///
    /// # Errors
    /// As for [`read_backup`], for that part.
    pub fn read(input: impl io::Read) -> Result<Self, BackupError> {
        Ok(Self::of(&open(input, FEATURE_LEVELS)?))
    }

    fn of<R: io::Read>(reader: &SnapshotReader<R>) -> Self {
        let SnapshotHeader { cluster_id, position, taken_at_ms, level } = reader.header().clone();
        let members = position.membership.membership().nodes();
        Self {
            cluster_id,
            format: SnapshotReader::<R>::FORMAT,
            level,
            created_by: reader.created_by().to_owned(),
            taken_at_ms: Some(taken_at_ms).filter(|at| *at != 0),
            now_ms: position.now_ms,
            index: position.index(),
            term: position.applied.map_or(0, |id| id.committed_leader_id().term),
            replicas: members.map(|(id, member)| (ReplicaId(*id), member.name.clone())).collect(),
            addrs: member_addrs(&position),
            ancestors: Vec::new(),
        }
    }
}

fn member_addrs(position: &Position) -> Vec<String> {
    let members = position.membership.membership().nodes();
    members.map(|(_, member)| member.addr.clone()).collect()
}

/// Opens a backup unless its feature level is above `levels`. Rows of lower levels stay valid.
fn open<R: io::Read>(input: R, levels: Levels) -> Result<SnapshotReader<R>, BackupError> {
    let reader = SnapshotReader::new(input)?;
    let level = reader.header().level;
    if level <= levels.max {
        Ok(reader)
    } else {
        Err(BackupError::Level {
            level,
            supported: levels,
            created_by: reader.created_by().to_owned(),
        })
    }
}

/// Reads a backup to its end and verifies every byte. Passes the application's rows to `row`, in
/// key order.
///
/// # Errors
/// The backup is damaged, truncated, of an unknown format or of a feature level that this version
/// does not support, or `row` rejects a row.
pub fn read_backup(
    input: impl io::Read,
    mut row: impl FnMut(Row) -> Result<(), MachineError>,
) -> Result<BackupInfo, BackupError> {
    let mut reader = open(input, FEATURE_LEVELS)?;
    let mut ancestors = Vec::new();
    while let Some((table, rows)) = reader.next_block()? {
        for (key, value) in rows {
            if table == Table::State {
                row(Row { key, value }).map_err(BackupError::Row)?;
            } else if table == Table::Cluster && key == ORIGIN_KEY {
                ancestors = ancestor::decode(&value)?;
            }
        }
    }
    Ok(BackupInfo { ancestors, ..BackupInfo::of(&reader) })
}

/// Writes the rows of `view` as a backup.
pub(crate) fn write<W: io::Write>(
    view: &dyn Read,
    out: W,
    taken_at_ms: i64,
) -> Result<W, SnapshotError> {
    if view.value(Table::Meta, meta::INSTALLING)?.is_some() {
        return Err(SnapshotError::Installing);
    }
    let cluster_id = view.value(Table::Meta, meta::CLUSTER_ID)?;
    let header = SnapshotHeader {
        cluster_id: String::from_utf8_lossy(&cluster_id.unwrap_or_default()).into_owned(),
        position: snapshot_position(view)?,
        taken_at_ms,
        level: level_of(view)?,
    };
    let mut writer = SnapshotWriter::new(out, &header)?;
    for table in TABLES {
        for row in view.rows(table, KeyRange::all()) {
            let (key, value) = row?;
            if table != Table::Cluster || ClusterRecords::is_kept_in_backup(&key) {
                writer.row(table, &key, &value)?;
            }
        }
    }
    writer.finish()
}

/// Error of creating or reading a backup.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The file is invalid.
    #[error("the backup cannot be used: {reason}")]
    Unusable {
        /// Defect of the file.
        reason: String,
    },
    /// The backup has a feature level that this version does not support.
    #[error(
        "the backup cannot be used: it has feature level {level}, and this version supports \
         {supported}; use the version that wrote it ({created_by}), or a newer one"
    )]
    Level {
        /// Feature level of the backup.
        level: u32,
        /// Feature levels that the program supports.
        supported: Levels,
        /// Name and version of the program that wrote it.
        created_by: String,
    },
    /// The application cannot decode a row.
    #[error("the backup contains a row that this version cannot decode")]
    Row(#[source] MachineError),
    /// The backup was not created, or is incomplete.
    #[error("cannot create a backup: {reason}")]
    Failed {
        /// Cause.
        reason: String,
    },
}

impl From<SnapshotError> for BackupError {
    fn from(error: SnapshotError) -> Self {
        let reason = match &error {
            SnapshotError::Magic => "it is not a backup file".to_owned(),
            SnapshotError::Version(found) => format!(
                "it has format {found} and this version reads format {}; use the version that \
                 wrote it",
                SnapshotReader::<io::Empty>::FORMAT
            ),
            SnapshotError::Length => {
                "it is truncated, or has data after its end; copy it again".to_owned()
            }
            SnapshotError::Io { .. }
            | SnapshotError::Engine(_)
            | SnapshotError::Oversized { .. }
            | SnapshotError::Corrupted(_)
            | SnapshotError::Part(_)
            | SnapshotError::Order
            | SnapshotError::Count
            | SnapshotError::Codec(_)
            | SnapshotError::WrongCluster { .. }
            | SnapshotError::Cancelled
            | SnapshotError::Level(_)
            | SnapshotError::LevelRow(_)
            | SnapshotError::Installing => chain(&error),
        };
        Self::Unusable { reason }
    }
}

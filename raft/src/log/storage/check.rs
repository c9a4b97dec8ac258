//! Checks of a data directory when it is opened.

use std::path::Path;

use bytes::{Buf, Bytes};
use prost::Message;

use super::error::{FORMAT, OpenError};
use crate::Levels;
use crate::log::codec::{self, LogId};
use crate::log::engine::rocks::RocksEngine;
use crate::log::engine::{Damage, Engine, KeyRange, Read, Table, WriteBatch};
use crate::log::load::Position;
use crate::log::log_store::log_behind;
use crate::log::machine_store::initial_level;
use crate::log::snapshot::{SnapshotFile, SnapshotReader, SnapshotStore, build_snapshot};
use crate::log::{meta, records};

/// Checks the format, the feature level and the completeness of the database in `path` before it is
/// opened for writing, which changes its files. Other errors are left to that step.
pub(super) fn version(path: &Path, levels: Levels) -> Result<(), OpenError> {
    #[cfg(any(test, feature = "testing"))]
    if crate::world::host().is_some() {
        return Ok(());
    }
    let checked = RocksEngine::read_only(path, &[Table::Meta, Table::Cluster], |database| {
        has_format(database)?;
        // During a snapshot install the records are incomplete.
        match database.value(Table::Meta, meta::INSTALLING)? {
            Some(_) => Ok(()),
            None => level(database, levels),
        }
    });
    checked.unwrap_or_else(|error| match error.source.is::<Damage>() {
        true => Err(error.into()),
        false => Ok(()),
    })
}

/// Checks that the directory has this format, and records the format of a new directory.
pub(super) fn format(engine: &dyn Engine) -> Result<(), OpenError> {
    if has_format(engine)? {
        return Ok(());
    }
    let mut batch = WriteBatch::new();
    batch.put(Table::Meta, meta::FORMAT, FORMAT.to_le_bytes().to_vec());
    engine.write(batch)?;
    Ok(engine.sync()?)
}

/// Returns true if the directory has this format, and false if it is new.
fn has_format(view: &dyn Read) -> Result<bool, OpenError> {
    let found = view.value(Table::Meta, meta::FORMAT)?;
    match found.map(|mut found| found.try_get_u32_le().unwrap_or(0)) {
        Some(FORMAT) => Ok(true),
        Some(found) => Err(OpenError::Format { found }),
        None if view.last(Table::Meta, KeyRange::all())?.is_some() => {
            Err(OpenError::Format { found: 0 })
        }
        None => Ok(false),
    }
}

/// Checks that the directory does not belong to another cluster.
pub(super) fn cluster(engine: &dyn Engine, expected: Option<&str>) -> Result<(), OpenError> {
    let found = engine.value(Table::Meta, meta::CLUSTER_ID)?;
    match (found, expected) {
        (Some(found), Some(expected)) if found != expected.as_bytes() => {
            let found = String::from_utf8_lossy(&found).into_owned();
            Err(OpenError::WrongCluster { found, expected: expected.to_owned() })
        }
        (Some(_), Some(_)) | (None, _) | (_, None) => Ok(()),
    }
}

/// Checks that the directory's feature level is in `levels`: otherwise its rows can have another
/// meaning.
pub(super) fn level(view: &dyn Read, levels: Levels) -> Result<(), OpenError> {
    Ok(levels.check(records::level_of(view)?)?)
}

/// Checks that the directory was not refused in an earlier start.
pub(super) fn refusal(engine: &dyn Engine) -> Result<(), OpenError> {
    match engine.value(Table::Meta, meta::REFUSED)? {
        Some(reason) => Err(OpenError::Refused(String::from_utf8_lossy(&reason).into())),
        None => Ok(()),
    }
}

/// Checks that the log has no gap after the last purge and contains all entries known to exist.
///
/// Deletes rows that a crash can leave: rows that a purge had not deleted yet, and rows before an
/// installed snapshot's end that openraft had not purged yet.
pub(super) fn log(engine: &dyn Engine, snapshot: Option<&SnapshotFile>) -> Result<(), OpenError> {
    let mut purged = meta::log_id(engine, meta::LAST_PURGED)?;
    let mut found = scan(engine, purged)?;
    if let Found::Gap { expected, found: index } = found {
        let end = snapshot.and_then(|file| file.meta().last_log_id);
        let Some(end) = end.filter(|end| index <= end.index().saturating_add(1)) else {
            return Err(OpenError::LogGap { expected, found: index });
        };
        purge(engine, end)?;
        purged = Some(end);
        found = scan(engine, purged)?;
    }
    let last = match found {
        Found::Gap { expected, found } => return Err(OpenError::LogGap { expected, found }),
        Found::Complete { last } => last,
    };
    check_reach(engine, snapshot, last.max(purged.map_or(0, |id| id.index())))
}

/// Replaces the applied log by a new snapshot if the log or the snapshot is from before the cluster
/// reached one of `levels`. A new replica would receive them, and could not apply them.
pub(super) fn drop_unsupported_history(
    engine: &dyn Engine,
    snapshots: &SnapshotStore,
    levels: Levels,
) -> Result<(), OpenError> {
    let mut first_level = None;
    if meta::log_id(engine, meta::LAST_PURGED)?.is_none() {
        let mut initial =
            log_behind(engine, None).map(|entry| entry.map(|one| initial_level(&one)));
        first_level = initial.find_map(Result::transpose).transpose()?;
    }
    let snapshot = snapshots.current().map(|file| SnapshotReader::open(file.path())).transpose()?;
    let snapshot_level = snapshot.map(|reader| reader.header().level);
    if first_level.into_iter().chain(snapshot_level).all(|level| level >= levels.min) {
        return Ok(());
    }
    let file = build_snapshot(snapshots, &*engine.view())?;
    if let Some(end) = file.meta().last_log_id {
        purge(engine, end)?;
        delete_before(engine, end.index().saturating_add(1))?;
        engine.sync()?;
        tracing::info!(raft.index = end.index(), "log of an earlier feature level purged");
    }
    Ok(())
}

/// Result of a scan of all log rows.
enum Found {
    /// No entry is missing. `last` is 0 in an empty log.
    Complete { last: u64 },
    /// An entry is missing before `found`.
    Gap { expected: u64, found: u64 },
}

fn scan(engine: &dyn Engine, purged: Option<LogId>) -> Result<Found, OpenError> {
    let first = purged.map_or(0, |id| id.index().saturating_add(1));
    delete_before(engine, first)?;
    let range = KeyRange { lower: first.to_be_bytes().to_vec(), upper: None };
    let mut expected = purged.map(|_| first);
    let mut last = 0;
    for row in engine.rows(Table::RaftLog, range) {
        let (key, row) = row?;
        let found = codec::log_index(&key)?;
        codec::check_row(&row)?;
        match expected {
            Some(expected) if expected != found => return Ok(Found::Gap { expected, found }),
            // The first entry is 0 in a new cluster, and 1 on a replica that joined.
            None if found > 1 => return Ok(Found::Gap { expected: 1, found }),
            Some(_) | None => {}
        }
        last = found;
        expected = found.checked_add(1);
    }
    Ok(Found::Complete { last })
}

fn delete_before(engine: &dyn Engine, first: u64) -> Result<(), OpenError> {
    let upper = first.to_be_bytes().to_vec();
    let range = KeyRange { lower: Vec::new(), upper: Some(upper.clone()) };
    if engine.last(Table::RaftLog, range)?.is_some() {
        let mut batch = WriteBatch::new();
        batch.delete_range(Table::RaftLog, Bytes::new(), upper);
        engine.write(batch)?;
    }
    Ok(())
}

fn purge(engine: &dyn Engine, end: LogId) -> Result<(), OpenError> {
    let mut batch = WriteBatch::new();
    batch.put(Table::Meta, meta::LAST_PURGED, codec::log_id_to_proto(&end).encode_to_vec());
    engine.write(batch)?;
    Ok(())
}

fn check_reach(
    engine: &dyn Engine,
    snapshot: Option<&SnapshotFile>,
    last: u64,
) -> Result<(), OpenError> {
    let in_snapshot = snapshot.and_then(|file| file.meta().last_log_id);
    let last = last.max(in_snapshot.map_or(0, |id| id.index()));
    let committed = meta::log_id(engine, meta::COMMITTED)?.map_or(0, |id| id.index());
    let applied = Position::read(engine)?.index();
    for (known, what) in [(committed, "committed"), (applied, "applied")] {
        if known > last {
            return Err(OpenError::LogShort { last, known, what });
        }
    }
    Ok(())
}

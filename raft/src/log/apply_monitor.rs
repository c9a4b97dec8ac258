//! Identifies the log entry whose apply hangs or ends the process.
//!
//! A watchdog finds an entry that hangs. It has its own thread, because apply may block the only
//! worker of the runtime. An entry that ends the process does so again when the next start replays
//! it, so only replayed entries are recorded on disk before they are applied.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use std::{io, thread};

use bytes::Bytes;
use hydrascale_peer_proto::raft::v1::Proposal;
use hydrascale_peer_proto::raft::v1::proposal::Body;
use openraft::EntryPayload;
use parking_lot::Mutex;

use super::codec::Entry;
use super::type_config::Command;
use super::unfinished_entry::UnfinishedEntry;
use crate::StateMachine;

/// Interval of the watchdog. It counts checks instead of time, so a frozen process blames no entry.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Number of checks that must find the same entry before it explains a fault of the replica.
const SLOW_CHECKS: u64 = 2;
/// Number of checks after which the entry is logged and recorded.
const HUNG_CHECKS: u64 = 5;
/// Number of checks between two log lines about the same entry.
const REPEAT_CHECKS: u64 = 30;
/// Number of replayed entries that are recorded: more than the chunk that a crash loses.
const RECORDED_ENTRIES_MAX: usize = 1024;
/// Number of replayed entries that get their own log line.
const LOGGED_ENTRIES_MAX: usize = 32;
/// Time for the logging thread to write its queue, which an abort would lose.
const LOG_FLUSH_TIME: Duration = Duration::from_millis(50);

/// Tracks the entry that is being applied. It reports nothing before [`Self::start`].
#[derive(Default)]
pub(crate) struct ApplyMonitor {
    current: Mutex<Option<Current>>,
    store: OnceLock<MonitoredStore>,
}

struct Current {
    index: u64,
    /// `None` for a change of the cluster's records.
    command: Option<Bytes>,
    checks: u64,
    /// Description of the entry, from [`SLOW_CHECKS`] on.
    slow: Option<UnfinishedEntry>,
}

struct MonitoredStore {
    data_dir: PathBuf,
    machine: Weak<dyn StateMachine>,
    /// Last index that is recorded before it is applied.
    replay_end: u64,
}

impl ApplyMonitor {
    /// Logs the entries that this start will replay, and starts the watchdog. Blocks briefly.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub(crate) fn start(
        self: &Arc<Self>,
        data_dir: &Path,
        machine: &Arc<dyn StateMachine>,
        unapplied: impl Iterator<Item = Entry>,
    ) -> io::Result<()> {
        // A thread that follows the real time would make a simulation depend on the machine.
        #[cfg(any(test, feature = "testing"))]
        if crate::world::current().is_some() {
            return Ok(());
        }
        let mut store = MonitoredStore {
            data_dir: data_dir.to_owned(),
            machine: Arc::downgrade(machine),
            replay_end: 0,
        };
        store.prepare_replay(unapplied);
        self.store.get_or_init(|| store);
        let monitor = Arc::downgrade(self);
        let watchdog = move || {
            loop {
                thread::sleep(CHECK_INTERVAL);
                let Some(running) = monitor.upgrade() else { return };
                running.check();
            }
        };
        thread::Builder::new().name("apply-watchdog".to_owned()).spawn(watchdog).map(drop)
    }

    /// Notes that the apply of an entry begins.
    pub(super) fn begin(&self, index: u64, proposal: &Proposal) {
        let command = command_of(proposal);
        if let Some(store) = self.store.get().filter(|store| index <= store.replay_end) {
            store.describe(index, command.as_deref()).write(&store.data_dir);
        }
        *self.current.lock() = Some(Current { index, command, checks: 0, slow: None });
    }

    /// Notes that the apply has returned.
    pub(super) fn end(&self) {
        let current = self.current.lock().take();
        if let Some((ended, store)) = current.zip(self.store.get())
            && (ended.index <= store.replay_end || ended.checks >= HUNG_CHECKS)
        {
            UnfinishedEntry::clear(&store.data_dir);
        }
    }

    /// Records an entry that has panicked. The record stays after [`Self::end`].
    pub(super) fn record_panic(&self, entry: &UnfinishedEntry) {
        *self.current.lock() = None;
        if let Some(store) = self.store.get() {
            entry.write(&store.data_dir);
        }
    }

    /// Returns the current entry if it has been in apply for more than a second.
    pub(crate) fn slow_entry(&self) -> Option<UnfinishedEntry> {
        self.current.lock().as_ref()?.slow.clone()
    }

    fn check(&self) {
        let Some(store) = self.store.get() else { return };
        let Some(entry) = self.count_check(store) else { return };
        log_error(&entry, "stuck applying a log entry");
        entry.write(&store.data_dir);
        // The apply may have ended before the file was written.
        if self.slow_entry().is_none() {
            UnfinishedEntry::clear(&store.data_dir);
        }
    }

    /// Counts a check of the current entry, and returns the entry if a report is due.
    fn count_check(&self, store: &MonitoredStore) -> Option<UnfinishedEntry> {
        let mut guard = self.current.lock();
        let current = guard.as_mut()?;
        current.checks += 1;
        if current.checks == SLOW_CHECKS {
            current.slow = Some(store.describe(current.index, current.command.as_deref()));
        }
        current.slow.clone().filter(|_| current.checks % REPEAT_CHECKS == HUNG_CHECKS)
    }
}

impl MonitoredStore {
    /// Finds the end of the replay, and logs its entries and the entry at which the last run ended.
    fn prepare_replay(&mut self, unapplied: impl Iterator<Item = Entry>) {
        let recorded = UnfinishedEntry::read(&self.data_dir);
        let mut failed = None;
        for (position, entry) in unapplied.take(RECORDED_ENTRIES_MAX).enumerate() {
            let index = entry.log_id.index();
            let EntryPayload::Normal(Command(proposal)) = entry.payload else { continue };
            self.replay_end = index;
            if position < LOGGED_ENTRIES_MAX {
                let kind = self.describe(index, command_of(&proposal).as_deref()).kind;
                tracing::info!(raft.index = index, cmd.kind = %kind, "replaying log entry");
            }
            if recorded.as_ref().is_some_and(|unfinished| unfinished.index == index) {
                failed = recorded.as_ref();
            }
        }
        if let Some(entry) = failed {
            log_error(entry, "the last run ended while applying a log entry; trying it again");
        }
        if self.replay_end > 0 {
            thread::sleep(LOG_FLUSH_TIME);
        }
        UnfinishedEntry::clear(&self.data_dir);
    }

    fn describe(&self, index: u64, command: Option<&[u8]>) -> UnfinishedEntry {
        let kind = match command.zip(self.machine.upgrade()) {
            Some((bytes, machine)) => machine.describe(bytes),
            None => "cluster administration".to_owned(),
        };
        UnfinishedEntry { index, kind }
    }
}

fn command_of(proposal: &Proposal) -> Option<Bytes> {
    match proposal.body.as_ref()? {
        Body::Command(command) => Some(command.clone()),
        Body::Admin(_) => None,
    }
}

fn log_error(entry: &UnfinishedEntry, problem: &str) {
    tracing::error!(raft.index = entry.index, cmd.kind = %entry.kind, remedy = entry.remedy(), "{problem}");
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;
    use crate::testing::{Counter, count};
    use crate::trust::identity::DATABASE_DIR;

    #[test]
    fn a_crash_in_a_replayed_entry_is_recorded_until_the_entry_succeeds() {
        let dir = TempDir::new().unwrap();
        restart(&dir, &[7, 8]).begin(8, &Proposal::default());
        assert_eq!(recorded(&dir), Some(8));
        let monitor = restart(&dir, &[7, 8]);
        monitor.begin(8, &Proposal::default());
        monitor.end();
        assert_eq!(recorded(&dir), None);
    }

    #[test]
    fn a_kill_during_an_ordinary_entry_blames_no_entry() {
        let dir = TempDir::new().unwrap();
        let monitor = restart(&dir, &[7]);
        for index in 8..20 {
            monitor.begin(index, &Proposal::default());
            monitor.check();
            assert_eq!((monitor.slow_entry(), recorded(&dir)), (None, None));
            monitor.end();
        }
    }

    #[test]
    fn an_entry_that_hangs_is_recorded_until_it_ends() {
        let dir = TempDir::new().unwrap();
        let monitor = restart(&dir, &[]);
        monitor.begin(9, &Proposal::default());
        for _ in 0..HUNG_CHECKS {
            monitor.check();
        }
        assert_eq!(recorded(&dir), Some(9));
        monitor.end();
        assert_eq!((monitor.slow_entry(), recorded(&dir)), (None, None));
    }

    /// Returns a monitor without a watchdog thread.
    fn restart(dir: &TempDir, unapplied: &[u64]) -> ApplyMonitor {
        std::fs::create_dir_all(dir.path().join(DATABASE_DIR)).unwrap();
        let mut store = MonitoredStore {
            data_dir: dir.path().to_owned(),
            machine: Weak::<Counter>::new(),
            replay_end: 0,
        };
        store.prepare_replay(unapplied.iter().map(|index| count(*index, "a")));
        ApplyMonitor { current: Mutex::default(), store: store.into() }
    }

    fn recorded(dir: &TempDir) -> Option<u64> {
        UnfinishedEntry::read(dir.path()).map(|entry| entry.index)
    }
}

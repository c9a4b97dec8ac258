//! Writer of a history during a run.

use std::{
    fs::File,
    io::{self, BufWriter, Write},
    path::Path,
    sync::{Arc, Mutex, PoisonError},
    time::Instant,
};

use anyhow::{Context as _, Result};

use super::{
    Answer, CommandCount, Connection, ConnectionEvent, ConnectionStep, Event, Fact, Op, OpId, Run,
};
use crate::outcome::Outcome;

/// Appends events to a history. Clones write to the same history.
///
/// Timestamps are taken under the lock that orders the lines, so lines are ordered by time.
#[derive(Clone)]
pub struct Recorder {
    inner: Arc<Mutex<Inner>>,
    begin: Instant,
}

struct Inner {
    out: Box<dyn Write + Send>,
    next: OpId,
    /// First write error. It makes the run invalid.
    failure: Option<io::Error>,
}

impl Recorder {
    /// Creates a history in a new file.
    pub fn create(path: &Path, run: &Run) -> Result<Self> {
        let file = File::options()
            .write(true)
            .create_new(true)
            .open(path)
            .with_context(|| format!("create history file {}", path.display()))?;
        Ok(Self::to(Box::new(BufWriter::new(file)), run))
    }

    /// Creates a history that is written to `out`.
    pub fn to(out: Box<dyn Write + Send>, run: &Run) -> Self {
        let inner = Inner { out, next: 0, failure: None };
        let recorder = Self { inner: Arc::new(Mutex::new(inner)), begin: Instant::now() };
        recorder.record(|_, _| Event::Run(run.clone()));
        recorder
    }

    /// Records that client `process` is about to perform `op`. Returns the operation's identifier.
    pub fn invoke(&self, process: u32, op: Op) -> OpId {
        self.record(|at, id| Event::Invoke { at, id, process, op })
    }

    /// Records the completion of an operation.
    pub fn complete(&self, id: OpId, outcome: Outcome, answer: Answer) {
        self.record(|at, _| Event::Complete { at, id, outcome, answer });
    }

    /// Records a register value that an open map stream showed.
    pub fn sighting(&self, id: OpId, value: u64) {
        self.record(|at, _| Event::Sighting { at, id, value });
    }

    /// Records the peers that an open map stream added and removed.
    pub fn peers(&self, id: OpId, came: Vec<String>, left: Vec<String>) {
        self.record(|at, _| Event::Peers { at, id, came, left });
    }

    /// Records an event of a connection between official clients.
    pub fn connection(&self, connection: Connection, step: ConnectionStep) {
        self.record(|at, _| Event::Connection(ConnectionEvent { at, connection, step }));
    }

    /// Records that a fault is about to be injected, by how many ms it sets a wall clock ahead, and
    /// if it may take the majority away.
    pub fn fault(&self, nemesis: &str, what: String, clock_ahead_ms: u64, takes_majority: bool) {
        self.record(|at, _| Event::Fault {
            at,
            nemesis: nemesis.to_owned(),
            what,
            heals: false,
            clock_ahead_ms,
            takes_majority,
        });
    }

    /// Records that the last fault was healed.
    pub fn healed(&self, nemesis: &str, what: String) {
        self.record(|at, _| Event::Fault {
            at,
            nemesis: nemesis.to_owned(),
            what,
            heals: true,
            clock_ahead_ms: 0,
            takes_majority: false,
        });
    }

    /// Records a newly observed leader.
    pub fn leader(&self, replica: usize, term: u64) {
        self.record(|at, _| Event::Leader { at, replica, term });
    }

    /// Records that a replica has installed `count` more snapshots.
    pub fn installed(&self, replica: usize, count: u64) {
        self.record(|at, _| Event::Installed { at, replica, count });
    }

    /// Records the commands that have ended on a replica since the last call for it.
    pub fn commands(&self, replica: usize, counts: Vec<CommandCount>) {
        self.record(|at, _| Event::Commands { at, replica, counts });
    }

    /// Records by how many ms the time of the cluster on a replica is ahead of the correct time.
    pub fn time(&self, replica: usize, ahead_ms: i64) {
        self.record(|at, _| Event::Time { at, replica, ahead_ms });
    }

    /// Records an observation outside an operation.
    pub fn fact(&self, fact: Fact) {
        self.record(|at, _| Event::Observed { at, fact });
    }

    /// Records the result of comparing the replicas: their difference, if any.
    pub fn compared(&self, difference: Option<String>) {
        self.record(|at, _| Event::Compared { at, difference });
    }

    /// Writes the last line and flushes the file.
    pub fn finish(&self) -> Result<()> {
        self.record(|at, _| Event::End { at });
        let mut inner = self.lock();
        if let Some(failure) = inner.failure.take() {
            return Err(failure).context("write the history");
        }
        inner.out.flush().context("write the history")
    }

    /// Writes the event that `event` returns for the current time and a new identifier.
    fn record(&self, event: impl FnOnce(u64, OpId) -> Event) -> OpId {
        let mut inner = self.lock();
        let at = u64::try_from(self.begin.elapsed().as_nanos()).unwrap_or(u64::MAX);
        let id = inner.next;
        inner.next += 1;
        if let Err(error) = write_line(&mut inner.out, &event(at, id)) {
            inner.failure.get_or_insert(error);
        }
        id
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn write_line(out: &mut impl Write, event: &Event) -> io::Result<()> {
    serde_json::to_writer(&mut *out, event)?;
    out.write_all(b"\n")
}

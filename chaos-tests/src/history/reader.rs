//! Reads a history and pairs invocations with completions. Pure, except for opening the file.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    fs::File,
    io::{self, BufRead, BufReader},
    path::Path,
};

use super::{Answer, CommandCount, ConnectionEvent, Event, Fact, Op, OpId, Run};
use crate::outcome::Outcome;

/// Parsed history of a run, the input of checkers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// Parameters of the run.
    pub run: Run,
    /// All operations, ordered by invocation.
    pub operations: Vec<Operation>,
    /// Register values that open map streams showed, ordered by time.
    pub sightings: Vec<Sighting>,
    /// Changes of the peers in open map streams, ordered by time.
    pub peers: Vec<PeerChange>,
    /// Events of connections between official clients, ordered by time.
    pub connections: Vec<ConnectionEvent>,
    /// Injected faults, ordered by time. They do not overlap.
    pub faults: Vec<FaultPeriod>,
    /// Terms with their leaders, ordered by the time at which they were observed.
    pub leaders: Vec<Leadership>,
    /// Snapshots that replicas installed.
    pub snapshots: Vec<SnapshotInstallation>,
    /// Commands that replicas sent to the log, ordered by time.
    pub commands: Vec<CommandQuery>,
    /// Times of the cluster that replicas reported.
    pub times: Vec<TimeReading>,
    /// Observations outside operations, ordered by time.
    pub facts: Vec<Fact>,
    /// Time at which the last fault was healed.
    pub healed_at: u64,
    /// Difference between the replicas at the end of the run, if any; the outer `None` means that
    /// they were not compared.
    pub compared: Option<Option<String>>,
    /// True if the run is complete.
    pub ended: bool,
}

/// An operation from its invocation to its completion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// Identifier of the operation.
    pub id: OpId,
    /// Number of the client.
    pub process: u32,
    /// The operation.
    pub op: Op,
    /// Time of the invocation.
    pub call: u64,
    /// Time of the completion; `None` for an operation without an end.
    pub end: Option<u64>,
    /// Outcome, as far as it is known.
    pub outcome: Outcome,
    /// Result of the operation.
    pub answer: Answer,
}

/// A value that an open map stream showed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sighting {
    /// Time of the event.
    pub at: u64,
    /// Identifier of the [`Op::Watch`] that opened the stream.
    pub id: OpId,
    /// The value.
    pub value: u64,
}

/// A change of the peers that an open map stream shows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerChange {
    /// Time of the event.
    pub at: u64,
    /// Identifier of the [`Op::Watch`] that opened the stream.
    pub id: OpId,
    /// Ids of the nodes that were added.
    pub came: Vec<String>,
    /// Ids of the nodes that were removed.
    pub left: Vec<String>,
}

/// A fault with its start and end.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FaultPeriod {
    /// Name of the nemesis.
    pub nemesis: String,
    /// Description of the fault, with the replicas concerned.
    pub what: String,
    /// Time just before the fault was injected.
    pub from: u64,
    /// Time at which it was healed; `None` if the run was interrupted before.
    pub until: Option<u64>,
    /// Largest offset by which the fault set a wall clock ahead, in ms.
    pub clock_ahead_ms: u64,
    /// True if the cluster may have had no majority during the fault.
    pub takes_majority: bool,
}

/// A replica that leads a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// Time at which the leader was first observed.
    pub at: u64,
    /// The term.
    pub term: u64,
    /// Raft id of the replica.
    pub replica: usize,
}

/// Snapshots that a replica installed between two queries of its metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotInstallation {
    /// Time of the event.
    pub at: u64,
    /// Number of snapshots.
    pub count: u64,
}

/// Commands that ended on a replica between two queries of its metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommandQuery {
    /// Time of the second query.
    pub at: u64,
    /// Index of the replica.
    pub replica: usize,
    /// The commands.
    pub counts: Vec<CommandCount>,
}

/// Time of the cluster that a replica reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeReading {
    /// Time of the event.
    pub at: u64,
    /// Index of the replica.
    pub replica: usize,
    /// Difference from the correct time in ms; positive values are ahead.
    pub ahead_ms: i64,
}

/// Error when reading a history.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The file cannot be read.
    #[error("cannot read the history")]
    Io(#[source] io::Error),
    /// A line is not a valid event.
    #[error("line {line} of the history is not a valid event")]
    Event {
        /// Line number, starting at 1.
        line: usize,
        /// Error of the JSON parser.
        #[source]
        source: serde_json::Error,
    },
    /// The file has no complete line.
    #[error("the history is empty: the run ended before it recorded anything")]
    Empty,
    /// The first line does not describe the run.
    #[error("the first line of the history does not describe the run")]
    NoRun,
    /// A line contradicts those before it.
    #[error("invalid line {line} of the history: {problem}")]
    Order {
        /// Line number, starting at 1.
        line: usize,
        /// The contradiction.
        problem: &'static str,
    },
}

/// Reads a file written by a [`super::Recorder`]. Ignores an incomplete last line.
pub fn read(path: &Path) -> Result<History, ReadError> {
    read_lines(BufReader::new(File::open(path).map_err(ReadError::Io)?))
}

/// Like [`read`], from any reader.
pub fn read_lines(mut lines: impl BufRead) -> Result<History, ReadError> {
    let mut assembly = Assembly::default();
    let mut text = String::new();
    for line in 1.. {
        text.clear();
        lines.read_line(&mut text).map_err(ReadError::Io)?;
        // End of the file, or a line that was cut off when the harness was interrupted.
        let Some(event) = text.strip_suffix('\n') else {
            if line == 1 {
                return Err(ReadError::Empty);
            }
            break;
        };
        let event =
            serde_json::from_str(event).map_err(|source| ReadError::Event { line, source })?;
        match (line, event) {
            (1, Event::Run(run)) => assembly.history.run = run,
            (1, _) => return Err(ReadError::NoRun),
            (_, event) => {
                assembly.take(event).map_err(|problem| ReadError::Order { line, problem })?
            }
        }
    }
    Ok(assembly.history)
}

#[derive(Default)]
struct Assembly {
    history: History,
    /// Index in `operations` of each operation that has not ended.
    open: BTreeMap<OpId, usize>,
    now: u64,
}

impl Assembly {
    fn take(&mut self, event: Event) -> Result<(), &'static str> {
        if self.history.ended {
            return Err("it follows the end of the run");
        }
        match event {
            Event::Run(_) => return Err("it describes a second run"),
            Event::Invoke { at, id, process, op } => {
                self.pass(at)?;
                self.invoke(at, id, process, op)?;
            }
            Event::Complete { at, id, outcome, answer } => {
                self.pass(at)?;
                self.complete(at, id, outcome, answer)?;
            }
            Event::Sighting { at, id, value } => {
                self.pass(at)?;
                self.history.sightings.push(Sighting { at, id, value });
            }
            Event::Peers { at, id, came, left } => {
                self.pass(at)?;
                self.history.peers.push(PeerChange { at, id, came, left });
            }
            Event::Fault { at, nemesis, what, heals, clock_ahead_ms, takes_majority } => {
                self.pass(at)?;
                if heals {
                    self.heal(at);
                } else {
                    self.history.faults.push(FaultPeriod {
                        nemesis,
                        what,
                        from: at,
                        until: None,
                        clock_ahead_ms,
                        takes_majority,
                    });
                }
            }
            Event::Connection(event) => {
                self.pass(event.at)?;
                self.history.connections.push(event);
            }
            Event::Installed { at, count, .. } => {
                self.pass(at)?;
                self.history.snapshots.push(SnapshotInstallation { at, count });
            }
            Event::Commands { at, replica, counts } => {
                self.pass(at)?;
                self.history.commands.push(CommandQuery { at, replica, counts });
            }
            Event::Leader { at, replica, term } => {
                self.pass(at)?;
                let leadership = Leadership { at, term, replica };
                self.history.leaders.push(leadership);
            }
            Event::Time { at, replica, ahead_ms } => {
                self.pass(at)?;
                self.history.times.push(TimeReading { at, replica, ahead_ms });
            }
            Event::Observed { at, fact } => {
                self.pass(at)?;
                self.history.facts.push(fact);
            }
            Event::Compared { at, difference } => {
                self.pass(at)?;
                self.history.compared = Some(difference);
            }
            Event::End { at } => {
                self.pass(at)?;
                self.history.ended = true;
            }
        }
        Ok(())
    }

    fn pass(&mut self, at: u64) -> Result<(), &'static str> {
        if at < self.now {
            return Err("its time is before the time of the previous line");
        }
        self.now = at;
        Ok(())
    }

    /// Ends the last fault: each one is healed before the next one starts.
    fn heal(&mut self, at: u64) {
        self.history.healed_at = at;
        if let Some(last) = self.history.faults.last_mut() {
            last.until = Some(at);
        }
    }

    fn invoke(&mut self, call: u64, id: OpId, process: u32, op: Op) -> Result<(), &'static str> {
        match self.open.entry(id) {
            Entry::Occupied(_) => return Err("the operation was already invoked"),
            Entry::Vacant(entry) => entry.insert(self.history.operations.len()),
        };
        // The operation has no end until its completion is read.
        self.history.operations.push(Operation {
            id,
            process,
            op,
            call,
            end: None,
            outcome: Outcome::Unknown,
            answer: Answer::Nothing,
        });
        Ok(())
    }

    fn complete(
        &mut self,
        at: u64,
        id: OpId,
        outcome: Outcome,
        answer: Answer,
    ) -> Result<(), &'static str> {
        let place = self.open.remove(&id);
        let operation = place
            .and_then(|place| self.history.operations.get_mut(place))
            .ok_or("the operation was not invoked")?;
        operation.outcome = outcome;
        operation.answer = answer;
        operation.end = match outcome {
            Outcome::Ok | Outcome::Failed => Some(at),
            Outcome::Unknown => None,
        };
        Ok(())
    }
}

#[cfg(test)]
mod tests;

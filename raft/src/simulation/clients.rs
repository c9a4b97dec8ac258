//! Clients of a simulated cluster, the responses that they received, and the check that these are
//! consistent.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::{Duration, sleep};

use super::cluster::Cluster;
use super::machine::{Ledger, Line};
use super::replica::Running;
use crate::ProposeError;
use crate::world::{choose, millis, note, passed, random, violation};

/// An operation and its result.
struct Operation {
    key: &'static str,
    /// Tag that it appends; `None` for a read.
    tag: Option<u64>,
    called: Duration,
    ended: Duration,
    outcome: Outcome,
}

/// Response to a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// The operation succeeded and returned this list.
    Ok(Line),
    /// The operation did not happen and never will.
    Failed,
    /// The operation may happen at any later time, or never.
    Unknown,
}

/// Number of operations by result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Counts {
    pub(super) ok: u64,
    pub(super) failed: u64,
    pub(super) unknown: u64,
}

/// Operations of all clients.
#[derive(Default)]
pub(super) struct History {
    operations: Mutex<Vec<Operation>>,
    next_tag: Mutex<u64>,
}

impl History {
    /// Runs one random operation on a random replica.
    pub(super) async fn operate(&self, cluster: &Cluster) {
        let Some(id) = choose(&cluster.ids()).filter(|id| cluster.running(*id).is_some()) else {
            sleep(millis(1..20)).await;
            return;
        };
        let key = choose(&KEYS).unwrap_or("a");
        let tag = (random(0..3) > 0).then(|| {
            let mut next = self.next_tag.lock();
            *next += 1;
            *next
        });
        let called = passed();
        let asking = cluster.ask(id, move |one| operate(one, key, tag));
        // A client whose replica crashes gets no response.
        let outcome = asking.await.unwrap_or(Outcome::Unknown);
        note(&[3, tag.unwrap_or(0), u64::from(outcome == Outcome::Unknown)]);
        self.operations.lock().push(Operation {
            key,
            tag,
            called,
            ended: passed(),
            outcome,
        });
    }

    pub(super) fn counts(&self) -> Counts {
        let mut counts = Counts::default();
        for operation in &*self.operations.lock() {
            match operation.outcome {
                Outcome::Ok(_) => counts.ok += 1,
                Outcome::Failed => counts.failed += 1,
                Outcome::Unknown => counts.unknown += 1,
            }
        }
        counts
    }

    /// Checks all responses. A list contains its whole history, so that each response has at most
    /// one valid position and no order must be searched.
    pub(super) fn check(&self, ledger: &Ledger) {
        let mut placed: BTreeMap<&str, Vec<(&Operation, u64)>> = BTreeMap::new();
        let operations = self.operations.lock();
        for operation in &*operations {
            match (operation.outcome, operation.tag) {
                (Outcome::Ok(line), _) => {
                    check_answer(operation, line, ledger);
                    placed
                        .entry(operation.key)
                        .or_default()
                        .push((operation, line.length));
                }
                (Outcome::Failed, Some(tag)) if ledger.index_of(tag).is_some() => {
                    violation(format!(
                        "outcome: command {tag} was applied although its client received a \
                         definite failure"
                    ));
                }
                (Outcome::Failed | Outcome::Unknown, _) => {}
            }
        }
        placed
            .into_iter()
            .for_each(|(key, mut ops)| check_order(key, &mut ops));
    }
}

async fn operate(one: Running, key: &str, tag: Option<u64>) -> Outcome {
    let Some(tag) = tag else {
        return match one.replica.read_index().await {
            Ok(_) => Outcome::Ok(one.machine.read(key)),
            Err(_) => Outcome::Unknown,
        };
    };
    match one
        .replica
        .propose(Bytes::from(format!("{key} {tag}")))
        .await
    {
        Ok(proposed) => match Line::parse(&proposed.outcome) {
            Some(line) => Outcome::Ok(line),
            None => Outcome::Unknown,
        },
        Err(ProposeError::NotProposed { .. } | ProposeError::TooLarge { .. }) => Outcome::Failed,
        Err(_) => Outcome::Unknown,
    }
}

/// Checks that a response matches the applied commands.
fn check_answer(operation: &Operation, line: Line, ledger: &Ledger) {
    let key = operation.key;
    if line.length == 0 && operation.tag.is_none() {
        return;
    }
    match (ledger.at(key, line.length), operation.tag) {
        (Some((tag, at)), Some(own)) if at == line && tag == own => {}
        (Some((_, at)), None) if at == line => {}
        (found, _) => violation(format!(
            "kept: a response contained {line:?} for list {key}, expected {found:?}"
        )),
    }
}

/// Checks that an operation that starts after another one has ended sees its result, and that an
/// append adds to it.
fn check_order(key: &str, operations: &mut [(&Operation, u64)]) {
    let mut by_end = operations.to_vec();
    by_end.sort_by_key(|(operation, _)| operation.ended);
    operations.sort_by_key(|(operation, _)| operation.called);
    let mut ended = by_end.into_iter().peekable();
    let mut seen = 0;
    for (operation, length) in operations.iter() {
        while let Some((_, before)) = ended.next_if(|(one, _)| one.ended < operation.called) {
            seen = seen.max(before);
        }
        let least = if operation.tag.is_some() {
            seen + 1
        } else {
            seen
        };
        if *length < least {
            violation(format!(
                "linearizable: list {key} had {seen} entries when a later response contained \
                 {length}"
            ));
        }
    }
}

/// Runs operations until the task is aborted.
pub(super) async fn client(cluster: Arc<Cluster>, history: Arc<History>) {
    loop {
        history.operate(&cluster).await;
        sleep(millis(0..60)).await;
    }
}

const KEYS: [&str; 3] = ["a", "b", "c"];

//! Deduplication of commands, so that each is applied exactly once: stores the outcomes of applied
//! commands.
//!
//! A proposer numbers its commands and sends with each the lowest number whose outcome it still
//! waits for. A command below the highest such number is refused, because its outcome is deleted. A
//! command with a stored outcome gets that outcome. All other commands are executed. The table is
//! part of the replicated state, so every replica decides alike; the copy in memory mirrors the
//! rows of [`Table::Dedup`].

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use hydrascale_peer_proto::raft::v1::DedupClient;
use prost::Message;

use crate::log::engine::{KeyValue, Table, WriteBatch};

/// Id of a proposer. A replica gets a new one at each start.
pub(crate) type ClientId = [u8; CLIENT_ID_BYTES];

/// Decision on a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DedupDecision {
    /// The command is new and must be applied.
    Execute,
    /// The command was applied before, with this outcome.
    Stored(Bytes),
    /// The proposer no longer waits for the command, and its outcome is deleted.
    Stale,
}

/// Outcomes of applied commands, by proposer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Dedup {
    clients: BTreeMap<ClientId, Window>,
    by_use: BTreeSet<(i64, ClientId)>,
    touched: BTreeSet<ClientId>,
}

/// Outcomes of one proposer's applied commands.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Window {
    lowest: u64,
    last_used_ms: i64,
    outcomes: BTreeMap<u64, Bytes>,
}

/// Error loading a row of the table.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DedupError {
    /// The key belongs to neither a proposer nor an outcome.
    #[error("invalid row key of {0} bytes")]
    Key(usize),
    /// The proposer's row cannot be decoded.
    #[error("cannot decode a proposer's row")]
    Client(#[from] prost::DecodeError),
    /// The outcome's proposer has no row.
    #[error("the proposer of the outcome with sequence number {0} is missing")]
    Orphan(u64),
}

impl Dedup {
    /// Adds a stored row. Rows must be in key order, so that a proposer's row precedes its
    /// outcomes.
    pub(crate) fn load_row(&mut self, (key, value): KeyValue) -> Result<(), DedupError> {
        let bad_key = || DedupError::Key(key.len());
        let (client, rest) = key.split_first_chunk::<CLIENT_ID_BYTES>().ok_or_else(bad_key)?;
        if rest.is_empty() {
            let DedupClient { lowest, last_used_ms } = DedupClient::decode(value)?;
            let window = Window { lowest, last_used_ms, outcomes: BTreeMap::new() };
            self.clients.insert(*client, window);
            self.by_use.insert((last_used_ms, *client));
            return Ok(());
        }
        let seq = u64::from_be_bytes(rest.try_into().map_err(|_| bad_key())?);
        let window = self.clients.get_mut(client).ok_or(DedupError::Orphan(seq))?;
        window.outcomes.insert(seq, value);
        Ok(())
    }

    /// Removes proposers that proposed nothing for [`UNUSED_MS`] of replicated time, except
    /// `proposing`.
    pub(crate) fn expire(
        &mut self,
        now_ms: i64,
        proposing: Option<ClientId>,
        batch: &mut WriteBatch,
    ) {
        let oldest = now_ms.saturating_sub(UNUSED_MS);
        let old = self
            .by_use
            .iter()
            .take_while(|(used, _)| *used < oldest)
            .filter(|(_, client)| Some(*client) != proposing);
        for client in old.map(|(_, client)| *client).collect::<Vec<_>>() {
            self.remove(client, batch);
        }
    }

    /// Moves the last use of all proposers by `by_ms`, after replicated time has jumped: a clock
    /// was corrected, or no command was applied for long. Otherwise proposers would expire, and
    /// their retried commands would be executed again.
    pub(crate) fn leap(&mut self, by_ms: i64) {
        self.by_use.clear();
        for (client, window) in &mut self.clients {
            window.last_used_ms = window.last_used_ms.saturating_add(by_ms);
            self.by_use.insert((window.last_used_ms, *client));
            self.touched.insert(*client);
        }
    }

    /// Removes the least recently used proposer if `client` is new and the table is full. Returns
    /// true if it removed one.
    pub(crate) fn make_room(&mut self, client: ClientId, batch: &mut WriteBatch) -> bool {
        if self.clients.contains_key(&client) || self.clients.len() < CLIENTS_MAX {
            return false;
        }
        let Some((_, unused)) = self.by_use.first().copied() else {
            return false;
        };
        self.remove(unused, batch);
        true
    }

    /// Decides if command `seq` of `client` is executed. The client waits for no outcome below
    /// `lowest_unacked`.
    pub(crate) fn admit(
        &mut self,
        now_ms: i64,
        client: ClientId,
        seq: u64,
        lowest_unacked: u64,
        batch: &mut WriteBatch,
    ) -> DedupDecision {
        let window = self.clients.entry(client).or_default();
        self.by_use.remove(&(window.last_used_ms, client));
        window.last_used_ms = now_ms;
        self.by_use.insert((now_ms, client));
        self.touched.insert(client);
        // A proposer with more than `WINDOW` commands in flight loses the oldest outcomes, but no
        // command is ever applied twice.
        let oldest_kept = seq.saturating_sub(WINDOW - 1);
        window.lowest = window.lowest.max(lowest_unacked).max(oldest_kept);
        while let Some(first) = window.outcomes.first_entry().filter(|e| *e.key() < window.lowest) {
            batch.delete(Table::Dedup, outcome_key(client, first.remove_entry().0));
        }
        if seq < window.lowest {
            return DedupDecision::Stale;
        }
        window
            .outcomes
            .get(&seq)
            .map_or(DedupDecision::Execute, |seen| DedupDecision::Stored(seen.clone()))
    }

    /// Stores the outcome of an executed command.
    pub(crate) fn record(
        &mut self,
        client: ClientId,
        seq: u64,
        outcome: Bytes,
        batch: &mut WriteBatch,
    ) {
        batch.put(Table::Dedup, outcome_key(client, seq), outcome.clone());
        if let Some(window) = self.clients.get_mut(&client) {
            window.outcomes.insert(seq, outcome);
        }
    }

    /// Writes the rows of all proposers that changed since the last call.
    pub(crate) fn flush(&mut self, batch: &mut WriteBatch) {
        for client in std::mem::take(&mut self.touched) {
            if let Some(window) = self.clients.get(&client) {
                let row = DedupClient { lowest: window.lowest, last_used_ms: window.last_used_ms };
                batch.put(Table::Dedup, client.to_vec(), row.encode_to_vec());
            }
        }
    }

    fn remove(&mut self, client: ClientId, batch: &mut WriteBatch) {
        let Some(window) = self.clients.remove(&client) else {
            return;
        };
        self.by_use.remove(&(window.last_used_ms, client));
        self.touched.remove(&client);
        batch.delete(Table::Dedup, client.to_vec());
        for seq in window.outcomes.into_keys() {
            batch.delete(Table::Dedup, outcome_key(client, seq));
        }
    }
}

/// Decodes the id of a command's proposer; `None` if the command is not deduplicated.
pub(crate) fn client_id(bytes: &[u8]) -> Option<ClientId> {
    bytes.try_into().ok()
}

fn outcome_key(client: ClientId, seq: u64) -> Bytes {
    [client.as_slice(), &seq.to_be_bytes()].concat().into()
}

/// Length of a proposer's id in bytes.
const CLIENT_ID_BYTES: usize = 16;
/// Outcomes stored per proposer, which must keep fewer commands in flight.
pub(crate) const WINDOW: u64 = 4096;
/// Maximum number of proposers in the table. Each start of a replica adds one, so this many within
/// a day mean that a replica restarts in a loop. The least recently used proposer is removed for a
/// new one.
const CLIENTS_MAX: usize = 1024;
/// Replicated time in milliseconds after which an unused proposer is removed: far longer than any
/// retry.
const UNUSED_MS: i64 = 24 * 60 * 60 * 1000;
/// Jump of replicated time in milliseconds above which proposers do not age.
pub(crate) const LEAP_MS: i64 = 60 * 60 * 1000;

#[cfg(test)]
mod tests;

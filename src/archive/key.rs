//! Keys of objects: `CLUSTER/KIND/TAILNET/REST.enc`. The kind precedes the tailnet, so that one
//! listing finds the inboxes of all tailnets.
//!
//! | Kind | Rest |
//! |---|---|
//! | `inbox` | `TIME-RANDOM` |
//! | `connections` | `DAY/SHARD/TIME-RANDOM` |
//! | `usage` | `SHARD/TIME-RANDOM` |
//! | `sessions` | `DAY/TIME-RANDOM` |
//! | `recordings` | `SESSION/DAY/PART-HASH-PIECE` |
//! | `queues` | `STREAM/TIME-RANDOM` |

use std::time::Duration;

use hydrascale_backups::ARCHIVE_SUFFIX;
use hydrascale_state::State;
use hydrascale_types::{MachinePrivateKey, TailnetId, Timestamp};

pub(crate) const INBOX: &str = "inbox";
pub(crate) const CONNECTIONS: &str = "connections";
pub(crate) const USAGE: &str = "usage";
pub(crate) const SESSIONS: &str = "sessions";
pub(crate) const RECORDINGS: &str = "recordings";
pub(crate) const QUEUES: &str = "queues";

pub(crate) const DAY: Duration = Duration::from_hours(24);
/// Number of directories among which the nodes are divided. It is part of the format.
const SHARDS: u64 = 16;

/// Returns the first directory, which a restored cluster shares with its origin and with no other.
pub(crate) fn cluster_dir(noise_key: &MachinePrivateKey) -> String {
    let hash = blake3::derive_key("hydrascale name of the archive", noise_key.expose_bytes());
    data_encoding::HEXLOWER.encode(&hash[..8])
}

/// Returns the name of a tailnet. A restore can issue an ID again, but not at the same time.
pub(crate) fn tailnet_name(state: &State) -> String {
    format!("{}-{}", state.id().0, state.entry().map_or(0, |entry| entry.created_at_ms))
}

pub(crate) fn shard(node: u64) -> String {
    format!("{:x}", node % SHARDS)
}

/// Returns the date in UTC.
pub(crate) fn day(at: Timestamp) -> String {
    format!("{:.10}", at.to_string())
}

/// Returns a unique key that sorts after the earlier ones, so that a listing that misses a replaced
/// object still finds its replacement.
pub(crate) fn new_key(dir: &str, now: Timestamp) -> String {
    format!("{dir}/{:013}-{:016x}{ARCHIVE_SUFFIX}", now.unix_ms(), rand::random::<u64>())
}

/// Parts of a key.
#[derive(Clone, Copy)]
pub(crate) struct Key<'a> {
    pub(crate) kind: &'a str,
    pub(crate) tailnet: &'a str,
    pub(crate) rest: &'a str,
}

impl<'a> Key<'a> {
    /// The parts of an invalid key are empty.
    pub(crate) fn of(key: &'a str) -> Self {
        let mut parts = key.splitn(4, '/').skip(1);
        let [kind, tailnet, rest] = std::array::from_fn(|_| parts.next().unwrap_or_default());
        Self { kind, tailnet, rest }
    }

    pub(crate) fn tailnet_id(self) -> Option<TailnetId> {
        self.tailnet.split_once('-')?.0.parse().ok().map(TailnetId)
    }

    /// Returns the start of the day, for the kinds that have one.
    pub(crate) fn day(self) -> Option<Timestamp> {
        let day = self.rest.split('/').nth(usize::from(self.kind == RECORDINGS))?;
        format!("{day}T00:00:00Z").parse().ok()
    }

    /// Returns the time at which the object was written, except for a recording.
    pub(crate) fn written(self) -> Option<Timestamp> {
        let name = self.rest.rsplit('/').next()?;
        name.split_once('-')?.0.parse().ok().map(Timestamp::from_unix_ms)
    }

    /// Returns the time after which the object has no records.
    pub(crate) fn end(self) -> Option<Timestamp> {
        self.day().map(|day| day.saturating_add(DAY)).or_else(|| self.written())
    }
}

/// Returns the directory of a key.
pub(crate) fn dir_of(key: &str) -> &str {
    key.rsplit_once('/').map_or("", |(dir, _)| dir)
}

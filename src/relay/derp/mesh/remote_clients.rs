//! Registry of the clients that are connected to other relays.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use hydrascale_types::{NodeKey, ReplicaId};
use parking_lot::{Mutex, RwLock};

use crate::derp::client::Client;
use crate::derp::clients::watchers::Watchers;

/// Clients of the other relays.
#[derive(Debug, Default)]
pub(crate) struct RemoteClients {
    keys: RwLock<HashMap<NodeKey, RemoteClient>>,
    /// Logical clock that orders streams and presences.
    clock: AtomicU64,
}

/// Client of other relays.
#[derive(Debug, Default)]
struct RemoteClient {
    /// Relays that the key is connected to; at least one.
    locations: Vec<Location>,
    /// Connections of this relay that received a packet from the key.
    watchers: Mutex<Watchers>,
}

/// Presence of a key on another relay.
#[derive(Clone, Copy, Debug)]
struct Location {
    /// Stream that announced it.
    stream: StreamId,
    /// True if that relay is the client's home.
    home: bool,
    /// Logical time of the announcement.
    since: u64,
}

/// Identity of a stream from another relay. The presences that it announced end with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StreamId {
    pub(crate) from: ReplicaId,
    number: u64,
}

/// Result of [`RemoteClients::record`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Recorded {
    /// The stream had announced the key before, or a newer stream has.
    Known,
    /// The key is new to the stream.
    New,
    /// The key was connected to no other relay before.
    First,
    /// The key is new, but the stream has announced too many keys.
    Refused,
}

impl RemoteClients {
    /// Returns the identity of a new stream, with a number greater than all earlier ones.
    pub(crate) fn new_stream(&self, from: ReplicaId) -> StreamId {
        let number = self.tick();
        StreamId { from, number }
    }

    /// Returns the relay to which packets for a key are sent: the one that the client declared its
    /// home last, else the one that it connected to last.
    pub(crate) fn find(&self, key: &NodeKey) -> Option<ReplicaId> {
        let keys = self.keys.read();
        let locations = keys.get(key)?.locations.iter();
        let best = locations.max_by_key(|location| (location.home, location.since))?;
        Some(best.stream.from)
    }

    /// Records a presence that `stream` announced. A key that is new to the stream is refused
    /// unless `has_capacity` is true. The presence replaces one from an older stream of the same
    /// relay.
    pub(crate) fn record(
        &self,
        key: &NodeKey,
        stream: StreamId,
        home: bool,
        has_capacity: bool,
    ) -> Recorded {
        let since = self.tick();
        let location = Location { stream, home, since };
        let mut keys = self.keys.write();
        let Some(remote) = keys.get_mut(key) else {
            if !has_capacity {
                return Recorded::Refused;
            }
            keys.entry(*key).or_default().locations.push(location);
            return Recorded::First;
        };
        let locations = &mut remote.locations;
        let same = |other: &&mut Location| other.stream.from == stream.from;
        match locations.iter_mut().find(same) {
            Some(known) if known.stream.number > stream.number => Recorded::Known,
            Some(known) if known.stream == stream => {
                if known.home != home {
                    *known = location;
                }
                Recorded::Known
            }
            _ if !has_capacity => Recorded::Refused,
            Some(known) => {
                *known = location;
                Recorded::New
            }
            None => {
                locations.push(location);
                Recorded::New
            }
        }
    }

    /// Removes the presence of a key that `stream` announced. Returns true if there was one, and
    /// the watchers of the key if it is connected to no other relay any more.
    pub(crate) fn remove(&self, key: &NodeKey, stream: StreamId) -> (bool, Option<Watchers>) {
        let mut keys = self.keys.write();
        let Some(remote) = keys.get_mut(key) else {
            return (false, None);
        };
        let before = remote.locations.len();
        remote.locations.retain(|location| location.stream != stream);
        let removed = remote.locations.len() < before;
        if !remote.locations.is_empty() {
            return (removed, None);
        }
        let watchers = keys.remove(key).map(|remote| remote.watchers.into_inner());
        (removed, watchers)
    }

    /// Returns the keys that a stream has announced.
    pub(crate) fn keys_of(&self, stream: StreamId) -> Vec<NodeKey> {
        let keys = self.keys.read();
        let announced = keys.iter().filter(|(_, remote)| {
            let mut locations = remote.locations.iter();
            locations.any(|location| location.stream == stream)
        });
        announced.map(|(key, _)| *key).collect()
    }

    /// Registers a connection that received a packet from the key, so that it gets a `PeerGone`
    /// when the key disconnects.
    pub(crate) fn add_watcher(&self, key: &NodeKey, client: &Arc<Client>) {
        if let Some(remote) = self.keys.read().get(key) {
            remote.watchers.lock().insert(client);
        }
    }

    /// Adds the watchers of a key that has left this relay, or returns them if the key is connected
    /// to no other relay.
    pub(crate) fn add_watchers(&self, key: &NodeKey, watchers: Watchers) -> Option<Watchers> {
        match self.keys.read().get(key) {
            Some(remote) => {
                remote.watchers.lock().merge(watchers);
                None
            }
            None => Some(watchers),
        }
    }

    fn tick(&self) -> u64 {
        self.clock.fetch_add(1, Ordering::Relaxed)
    }
}

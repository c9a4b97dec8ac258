//! Simulated node that records the changes of its netmap.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use crate::noise::{CAPVER, Connection, Identity, MapStream, Registration, fetch_server_key};
use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use tokio::task::JoinHandle;

use crate::wait;

/// Interval between two attempts to open a map stream. Official clients start with a shorter one.
const RETRY: Duration = Duration::from_millis(50);

/// Peer in the netmap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Peer {
    /// First label of the peer's DNS name.
    pub name: String,
    /// Home region; 0 if unknown.
    pub home: u64,
    /// Online status; `None` if the netmap has not set it yet.
    pub online: Option<bool>,
    /// IPv4 and IPv6 addresses as prefixes.
    pub addresses: Vec<String>,
}

/// Change of a peer in the netmap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Arrival time of the message.
    pub at: Instant,
    /// Name of the peer.
    pub peer: String,
    /// Kind of the change.
    pub kind: PeerChangeKind,
}

/// Kind of a change of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerChangeKind {
    /// The peer was added.
    Joined,
    /// The peer was removed.
    Left,
    /// The peer went online.
    Online,
    /// The peer went offline.
    Offline,
    /// The peer's home region changed to this one.
    Home(u64),
}

#[derive(Default)]
struct Observations {
    netmap: Netmap,
    events: Vec<Event>,
    streams: usize,
}

/// Simulated node that watches its netmap. Closes its map stream when it is dropped.
pub struct Observer {
    hostname: String,
    seen: Arc<Mutex<Observations>>,
    task: JoinHandle<()>,
}

impl Observer {
    /// Registers a node through the first of `servers` and opens a map stream there. When the
    /// stream breaks, it opens a new one at the next server, without registering again.
    pub async fn start(hostname: &str, servers: &[SocketAddr], auth_key: &str) -> Result<Self> {
        let first = *servers.first().context("the observer has no replica to connect to")?;
        let identity = Identity::generate(&mut rand::rng());
        let key = fetch_server_key(first).await?;
        let mut connection = Connection::open(first, &key, &identity, CAPVER).await?;
        let registration = Registration {
            auth_key: auth_key.to_owned(),
            hostname: hostname.to_owned(),
            ..Registration::default()
        };
        let registered = connection.register(&registration).await?;
        ensure!(
            registered.authorized,
            "registration of {hostname} was refused: {}",
            registered.error
        );
        let stream = connection.stream(hostname).await?;

        let seen = Arc::new(Mutex::new(Observations { streams: 1, ..Observations::default() }));
        let watch = StreamTask {
            hostname: hostname.to_owned(),
            servers: servers.to_vec(),
            key,
            identity,
            seen: Arc::clone(&seen),
        };
        let task = tokio::spawn(watch.run(stream));
        Ok(Self { hostname: hostname.to_owned(), seen, task })
    }

    /// Returns the current peers by name.
    pub fn peers(&self) -> BTreeMap<String, Peer> {
        let seen = self.lock();
        seen.netmap.peers.values().map(|peer| (peer.name.clone(), peer.clone())).collect()
    }

    /// Returns the DERP regions in the netmap.
    pub fn relays(&self) -> BTreeSet<u64> {
        self.lock().netmap.relays.clone()
    }

    /// Returns the values of the additional DNS records in the netmap.
    pub fn extra_records(&self) -> Vec<String> {
        self.lock().netmap.extra_records.clone()
    }

    /// Returns the titles of the current warnings (`DisplayMessages`) by id.
    pub fn warnings(&self) -> BTreeMap<String, String> {
        self.lock().netmap.warnings.clone()
    }

    /// Returns the changes since `since`.
    pub fn events_since(&self, since: Instant) -> Vec<Event> {
        self.lock().events.iter().filter(|event| event.at >= since).cloned().collect()
    }

    /// Checks that no peer was shown as offline or removed since `since`.
    pub fn check_no_flap(&self, since: Instant) -> Result<()> {
        let mut flaps = self.events_since(since);
        flaps
            .retain(|change| matches!(change.kind, PeerChangeKind::Offline | PeerChangeKind::Left));
        ensure!(flaps.is_empty(), "peers were shown as offline or removed: {flaps:?}");
        Ok(())
    }

    /// Returns the number of map streams opened so far.
    pub fn streams(&self) -> usize {
        self.lock().streams
    }

    /// Waits until `holds` returns true for the peers. Returns the time that this took.
    pub async fn wait_for(
        &self,
        what: &str,
        limit: Duration,
        holds: impl Fn(&BTreeMap<String, Peer>) -> bool,
    ) -> Result<Duration> {
        let what = format!("{} sees in its netmap that {what}", self.hostname);
        let waited = wait::until(&what, limit, async || holds(&self.peers()).then_some(()));
        let ((), took) =
            waited.await.with_context(|| format!("peers in its netmap: {:?}", self.peers()))?;
        Ok(took)
    }

    /// Waits until all these peers are online. Returns the time that this took.
    pub async fn wait_online(&self, names: &[&str], limit: Duration) -> Result<Duration> {
        let what = format!("{} are online", names.join(" and "));
        self.wait_for(&what, limit, |peers| are_online(peers, names)).await
    }

    fn lock(&self) -> MutexGuard<'_, Observations> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn are_online(peers: &BTreeMap<String, Peer>, names: &[&str]) -> bool {
    let mut names = names.iter();
    names.all(|name| peers.get(*name).is_some_and(|peer| peer.online == Some(true)))
}

impl Drop for Observer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

struct StreamTask {
    hostname: String,
    servers: Vec<SocketAddr>,
    key: [u8; 32],
    identity: Identity,
    seen: Arc<Mutex<Observations>>,
}

impl StreamTask {
    async fn run(self, mut stream: MapStream) {
        let mut next = 0;
        loop {
            while let Ok(Some(message)) = stream.next().await {
                let mut seen = self.lock();
                let events = seen.netmap.apply(&message, Instant::now());
                seen.events.extend(events);
            }
            stream = loop {
                next = (next + 1) % self.servers.len();
                let Some(server) = self.servers.get(next) else {
                    return;
                };
                match self.stream_from(*server).await {
                    Ok(stream) => break stream,
                    Err(_) => tokio::time::sleep(RETRY).await,
                }
            };
            let mut seen = self.lock();
            seen.streams += 1;
            seen.netmap.begins = true;
        }
    }

    async fn stream_from(&self, server: SocketAddr) -> Result<MapStream> {
        let mut connection = Connection::open(server, &self.key, &self.identity, CAPVER).await?;
        connection.stream(&self.hostname).await
    }

    fn lock(&self) -> MutexGuard<'_, Observations> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Netmap built from all messages, as the official client does it.
#[derive(Default)]
struct Netmap {
    /// Peers by node id.
    peers: BTreeMap<i64, Peer>,
    /// Ids of the DERP regions.
    relays: BTreeSet<u64>,
    /// Values of the additional DNS records.
    extra_records: Vec<String>,
    /// Titles of warnings by id.
    warnings: BTreeMap<String, String>,
    /// True if the next message is the first one of a stream, which replaces all warnings of the
    /// stream before.
    begins: bool,
}

impl Netmap {
    fn apply(&mut self, message: &Value, at: Instant) -> Vec<Event> {
        let before = self.peers.clone();
        let listed = |name: &str| message[name].as_array().map(Vec::as_slice).unwrap_or_default();
        // A non-empty `Peers` list is complete; the client then ignores all other peer fields of
        // the message.
        if listed("Peers").is_empty() {
            for id in listed("PeersRemoved").iter().filter_map(Value::as_i64) {
                self.peers.remove(&id);
            }
            self.upsert(listed("PeersChanged"));
            for (id, online) in message["OnlineChange"].as_object().into_iter().flatten() {
                if let Some(peer) = id.parse().ok().and_then(|id: i64| self.peers.get_mut(&id)) {
                    peer.online = online.as_bool();
                }
            }
            self.patch(listed("PeersChangedPatch"));
        } else {
            self.peers.clear();
            self.upsert(listed("Peers"));
        }
        if let Some(regions) = message["DERPMap"]["Regions"].as_object() {
            self.relays = regions.keys().filter_map(|id| id.parse().ok()).collect();
        }
        // A `DNSConfig` replaces the whole one before.
        if let Some(dns) = message["DNSConfig"].as_object() {
            let records = dns.get("ExtraRecords").and_then(Value::as_array);
            let values =
                records.into_iter().flatten().filter_map(|record| record["Value"].as_str());
            self.extra_records = values.map(str::to_owned).collect();
        }
        if std::mem::take(&mut self.begins) {
            self.warnings.clear();
        }
        self.warn(&message["DisplayMessages"]);
        changes(&before, &self.peers, at)
    }

    /// Applies a patch of `DisplayMessages`: null removes a warning, and under the key `*` all of
    /// them.
    fn warn(&mut self, patch: &Value) {
        if patch.get("*").is_some_and(Value::is_null) {
            self.warnings.clear();
        }
        for (id, warning) in patch.as_object().into_iter().flatten() {
            if warning.is_null() {
                self.warnings.remove(id);
            } else {
                let title = warning["Title"].as_str().unwrap_or_default();
                self.warnings.insert(id.clone(), title.to_owned());
            }
        }
    }

    fn upsert(&mut self, nodes: &[Value]) {
        for node in nodes {
            let Some(id) = node["ID"].as_i64() else {
                continue;
            };
            let name = node["Name"].as_str().unwrap_or_default();
            let addresses = node["Addresses"].as_array().into_iter().flatten();
            let peer = Peer {
                name: name.split('.').next().unwrap_or_default().to_owned(),
                home: node["HomeDERP"].as_u64().unwrap_or_default(),
                online: node["Online"].as_bool(),
                addresses: addresses.filter_map(Value::as_str).map(str::to_owned).collect(),
            };
            self.peers.insert(id, peer);
        }
    }

    fn patch(&mut self, patches: &[Value]) {
        for patch in patches {
            let Some(peer) = patch["NodeID"].as_i64().and_then(|id| self.peers.get_mut(&id)) else {
                continue;
            };
            if let Some(home) = patch["DERPRegion"].as_u64().filter(|home| *home != 0) {
                peer.home = home;
            }
            if let Some(online) = patch["Online"].as_bool() {
                peer.online = Some(online);
            }
        }
    }
}

fn changes(before: &BTreeMap<i64, Peer>, after: &BTreeMap<i64, Peer>, at: Instant) -> Vec<Event> {
    let mut events = Vec::new();
    let mut note = |peer: &Peer, kind| {
        events.push(Event { at, peer: peer.name.clone(), kind });
    };
    for (id, old) in before {
        if !after.contains_key(id) {
            note(old, PeerChangeKind::Left);
        }
    }
    for (id, new) in after {
        let old = before.get(id);
        if old.is_none() {
            note(new, PeerChangeKind::Joined);
        }
        if new.online != old.and_then(|old| old.online) {
            match new.online {
                Some(true) => note(new, PeerChangeKind::Online),
                Some(false) => note(new, PeerChangeKind::Offline),
                None => {}
            }
        }
        if new.home != old.map_or(0, |old| old.home) {
            note(new, PeerChangeKind::Home(new.home));
        }
    }
    events
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn kinds(events: &[Event]) -> Vec<PeerChangeKind> {
        events.iter().map(|event| event.kind).collect()
    }

    #[test]
    fn a_peer_without_a_map_stream_is_present_and_not_online() {
        let peer = |online| Peer { online, ..Peer::default() };
        let peers = |online| BTreeMap::from([("a".to_owned(), peer(online))]);
        assert!(are_online(&peers(Some(true)), &["a"]));
        assert!(!are_online(&peers(Some(false)), &["a"]));
        assert!(!are_online(&peers(None), &["a"]));
        assert!(!are_online(&peers(Some(true)), &["a", "b"]));
    }

    #[test]
    fn deltas_are_applied_as_clients_do_and_noted() {
        let mut netmap = Netmap::default();
        let now = Instant::now();
        let first = json!({"Peers": [{"ID": 1, "Name": "web.tail.test.", "Online": true}]});
        assert_eq!(
            kinds(&netmap.apply(&first, now)),
            [PeerChangeKind::Joined, PeerChangeKind::Online]
        );
        let patch = json!({"PeersChangedPatch": [{"NodeID": 1, "DERPRegion": 900}]});
        assert_eq!(kinds(&netmap.apply(&patch, now)), [PeerChangeKind::Home(900)]);
        let offline = json!({"OnlineChange": {"1": false}});
        assert_eq!(kinds(&netmap.apply(&offline, now)), [PeerChangeKind::Offline]);
        // An empty list changes nothing.
        assert_eq!(kinds(&netmap.apply(&json!({"Peers": []}), now)), []);
        let removed = json!({"PeersRemoved": [1]});
        assert_eq!(kinds(&netmap.apply(&removed, now)), [PeerChangeKind::Left]);
    }

    #[test]
    fn warnings_are_patched_and_end_with_their_stream() {
        let mut netmap = Netmap::default();
        let mut told = |begins: bool, patch: Value| {
            netmap.begins = begins;
            netmap.apply(&json!({ "DisplayMessages": patch }), Instant::now());
            netmap.warnings.keys().cloned().collect::<String>()
        };
        assert_eq!(told(false, json!({ "a": { "Title": "A" }, "b": {} })), "ab");
        assert_eq!(told(false, json!({ "b": null })), "a");
        assert_eq!(told(false, Value::Null), "a");
        assert_eq!(told(false, json!({ "*": null, "c": {} })), "c");
        assert_eq!(told(true, Value::Null), "");
    }

    #[test]
    fn relays_stay_until_there_is_another_map_of_them() {
        let mut netmap = Netmap::default();
        let map = json!({ "DERPMap": { "Regions": { "900": {}, "901": {} } } });
        for message in [map, json!({ "Peers": [] })] {
            netmap.apply(&message, Instant::now());
            assert_eq!(netmap.relays, BTreeSet::from([900, 901]));
        }
    }

    #[test]
    fn a_full_list_replaces_everything() {
        let mut netmap = Netmap::default();
        let now = Instant::now();
        netmap.apply(&json!({"Peers": [{"ID": 1, "Name": "a."}]}), now);
        let events = netmap.apply(&json!({"Peers": [{"ID": 2, "Name": "b."}]}), now);
        assert_eq!(kinds(&events), [PeerChangeKind::Left, PeerChangeKind::Joined]);
    }
}

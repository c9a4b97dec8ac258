//! Client that holds map streams, reports its paths, and moves between replicas.

use std::sync::Arc;
use std::time::Duration;

use hydrascale_state::State;
use hydrascale_types::tailcfg::{CURRENT_CAPVER, MapResponse};
use hydrascale_types::{DiscoKey, RegionId, Timestamp};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::committed::{Committed, announced};
use super::credentials::Credential;
use super::netmap::{Grant, Netmap, Paths, Viewer};
use super::session::{Body, Session, WIDE_WINDOW};
use super::{POLL, Shared, pick};
use crate::cluster::world;

/// Flow-control window of a slow client, in bytes: less than most frames.
const NARROW_WINDOW: u32 = 700;
/// Number of intervals of [`POLL`] in which a running replica must send a change that it has applied.
const DELIVERY_POLLS: u32 = 10;
/// Number of comparisons that must fail in a row: one can fall between the frames of a delta.
const COMPARISONS: u32 = 3;
/// Time after which a client gives up a report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);

/// Opens one map stream after the other.
pub(super) async fn run(shared: Arc<Shared>, number: usize) {
    let mut viewer = None;
    loop {
        sleep(world::millis(10..400)).await;
        // A client whose node is gone keeps trying for a while.
        if viewer.is_none() || shared.is_quiet() || world::chance(25) {
            viewer = choose_node(&shared, number);
        }
        let Some(viewer) = viewer else { continue };
        let visit = Visit {
            shared: &shared,
            number,
            viewer,
            replica: shared.any_replica(),
            is_slow: world::chance(25),
            floor: Mutex::new(0),
            age: Mutex::new(Duration::ZERO),
        };
        Box::pin(visit.run()).await;
        shared.netmaps.lock()[number] = None;
    }
}

/// Returns a node that no other client uses, mostly one with access.
fn choose_node(shared: &Shared, number: usize) -> Option<Viewer> {
    let (_, state) = shared.committed.newest();
    let mut nodes = shared.nodes.lock();
    nodes[number] = None;
    let free = || state.nodes().filter(|node| !nodes.contains(&Some(node.id)));
    let needs_access = world::chance(80);
    let preferred = pick(free().filter(|node| needs_access && node.has_access(announced(&state))));
    let viewer = Viewer::of(preferred.or_else(|| pick(free()))?);
    nodes[number] = Some(viewer.id);
    Some(viewer)
}

/// One session with one map stream.
struct Visit<'a> {
    shared: &'a Shared,
    number: usize,
    viewer: Viewer,
    replica: u64,
    is_slow: bool,
    /// Log index of the oldest state from which further messages may come.
    floor: Mutex<u64>,
    /// Time for which the replica has run since the first message. A freeze does not count.
    age: Mutex<Duration>,
}

impl Visit<'_> {
    async fn run(&self) {
        let stay = async {
            let longest = if world::chance(50) { 3_000 } else { 30_000 };
            sleep(world::millis(200..longest)).await;
            while self.shared.is_quiet() {
                sleep(POLL).await;
            }
        };
        tokio::select! {
            biased;
            _ = self.hold_stream() => {}
            () = stay => world::count("moves of clients"),
        }
    }

    async fn hold_stream(&self) -> Option<()> {
        let (shared, viewer) = (self.shared, self.viewer);
        let window = match self.is_slow {
            true => NARROW_WINDOW,
            false => WIDE_WINDOW,
        };
        let services = shared.replicas.running(self.replica)?.services;
        let session = Session::open(&services, viewer.machine_key, window).await?;
        drop(services);
        let (body, netmap, floor) = open_stream(shared, &session, self.replica, viewer).await?;
        *self.floor.lock() = floor;
        shared.netmaps.lock()[self.number] = Some(netmap);
        tokio::select! {
            biased;
            () = self.read(body) => world::count("map streams that a replica ended"),
            () = self.report(&session) => {}
            _ = self.check_delivery(), if !self.is_slow => {}
        }
        Some(())
    }

    async fn read(&self, mut body: Body) {
        let shared = self.shared;
        while let Some(message) = body.next_message().await {
            if let Some(netmap) = &mut shared.netmaps.lock()[self.number] {
                take(shared, netmap, message, self.replica, *self.floor.lock());
            }
            if self.is_slow && !shared.is_quiet() {
                sleep(world::millis(0..1_500)).await;
            }
        }
    }

    async fn report(&self, session: &Session) {
        loop {
            sleep(world::millis(100..4_000)).await;
            if !self.shared.is_quiet() {
                let report = report(self.shared, self.viewer);
                let _ = timeout(REPORT_TIMEOUT, session.post("/machine/map", &report)).await;
            }
        }
    }

    /// Checks again and again that the netmap is the full map of a state which the replica has had in
    /// the last second of its running time.
    async fn check_delivery(&self) -> Option<()> {
        loop {
            let mut paths = Paths::Compared;
            let (floor, _) = self.wait(1, &mut paths).await?;
            let mut result = Ok(());
            for attempt in 0..COMPARISONS {
                let polls = if attempt == 0 { DELIVERY_POLLS } else { 1 };
                let (applied, now) = self.wait(polls, &mut paths).await?;
                result = self.compare(floor, applied, now, paths);
                if result.is_ok() {
                    break;
                }
            }
            match result {
                Ok(()) => *self.floor.lock() = floor,
                Err(difference) => world::violation(format!(
                    "delivery: a second after replica {} applied index {floor}, {difference}",
                    self.replica
                )),
            }
        }
    }

    /// Waits while the replica runs for `polls` intervals; returns its applied index and its time.
    async fn wait(&self, polls: u32, paths: &mut Paths) -> Option<(u64, Timestamp)> {
        let replicas = &self.shared.replicas;
        let waiting = replicas.ask(self.replica, move |running| async move {
            let cluster = running.cluster;
            let mut has_reports = false;
            for _ in 0..polls {
                has_reports |= !cluster.pending_reports().is_empty();
                has_reports |= !cluster.paths().pending().is_empty();
                sleep(POLL).await;
            }
            (has_reports, cluster.applied_index(), cluster.now())
        });
        let (has_reports, applied, now) = waiting.await?;
        *self.age.lock() += POLL * polls;
        if has_reports {
            *paths = Paths::Ignored;
        }
        Some((applied, now))
    }

    fn compare(&self, floor: u64, last: u64, now: Timestamp, paths: Paths) -> Result<(), String> {
        let committed = &self.shared.committed;
        let netmaps = self.shared.netmaps.lock();
        let Some(netmap) = &netmaps[self.number] else {
            return Ok(());
        };
        let netmap = netmap.normalized(*self.age.lock());
        let states = committed.between(floor..=last);
        let mut newest_difference = None;
        let homes = self.shared.homes.lock();
        let regional = Committed::regional_netmaps(&states, self.viewer, &homes);
        let pending = (paths == Paths::Ignored).then_some(regional).into_iter().flatten();
        for expected in committed.netmaps(&states, self.viewer, now).chain(pending) {
            let Err(difference) = netmap.compare(expected.as_ref(), paths) else {
                world::count("netmaps compared during the run");
                return Ok(());
            };
            newest_difference.get_or_insert(difference);
        }
        let is_open = states.iter().any(|(_, state)| has_due_expiry(state, now));
        newest_difference.filter(|_| !is_open).map_or(Ok(()), Err)
    }
}

/// Returns true if a node has expired by the clock, which only messages after that moment show.
fn has_due_expiry(state: &State, now: Timestamp) -> bool {
    let mut nodes = state.nodes();
    nodes.any(|node| node.is_expired(now) && !node.is_expired(announced(state)))
}

/// Opens a map stream and checks its first message. Returns the rest of the stream, the netmap, and
/// the log index of the oldest state that it may show.
pub(super) async fn open_stream(
    shared: &Shared,
    session: &Session,
    replica: u64,
    viewer: Viewer,
) -> Option<(Body, Netmap, u64)> {
    let started = world::passed();
    let (newest, _) = shared.committed.newest();
    let (body, message) = session.map(viewer, world::chance(20)).await?;
    // A later login may have given the keys of the viewer to another node.
    let asked = viewer.id;
    let id = message.node.as_ref().map(|node| node.id);
    let viewer = Viewer { id: id.unwrap_or(asked), ..viewer };
    let mut netmap = Netmap::new(viewer);
    netmap.take(message);
    let is_stale = netmap.is_degraded();
    let floor = if is_stale { 0 } else { newest };
    world::count(match is_stale {
        true => "map streams without a leader",
        false => "map streams",
    });
    let grants = netmap.grants();
    if !grants.is_empty() {
        let credential = Credential::Node(viewer);
        shared.uses.lock().add(credential, started, is_stale);
    }
    check_grants(shared, viewer, grants, replica, floor);
    (viewer.id == asked).then_some((body, netmap, floor))
}

/// Merges a message, and checks the access that it adds.
fn take(shared: &Shared, netmap: &mut Netmap, message: MapResponse, replica: u64, floor: u64) {
    let before = netmap.grants();
    netmap.take(message);
    let mut added = netmap.grants();
    added.retain(|grant| !before.contains(grant));
    world::count("messages in map streams");
    check_grants(shared, netmap.viewer, added, replica, floor);
}

/// Checks that each grant is in the full map of a committed state from `floor` on.
fn check_grants(shared: &Shared, viewer: Viewer, mut grants: Vec<Grant>, replica: u64, floor: u64) {
    world::note(&[replica, viewer.id.0, grants.len() as u64]);
    if grants.is_empty() {
        return;
    }
    let states = shared.committed.between(floor..=u64::MAX);
    // The check of delivery finds access that ends too early.
    let any_time = Timestamp::from_unix_ms(i64::MAX);
    let homes = shared.homes.lock();
    let regional = Committed::regional_netmaps(&states, viewer, &homes);
    for given in shared.committed.netmaps(&states, viewer, any_time).chain(regional) {
        let given = given.map(|netmap| netmap.grants()).unwrap_or_default();
        grants.retain(|grant| !given.contains(grant));
        if grants.is_empty() {
            return;
        }
    }
    world::violation(format!(
        "grant: replica {replica} gave node {} what no state since index {floor} gives it: \
         {grants:?}",
        viewer.id
    ));
}

/// Returns a report of new endpoints, and sometimes of another home relay and other routes.
fn report(shared: &Shared, viewer: Viewer) -> Value {
    let endpoint = |_| format!("192.0.2.{}:41641", world::random(1..4));
    let mut report = json!({
        "Version": CURRENT_CAPVER,
        "NodeKey": viewer.node_key,
        "OmitPeers": true,
        "Endpoints": (0..world::random(0..3)).map(endpoint).collect::<Vec<_>>(),
        "DiscoKey": DiscoKey::from_bytes([1 + u8::from(world::chance(10)); 32]),
    });
    if world::chance(30) {
        let routes = ["10.1.0.0/16", "100.64.0.0/29", "0.0.0.0/0", "::/0"];
        report["Hostinfo"] = json!({
            "OS": "linux",
            "RoutableIPs": routes[..world::choose(&[0, 2, 4]).unwrap_or(0)],
            "IngressEnabled": world::chance(50),
        });
        let home = RegionId(world::random(900..903) as u16);
        report["Hostinfo"]["NetInfo"] = json!({ "PreferredDERP": home });
        shared.homes.lock().push((viewer, home));
    }
    report
}

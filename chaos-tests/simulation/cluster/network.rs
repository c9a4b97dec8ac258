//! Network between simulated replicas, below their HTTP/2 connections. It delays segments, holds
//! them while a link is cut, or loses them.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use hydrascale_raft::simulation;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::sites::Sites;
use super::tcp::Route;
use super::wire::{Busy, Connection, Links, Usage, Wire};
use super::world::{chance, millis, note};

/// Maximum number of connections that wait to be accepted.
const BACKLOG: usize = 1024;
/// Interval at which a connection request is sent again.
const CONNECT_RETRY: Duration = Duration::from_millis(200);

/// Link from one replica to another.
pub(super) type Link = (u64, u64);

/// Lasting defect of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Defect {
    /// No segment arrives.
    Cut,
    /// A firewall drops everything of the connections that the first replica opens.
    Drops,
    /// A firewall resets these connections.
    Refuses,
    /// A segment of more bytes never arrives, and so neither do those behind it.
    Mtu(usize),
}

/// All links between replicas.
#[derive(Clone)]
pub(super) struct Network {
    state: Arc<Mutex<State>>,
    busy: Busy,
}

#[derive(Default)]
struct State {
    /// Delay of every segment in milliseconds.
    latency: u64,
    sites: Option<Sites>,
    /// True if the links between sites have their rate and loss, and not only their delay.
    is_constrained: bool,
    usage: BTreeMap<Link, Usage>,
    /// Cut links; each is listed once for every fault that cuts it.
    cut: Vec<Link>,
    /// Additional delays of the links of replicas, in milliseconds.
    slow: BTreeMap<u64, Range<u64>>,
    defects: Vec<(Link, Defect)>,
    /// Hosts without power.
    off: BTreeSet<u64>,
    listeners: BTreeMap<u64, mpsc::Sender<(u64, Wire)>>,
    connections: Vec<Weak<Mutex<Connection>>>,
}

impl Links for State {
    fn delay(&self, from: u64, to: u64) -> Duration {
        let jitter = if chance(10) { 10 } else { 2 };
        let usual = millis(self.latency..self.latency + jitter);
        let slow = self.slow.get(&from).or_else(|| self.slow.get(&to));
        let route = self.sites.and_then(|sites| sites.route((from, to)));
        let distance = route.map(|route| route.round_trip / 2 + millis(0..route.jitter_ms));
        usual + distance.unwrap_or_default() + slow.cloned().map_or(Duration::ZERO, millis)
    }

    fn route(&self, link: Link) -> Option<Route> {
        self.sites.filter(|_| self.is_constrained)?.route(link)
    }

    fn usage(&mut self, link: Link) -> &mut Usage {
        self.usage.entry(link).or_default()
    }

    fn passes(&self, (from, to): Link, opened: Link, bytes: usize) -> bool {
        let stops = |(link, defect): &(Link, Defect)| match defect {
            Defect::Cut => *link == (from, to),
            Defect::Drops => *link == opened,
            Defect::Refuses => false,
            Defect::Mtu(most) => *link == (from, to) && bytes > *most,
        };
        let is_off = self.off.contains(&from) || self.off.contains(&to);
        !is_off && !self.cut.contains(&(from, to)) && !self.defects.iter().any(stops)
    }
}

impl State {
    fn each_connection(&mut self, mut change: impl FnMut(&mut Connection)) {
        self.connections.retain(|one| {
            let connection = one.upgrade();
            connection.map(|one| change(&mut one.lock())).is_some()
        });
    }
}

impl Network {
    /// Creates a network in which each segment takes at least `latency` milliseconds.
    pub(super) fn new(latency: u64, sites: Option<Sites>) -> Self {
        let state = State { latency, sites, ..State::default() };
        Self { state: Arc::new(Mutex::new(state)), busy: Busy::default() }
    }

    /// Applies the rate and the loss of the links between sites, and counts their bytes from now on.
    pub(super) fn constrain(&self) {
        self.state.lock().is_constrained = true;
    }

    /// Returns the constrained link that has carried the most bytes, and their number.
    pub(super) fn busiest_link(&self) -> (Link, usize) {
        let state = self.state.lock();
        let totals = state.usage.iter().map(|(link, usage)| (*link, usage.bytes));
        totals.max_by_key(|(_, bytes)| *bytes).unwrap_or_default()
    }

    /// Cuts links; their segments are delayed until the repair, as with TCP retransmissions.
    pub(super) fn cut(&self, links: &[Link]) {
        self.state.lock().cut.extend(links);
    }

    /// Repairs links. With `loses`, the connections that have segments in flight on them stay
    /// silent, like after a firewall has forgotten them.
    pub(super) fn repair(&self, links: &[Link], loses: bool) {
        let mut state = self.state.lock();
        for link in links {
            let place = state.cut.iter().position(|cut| cut == link);
            state.cut.remove(place.expect("the link is cut"));
        }
        state.each_connection(|Connection { ends: [one, two] }| {
            let is_lost = one.is_sending() && links.contains(&(one.replica, two.replica))
                || two.is_sending() && links.contains(&(two.replica, one.replica));
            if loses && is_lost {
                one.silence();
                two.silence();
            }
        });
    }

    /// Damages a link for good.
    pub(super) fn damage(&self, link: Link, defect: Defect) {
        let mut state = self.state.lock();
        state.defects.push((link, defect));
        state.each_connection(|Connection { ends }| {
            if defect == Defect::Refuses && (ends[0].replica, ends[1].replica) == link {
                ends.iter_mut().for_each(super::wire::End::reset);
            }
        });
    }

    /// Sets or ends the additional delay of all segments to and from a replica.
    pub(super) fn slow(&self, replica: u64, by_ms: Option<Range<u64>>) {
        let slow = &mut self.state.lock().slow;
        match by_ms {
            Some(by_ms) => slow.insert(replica, by_ms),
            None => slow.remove(&replica),
        };
    }

    /// Resets all connections of a replica.
    pub(super) fn reset(&self, replica: u64) {
        self.state.lock().each_connection(|Connection { ends }| {
            if ends.iter().any(|end| end.replica == replica) {
                ends.iter_mut().for_each(super::wire::End::reset);
            }
        });
    }

    /// Stops the host of a replica without closing its connections; its segments in flight are lost.
    pub(super) fn power_off(&self, replica: u64) {
        let mut state = self.state.lock();
        state.off.insert(replica);
        state.each_connection(|Connection { ends }| {
            let own = ends.iter_mut().filter(|end| end.replica == replica);
            own.for_each(super::wire::End::silence);
        });
    }

    /// Powers the host of a replica, and returns the interface for its new process.
    pub(super) fn attach(&self, replica: u64) -> Interface {
        let (listener, accepted) = mpsc::channel(BACKLOG);
        let mut state = self.state.lock();
        state.off.remove(&replica);
        state.listeners.insert(replica, listener);
        Interface { network: self.clone(), replica, accepted: accepted.into() }
    }

    /// Makes the host of a replica refuse connections, because its process has ended.
    pub(super) fn detach(&self, replica: u64) {
        self.state.lock().listeners.remove(&replica);
    }

    /// Sends the bytes of this step, and delivers the segments that are due.
    pub(super) fn step(&self) {
        let mut state = self.state.lock();
        self.busy.lock().retain(|one| one.lock().step(&mut *state));
    }

    /// Waits until a packet of a handshake has arrived.
    async fn travel(&self, (from, to): Link, opened: Link) {
        let delay = self.state.lock().delay(from, to);
        sleep(delay).await;
        while !self.state.lock().passes((from, to), opened, 0) {
            sleep(CONNECT_RETRY).await;
        }
    }
}

/// Network interface of one start of a replica.
pub(super) struct Interface {
    network: Network,
    replica: u64,
    accepted: tokio::sync::Mutex<mpsc::Receiver<(u64, Wire)>>,
}

impl simulation::Network for Interface {
    fn connect(&self, to: u64) -> BoxFuture<'_, io::Result<simulation::Wire>> {
        Box::pin(async move {
            let (network, from) = (&self.network, self.replica);
            network.travel((from, to), (from, to)).await;
            let listener = network.state.lock().listeners.get(&to).cloned();
            network.travel((to, from), (from, to)).await;
            let refusal = ((from, to), Defect::Refuses);
            let listener = listener
                .filter(|_| !network.state.lock().defects.contains(&refusal))
                .ok_or(ErrorKind::ConnectionRefused)?;
            note(&[5, from, to]);
            let (connection, [own, other]) = Wire::pair([from, to], &network.busy);
            let connection = Arc::downgrade(&connection);
            network.state.lock().connections.push(connection);
            // If the process has ended meanwhile, its end is closed.
            let _ = listener.try_send((from, other));
            Ok(Box::new(own) as simulation::Wire)
        })
    }

    fn accept(&self) -> BoxFuture<'_, Option<(u64, simulation::Wire)>> {
        Box::pin(async {
            let (from, wire) = self.accepted.lock().await.recv().await?;
            Some((from, Box::new(wire) as simulation::Wire))
        })
    }
}

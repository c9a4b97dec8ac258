//! Network between simulated replicas: turmoil's TCP below the HTTP/2 connections of the replicas.
//! It delays segments, holds them while a link is cut, or drops them. Connection requests take the
//! same way, but their response arrives at once, even over a cut link.
//!
//! TLS is not simulated, since its keys do not depend on the seed. The sender is identified by its
//! address.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tonic::codegen::http::Uri;
use tower::service_fn;
use turmoil::net::{TcpListener, TcpStream};
use turmoil::{Sim, hold, partition, release, repair};

use super::wire::Wire;
use crate::replica::connection::Connections;
use crate::replication::network::{Lane, PeerChannel, PeerInfo, Transport, channel};
use crate::timing::{MULTIPLIERS, Timing};
use crate::trust::tls::PeerName;
use crate::world::{chance, note};

/// All links between replicas.
#[derive(Clone, Default)]
pub(super) struct Hub(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// Replicas by the addresses of their hosts.
    machines: BTreeMap<IpAddr, u64>,
    /// Cut links as pairs of sender and receiver.
    cut: BTreeSet<(u64, u64)>,
    /// Maximum delay of the links of a replica, if it is not the default.
    slow: BTreeMap<u64, Duration>,
    /// True if delays have changed since they were last passed to turmoil.
    is_changed: bool,
    /// Number of faults that dropped segments.
    losses: u64,
    /// Tokens that reset the connections between two replicas; the smaller id comes first.
    resets: BTreeMap<(u64, u64), CancellationToken>,
}

impl Hub {
    /// Registers the address of the host that runs a replica.
    pub(super) fn list(&self, replica: u64, machine: IpAddr) {
        self.0.lock().machines.insert(machine, replica);
    }

    /// Cuts the link from one replica to another; segments are delayed until it is repaired, as
    /// with TCP retransmissions.
    pub(super) fn cut(&self, from: u64, to: u64) {
        if self.0.lock().cut.insert((from, to)) {
            hold(host_name(from), host_name(to));
        }
    }

    /// Cuts all links of a replica in both directions.
    pub(super) fn cut_off(&self, replica: Option<u64>, all: &[u64]) {
        let Some(replica) = replica else { return };
        for other in all.iter().filter(|other| **other != replica) {
            self.cut(replica, *other);
            self.cut(*other, replica);
        }
    }

    /// Delays all segments to and from a replica by at most `by`.
    pub(super) fn slow(&self, replica: u64, by: Duration) {
        let mut state = self.0.lock();
        state.slow.insert(replica, by);
        state.is_changed = true;
    }

    /// Reverts cuts and delays; delayed segments are delivered.
    pub(super) fn heal(&self) {
        for (one, two) in self.end_cuts() {
            release(host_name(one), host_name(two));
        }
    }

    /// Reverts cuts and delays like [`Self::heal`], but drops the segments in flight on cut links.
    /// Connections that lack a segment stay silent from then on.
    pub(super) fn heal_with_losses(&self) {
        self.0.lock().losses += 1;
        for (one, two) in self.end_cuts() {
            partition(host_name(one), host_name(two));
            repair(host_name(one), host_name(two));
        }
    }

    fn end_cuts(&self) -> BTreeSet<(u64, u64)> {
        let mut state = self.0.lock();
        state.is_changed |= !state.slow.is_empty();
        state.slow.clear();
        let cut = std::mem::take(&mut state.cut);
        cut.into_iter()
            .map(|(from, to)| (from.min(to), from.max(to)))
            .collect()
    }

    /// Returns true if no link is cut.
    pub(super) fn is_complete(&self) -> bool {
        self.0.lock().cut.is_empty()
    }

    /// Resets all connections of a replica.
    pub(super) fn reset(&self, replica: u64) {
        self.0.lock().resets.retain(|(one, two), reset| {
            let ends = *one == replica || *two == replica;
            if ends {
                reset.cancel();
            }
            !ends
        });
    }

    /// Stops the host of a replica without closing its connections; segments in flight are lost.
    pub(super) fn power_off(&self, sim: &mut Sim<'_>, replica: u64) {
        let (own, others) = {
            let mut state = self.0.lock();
            state.losses += 1;
            (host_name(replica), state.others(replica))
        };
        for (other, _) in &others {
            sim.partition_oneway(&*own, host_name(*other));
        }
        sim.crash(&*own);
        for (other, is_cut) in others {
            sim.repair_oneway(&*own, host_name(other));
            if is_cut {
                sim.hold(&*own, host_name(other));
            }
        }
    }

    /// Makes changes that turmoil only allows between two steps: delivers segments in the open
    /// direction of links that are cut one way, and sets delays.
    pub(super) fn step(&self, sim: &Sim<'_>) {
        let mut state = self.0.lock();
        if !state.cut.is_empty() {
            sim.links(|links| {
                let held = links.flatten().filter(|sent| {
                    let (from, to) = sent.pair();
                    let ends = state.replica(from.ip()).zip(state.replica(to.ip()));
                    // Some segments take longer, as usual.
                    ends.is_some_and(|(from, to)| state.is_one_way(from, to)) && chance(50)
                });
                held.for_each(turmoil::SentRef::deliver);
            });
        }
        if std::mem::take(&mut state.is_changed) {
            state.set_delays(sim);
        }
    }

    /// Connects one replica to another, with the timeout of real replicas.
    async fn connect(&self, from: u64, to: u64) -> io::Result<Wire> {
        let timeout = Timing::new(*MULTIPLIERS.start()).connect();
        let connecting = TcpStream::connect((host_name(to), PORT));
        let stream = tokio::time::timeout(timeout, connecting).await??;
        Ok(self.wire(stream, from, to))
    }

    fn wire(&self, stream: TcpStream, own: u64, other: u64) -> Wire {
        let ends = (own.min(other), own.max(other));
        let mut state = self.0.lock();
        let reset = state.resets.entry(ends).or_default();
        Wire::new(stream, [own, other], reset.clone())
    }
}

impl State {
    fn replica(&self, machine: IpAddr) -> Option<u64> {
        self.machines.get(&machine).copied()
    }

    /// Returns all other replicas, and true for each one with a cut link to this replica.
    fn others(&self, replica: u64) -> Vec<(u64, bool)> {
        let is_cut = |one, two| self.cut.contains(&(one, two)) || self.cut.contains(&(two, one));
        let ids = self.machines.values().filter(|id| **id != replica);
        ids.map(|id| (*id, is_cut(replica, *id))).collect()
    }

    /// Returns true if only the opposite direction is cut.
    fn is_one_way(&self, from: u64, to: u64) -> bool {
        self.cut.contains(&(to, from)) && !self.cut.contains(&(from, to))
    }

    fn set_delays(&self, sim: &Sim<'_>) {
        let ids: Vec<u64> = self.machines.values().copied().collect();
        for (place, one) in ids.iter().enumerate() {
            for two in ids.iter().skip(place + 1) {
                let slow = [one, two].map(|id| self.slow.get(id).copied());
                let longest = slow.into_iter().flatten().max().unwrap_or(DELAY_MAX);
                sim.set_link_max_message_latency(host_name(*one), host_name(*two), longest);
            }
        }
    }
}

/// Network interface of one start of a replica.
#[derive(Clone)]
pub(super) struct Host {
    pub(super) hub: Hub,
    pub(super) name: PeerName,
}

impl Host {
    /// Listens for connections from now on.
    pub(super) fn serve(&self, connections: Connections) {
        let host = self.clone();
        let accepting = host.accept(connections.clone());
        connections.accept_with(accepting);
    }

    async fn accept(self, connections: Connections) {
        let bound = TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT)).await;
        let listener = bound.expect("the port of the host is free");
        while let Ok((stream, from)) = listener.accept().await {
            let PeerName {
                cluster_id,
                replica_id: own,
            } = self.name.clone();
            let Some(from) = self.hub.0.lock().replica(from.ip()) else {
                continue;
            };
            note(&[5, from, own]);
            let info = PeerInfo::certified(PeerName::new(cluster_id, from));
            let (serving, wire) = (connections.clone(), self.hub.wire(stream, own, from));
            connections.spawn(async move { serving.serve(wire, info).await });
        }
    }
}

impl Transport for Host {
    fn open(&self, target: u64, lane: Lane) -> PeerChannel {
        let host = self.clone();
        let connector = service_fn(move |_: Uri| {
            let Self { hub, name } = host.clone();
            async move { hub.connect(name.replica_id, target).await.map(TokioIo::new) }
        });
        channel(lane, connector)
    }

    fn is_refused(&self, target: u64) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let (own, losses) = (self.name.replica_id, self.hub.0.lock().losses);
            let refused = self
                .hub
                .connect(own, target)
                .await
                .is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused);
            // turmoil also refuses a connection if its request was dropped.
            let state = self.hub.0.lock();
            refused && state.losses == losses && !state.cut.contains(&(target, own))
        })
    }
}

/// Returns the name of the host that runs a replica.
pub(super) fn host_name(replica: u64) -> String {
    format!("r{replica}")
}

/// Port on which replicas listen.
pub(super) const PORT: u16 = 1;
/// Default maximum delay; the mean is a fifth of it.
pub(super) const DELAY_MAX: Duration = Duration::from_millis(10);

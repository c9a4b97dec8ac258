//! Check that each announced relay and STUN address answers as the replica that announces it.
//!
//! Replicas may share the address of `server_url`, because a load balancer serves it. Every other
//! address belongs to one replica.

mod finding;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use hydrascale_findings::Finding;
use hydrascale_relay::Identity;
use hydrascale_relay::probe::{self, Expected, ProbeError};
use hydrascale_runtime::timers::next_tick;
use hydrascale_state::{Relay, Replica, State};
use hydrascale_types::ReplicaId;
use tokio::time::Instant;

use self::finding::{duplicates, judge};

/// Interval at which the announcements are read.
const TICK: Duration = Duration::from_secs(1);
/// Interval between probes of an address that works.
const INTERVAL: Duration = Duration::from_secs(60);
/// Interval between probes of an address that does not.
const RETRY_INTERVAL: Duration = Duration::from_secs(4);
/// Number of failures in a row that cause a warning: a restart of a balancer causes fewer.
const FAILURES_MIN: u32 = 3;

/// Host and port of `server_url`.
pub type Server<'a> = (&'a str, u16);

/// Relay of a replica, as it is announced.
#[derive(Clone, Debug)]
pub struct Announced {
    id: ReplicaId,
    incarnation: u64,
    name: String,
    relay: Relay,
    is_dead: bool,
    /// True if the replica is drained or about to stop, so that it may not answer.
    is_leaving: bool,
}

/// Service at an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Service {
    Relay,
    Stun,
}

/// Address that clients dial.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Address {
    service: Service,
    host: String,
    port: u16,
    /// True if a load balancer may serve it.
    is_shared: bool,
}

/// One probe. Equal announcements of several replicas need only one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Target {
    address: Address,
    host_name: String,
    cert_name: String,
    is_insecure: bool,
}

impl Announced {
    /// Returns the relays of all replicas.
    pub fn all(state: &State) -> Vec<Self> {
        state.replicas().filter_map(|replica| Self::of(replica)).collect()
    }

    /// Returns a relay that another replica has described. It is not probed if `is_away`.
    pub const fn new(id: ReplicaId, name: String, relay: Relay, is_away: bool) -> Self {
        Self { id, incarnation: 0, name, relay, is_dead: false, is_leaving: is_away }
    }

    fn of(replica: &Replica) -> Option<Self> {
        Some(Self {
            id: replica.id,
            incarnation: replica.incarnation,
            name: replica.name.clone(),
            relay: replica.relay.clone()?,
            is_dead: replica.down_since.is_some(),
            is_leaving: replica.drained_since.is_some() || replica.stopping,
        })
    }

    fn identity(&self) -> Identity {
        Identity::of(self.id, &self.relay.public_key)
    }

    /// Returns the addresses of both services: the literal ones if there are any, else the name.
    fn addresses(&self, (server_host, server_port): Server<'_>) -> Vec<Address> {
        let relay = &self.relay;
        let literals = [&relay.ipv4, &relay.ipv6].map(|text| text.parse::<IpAddr>().ok());
        let mut hosts: Vec<_> = literals.iter().flatten().map(IpAddr::to_string).collect();
        let is_server = hosts.is_empty() && relay.hostname.eq_ignore_ascii_case(server_host);
        if hosts.is_empty() {
            hosts.push(relay.hostname.to_ascii_lowercase());
        }
        let derp = (Service::Relay, relay.derp_port, relay.derp_port == server_port);
        let stun = u16::try_from(relay.stun_port).map(|port| (Service::Stun, port, true));
        let mut addresses = Vec::new();
        for (service, port, may_share) in [derp].into_iter().chain(stun) {
            addresses.extend(hosts.iter().map(|host| Address {
                service,
                host: host.clone(),
                port,
                is_shared: is_server && may_share,
            }));
        }
        addresses
    }
}

impl Target {
    /// Returns the probes for the replicas that should answer, each with its replicas.
    fn all<'a>(relays: &'a [Announced], server: Server<'_>) -> BTreeMap<Self, Vec<&'a Announced>> {
        let mut targets: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for owner in relays.iter().filter(|relay| !relay.is_dead && !relay.is_leaving) {
            for address in owner.addresses(server) {
                let target = Self {
                    address,
                    host_name: owner.relay.hostname.clone(),
                    cert_name: owner.relay.cert_name.clone(),
                    is_insecure: owner.relay.insecure_for_tests,
                };
                targets.entry(target).or_default().push(owner);
            }
        }
        targets
    }

    async fn probe(self) -> Answer {
        let Address { host, port, .. } = &self.address;
        let expected = Expected {
            host_name: &self.host_name,
            cert_name: &self.cert_name,
            is_insecure: self.is_insecure,
        };
        match self.address.service {
            Service::Relay => probe::relay(host, *port, &expected).await,
            Service::Stun => probe::stun(host, *port).await,
        }
    }
}

type Answer = Result<Option<Identity>, ProbeError>;

/// Probes all addresses once, and returns the warnings.
pub async fn once(relays: &[Announced], server: Server<'_>) -> Vec<Finding> {
    let mut history = History::default();
    history.update(relays, server, Target::probe).await;
    // A balancer can send one attempt to a replica whose failure it has not noticed yet.
    let failed = history.0.values_mut().filter(|entry| entry.failures > 0);
    failed.for_each(|entry| entry.due = Instant::now());
    history.update(relays, server, Target::probe).await;
    let failures = history.warnings(2);
    duplicates(relays, server).into_iter().chain(failures).collect()
}

/// Checks the relays of `state` for ever, and passes the current warnings to `publish`. Without
/// `should_probe` it only compares the announcements.
pub async fn run(
    state: impl Fn() -> Arc<State>,
    server: Server<'_>,
    should_probe: bool,
    publish: impl Fn(Vec<Finding>),
) {
    let mut history = History::default();
    loop {
        next_tick(TICK).await;
        let relays = Announced::all(&state());
        history.forget_others(&relays, server);
        let failures = history.warnings(FAILURES_MIN);
        publish(duplicates(&relays, server).into_iter().chain(failures).collect());
        if should_probe {
            history.update(&relays, server, Target::probe).await;
        }
    }
}

/// Results of the earlier probes.
#[derive(Default)]
struct History(BTreeMap<Target, Record>);

struct Record {
    /// Replicas that announce the address, with their incarnations.
    starts: Vec<(ReplicaId, u64)>,
    due: Instant,
    failures: u32,
    warning: Option<Finding>,
}

impl History {
    /// Drops the results of addresses that are no longer announced, or whose replicas have changed.
    fn forget_others(&mut self, relays: &[Announced], server: Server<'_>) {
        let targets = Target::all(relays, server);
        self.0.retain(|target, record| {
            targets.get(target).is_some_and(|owners| starts(owners) == record.starts)
        });
    }

    /// Runs the probes that are due.
    async fn update<F: Future<Output = Answer>>(
        &mut self,
        relays: &[Announced],
        server: Server<'_>,
        probe: impl Fn(Target) -> F,
    ) {
        let mut targets = Target::all(relays, server);
        targets
            .retain(|target, _| self.0.get(target).is_none_or(|entry| entry.due <= Instant::now()));
        let probes: Vec<F> = targets.keys().cloned().map(probe).collect();
        let answers = join_all(probes).await;
        for ((target, owners), answer) in targets.into_iter().zip(answers) {
            let warning = judge(&target.address, &owners, &answer, relays, server);
            let before = self.0.get(&target).map_or(0, |entry| entry.failures);
            let (pause, failures) = match warning {
                Some(_) => (RETRY_INTERVAL, before.saturating_add(1)),
                None => (INTERVAL, 0),
            };
            let record =
                Record { starts: starts(&owners), due: Instant::now() + pause, failures, warning };
            self.0.insert(target, record);
        }
    }

    fn warnings(&self, failures_min: u32) -> Vec<Finding> {
        let failing = self.0.values().filter(|entry| entry.failures >= failures_min);
        failing.filter_map(|entry| entry.warning.clone()).collect()
    }
}

fn starts(owners: &[&Announced]) -> Vec<(ReplicaId, u64)> {
    owners.iter().map(|owner| (owner.id, owner.incarnation)).collect()
}

//! Dial plan that leads a client away from this replica.
//!
//! The official client ignores priorities, and takes the first candidate that completes a handshake
//! (`controlhttp.Dialer.dial`). Only a start delay makes it prefer a distant replica.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use hydrascale_state::State;
use hydrascale_types::ReplicaId;
use hydrascale_types::tailcfg::{ControlDialPlan, ControlIpCandidate};

use super::{DIAL_TIMEOUT_SEC, candidate, public_addresses};
use crate::NetmapConfig;

/// Maximum number of other addresses of each family; enough for seven replicas.
const OTHERS_MAX: usize = 6;

/// Addresses at which clients reach the control plane without a load balancer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alternatives {
    /// Addresses of this replica.
    pub own: Vec<IpAddr>,
    /// Addresses of the other replicas.
    pub others: Vec<IpAddr>,
}

impl Alternatives {
    /// Head start of the other replicas: the attempt on port 80, a handshake across 250 ms, and a
    /// lost packet.
    pub const HEAD_START: Duration = Duration::from_secs(3);

    /// Returns `None` if clients do not dial `replica` itself, or have no other address. `records`
    /// are the addresses of the host of `server_url`; `is_local` recognises those of this host.
    pub fn find(
        state: &State,
        config: &NetmapConfig,
        replica: ReplicaId,
        records: &[IpAddr],
        is_local: impl Fn(IpAddr) -> bool,
    ) -> Option<Self> {
        let mut announced = Vec::new();
        let mut public = Vec::new();
        for member in state.replicas_with_own_relay() {
            let addresses = member.relay.as_ref().map(public_addresses).unwrap_or_default();
            if member.id == replica {
                announced.clone_from(&addresses);
            }
            public.extend(addresses);
        }
        let is_own =
            |ip: &IpAddr| announced.contains(ip) || (!public.contains(ip) && is_local(*ip));
        let mut all: BTreeSet<_> = records.iter().copied().filter(|ip| !ip.is_loopback()).collect();
        // Any other local address may belong to a balancer on this host.
        let is_direct = config.lists_replicas || announced.iter().any(|ip| all.contains(ip));
        if config.replicas_serve_server_url && is_direct {
            all.extend(&public);
        }
        let (own, others): (Vec<_>, Vec<_>) = all.into_iter().partition(is_own);
        (!own.is_empty() && !others.is_empty()).then_some(Self { own, others })
    }

    /// Returns the plan for a client's attempt to leave; `None` after the last attempt.
    ///
    /// In attempt 0 the nearest other replica wins. That one may be cut off too, so each further
    /// attempt prefers one address of each family.
    pub fn plan(&self, attempt: usize) -> Option<ControlDialPlan> {
        let delay = Self::HEAD_START.as_secs_f64();
        let mut candidates = Vec::new();
        let mut has_preferred = false;
        for is_of_family in [IpAddr::is_ipv4, IpAddr::is_ipv6] {
            for (number, ip) in
                (1..=OTHERS_MAX).zip(self.others.iter().copied().filter(is_of_family))
            {
                let is_preferred = attempt == 0 || attempt == number;
                has_preferred |= is_preferred;
                let dial_start_delay_sec = if is_preferred { 0.0 } else { delay / 2.0 };
                candidates.push(ControlIpCandidate { dial_start_delay_sec, ..candidate(ip) });
            }
        }
        // No lower priority: client 1.80 would wait for the timeouts of all other candidates.
        candidates.extend(self.own.iter().map(|ip| ControlIpCandidate {
            dial_start_delay_sec: delay,
            dial_timeout_sec: 2.0 * DIAL_TIMEOUT_SEC,
            ..candidate(*ip)
        }));
        has_preferred.then_some(ControlDialPlan { candidates })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Netmaps;

    #[test]
    fn clients_are_led_to_other_replicas_only_if_they_dial_this_one_directly() {
        let mut net = Netmaps::new();
        net.start_replica(1);
        net.start_replica(2);
        net.config.replicas_serve_server_url = true;
        let expected = Some(Alternatives { own: vec![ip(1)], others: vec![ip(2)] });
        assert_eq!(find(&net, &[ip(1), ip(2)]), expected);
        assert_eq!(find(&net, &[ip(1)]), expected, "geographic DNS");
        assert_eq!(find(&net, &[ip(50), ip(51)]), None, "load balancers");
        net.config.lists_replicas = true;
        assert_eq!(find(&net, &[]), expected);
    }

    #[test]
    fn a_replica_without_a_public_address_finds_itself_in_the_records() {
        let net = Netmaps::new();
        let expected = Alternatives { own: vec![ip(7)], others: vec![ip(8)] };
        assert_eq!(find(&net, &[ip(7), ip(8)]), Some(expected));
        assert_eq!(find(&net, &[ip(7)]), None);
    }

    fn find(net: &Netmaps, records: &[IpAddr]) -> Option<Alternatives> {
        Alternatives::find(&net.state, &net.config, ReplicaId(1), records, |local| local == ip(7))
    }

    fn ip(host: u8) -> IpAddr {
        [192, 0, 2, host].into()
    }
}

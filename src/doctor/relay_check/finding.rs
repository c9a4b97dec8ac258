//! Warnings about announced addresses, each with its remedy. Pure code.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use hydrascale_findings::{Finding, FindingCode};
use hydrascale_relay::probe::ProbeError;

use super::{Address, Announced, Answer, Server, Service};

/// Remedy for an address that belongs to one replica.
const OWN_ADDRESS: &str = "set each replica's own address in derp.server.ipv4, derp.server.ipv6 \
                           and cluster.derp, or remove these keys";

/// Returns a warning for each group of live replicas that announce the same address, unless it is
/// the one of `server_url`.
pub(super) fn duplicates(relays: &[Announced], server: Server<'_>) -> Vec<Finding> {
    let mut by_address: BTreeMap<Address, Vec<&Announced>> = BTreeMap::new();
    for owner in relays.iter().filter(|relay| !relay.is_dead) {
        for address in owner.addresses(server) {
            by_address.entry(address).or_default().push(owner);
        }
    }
    let mut groups = BTreeSet::new();
    by_address
        .into_iter()
        .filter(|(address, owners)| !address.is_shared && owners.len() > 1)
        .filter(|(_, owners)| groups.insert(names(owners)))
        .map(|(address, owners)| {
            let problem = format!(
                "{} announce the same address, {address}, so the failure of one host may \
                 disconnect all of their clients",
                names(&owners)
            );
            finding(address.service, &owners, &problem).with_remedy(OWN_ADDRESS)
        })
        .collect()
}

/// Returns a warning unless the answer from the address of `owners` is right.
pub(super) fn judge(
    address: &Address,
    owners: &[&Announced],
    answer: &Answer,
    relays: &[Announced],
    server: Server<'_>,
) -> Option<Finding> {
    let is_balanced = address.is_shared && (address.service == Service::Relay || owners.len() > 1);
    let (symptom, remedy) = match answer {
        Err(ProbeError::NoIpv6) => return None,
        Ok(None) if address.is_shared && address.service == Service::Stun => return None,
        Err(error) => (format!("does not work ({error})"), remedy(address, error)),
        Ok(identity) => {
            let found = relays.iter().find(|relay| Some(relay.identity()) == *identity);
            let who = match found {
                Some(relay) if is_balanced || relay.addresses(server).contains(address) => {
                    return None;
                }
                Some(relay) => names(&[relay]),
                None => "a server outside this cluster".to_owned(),
            };
            let remedy = match address.is_shared {
                true => "correct the DNS record, the load balancer or the port forwarding",
                false => OWN_ADDRESS,
            };
            (format!("is answered by {who}"), remedy.to_owned())
        }
    };
    let problem = format!("{address}, the address of {}, {symptom}", names(owners));
    Some(finding(address.service, owners, &problem).with_remedy(remedy))
}

fn finding(service: Service, owners: &[&Announced], problem: &str) -> Finding {
    let code = match service {
        Service::Relay => FindingCode::RelayAddressFailing,
        Service::Stun => FindingCode::StunAddressFailing,
    };
    let ids = Vec::from_iter(owners.iter().map(|owner| owner.id));
    Finding::of_replicas(code, &ids, format!("{service}: {problem}"))
}

fn remedy(address: &Address, error: &ProbeError) -> String {
    let port = address.port;
    let open = match (error, address.service, address.is_shared) {
        (ProbeError::Status(_) | ProbeError::NotHttp, ..) => {
            return "configure the proxy to forward the Upgrade and Connection headers on /derp"
                .to_owned();
        }
        (ProbeError::Certificate(_) | ProbeError::Tls(_), _, true) => {
            return "serve the certificate of server_url there; with http://, forward TCP instead \
                    of HTTP, or give the relay a separate port with cluster.derp.listen_addr"
                .to_owned();
        }
        (ProbeError::Certificate(_) | ProbeError::Tls(_), _, false) => {
            return format!("check the certificate at that address, and {OWN_ADDRESS}");
        }
        (ProbeError::Resolve, ..) => "create the DNS record".to_owned(),
        (_, Service::Stun, true) => format!(
            "clients find fewer direct paths without it; forward {port}/udp to a replica, or run \
             `hydrascale stun` on that host"
        ),
        (_, Service::Stun, false) => format!("open {port}/udp, or correct the address"),
        (_, Service::Relay, true) => format!("open {port}/tcp, and check the load balancer"),
        (_, Service::Relay, false) => format!("open {port}/tcp, or correct the address"),
    };
    format!("{open}; if only replicas cannot reach it, set derp.check_addresses: false")
}

fn names(replicas: &[&Announced]) -> String {
    let noun = if replicas.len() == 1 { "replica" } else { "replicas" };
    let each = replicas.iter().map(|replica| replica.name.as_str());
    format!("{noun} {}", each.collect::<Vec<_>>().join(", "))
}

impl fmt::Display for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Relay => "relay",
            Self::Stun => "STUN",
        })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

//! Access to and from addresses that belong to no node.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use hydrascale_types::Meter;
use ipnet::IpNet;

use super::{ENTRY_STEPS, End, Inbound, Services};
use crate::engine::Engine;
use crate::explain::access::region::Set;
use crate::filter::source_sets::parse;
use crate::services::HostedService;
use crate::sets::address_set::AddressSet;
use crate::sets::ranges::internet;

const INTERNET: &str = "autogroup:internet";

/// Addresses, by the services that are open. The entries can overlap.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Networks(BTreeMap<Services, Vec<AddressSet>>);

impl Networks {
    pub(super) fn add(&mut self, services: &Services, addresses: AddressSet, meter: &Meter) {
        if !addresses.is_empty() && !services.is_empty() {
            meter.add((addresses.ranges().len() + services.ranges()) * ENTRY_STEPS);
            if let Some(sets) = self.0.get_mut(services) {
                sets.push(addresses);
            } else {
                self.0.insert(services.clone(), vec![addresses]);
            }
        }
    }

    fn entries(&self) -> impl Iterator<Item = (&Services, AddressSet)> {
        self.0.iter().map(|(services, sets)| (services, AddressSet::union_of(sets)))
    }

    /// Returns the access that `other` lacks, with its [`End::networks`]; nothing if that exceeds the
    /// meter. `engine` names the services.
    pub fn without(
        &self,
        other: &Self,
        engine: &Engine,
        meter: &Meter,
    ) -> Vec<(Vec<String>, Services)> {
        if self == other {
            return Vec::new();
        }
        let mut left = Cow::Borrowed(self);
        for (closed, hole) in other.entries() {
            let mut next = Self::default();
            for (services, addresses) in left.entries() {
                meter.add(hole.ranges().len() + closed.ranges());
                if meter.is_exceeded() {
                    return Vec::new();
                }
                next.add(services, addresses.minus(&hole), meter);
                next.add(&services.minus(closed), addresses.intersection(&hole), meter);
            }
            left = Cow::Owned(next);
        }
        let mut by_addresses: BTreeMap<AddressSet, Vec<&Services>> = BTreeMap::new();
        for (services, addresses) in left.entries() {
            by_addresses.entry(addresses).or_default().push(services);
        }
        meter.add(by_addresses.len() * engine.plan.services.len());
        let all = by_addresses.into_iter();
        all.map(|(addresses, open)| (names(&addresses, engine), Services::union_of(open))).collect()
    }
}

impl Inbound {
    /// Returns the access from the `remote` to the `local` subnets that a router admits and `other`
    /// does not: sources, destinations and services.
    pub fn forwarded_beyond(
        &self,
        other: &Self,
        remote: &BTreeSet<IpNet>,
        local: &BTreeSet<IpNet>,
        engine: &Engine,
        meter: &Meter,
    ) -> Vec<([Vec<String>; 2], Services)> {
        let [sources, destinations] = [remote, local].map(routed);
        let mut found = Vec::new();
        for open in self.admissions.iter().take_while(|_| !meter.is_exceeded()) {
            meter.add(remote.len() + local.len());
            let mut from = open.from.subnets.intersection(&sources);
            let to = open.to.intersection(&destinations);
            if from.is_empty() || to.is_empty() {
                continue;
            }
            let (mut wanted, mut known) = (Networks::default(), Networks::default());
            for old in &other.admissions {
                meter.add(from.ranges().len() + to.ranges().len() + open.services.ranges());
                if old.to.covers(&to) && open.services.beyond(&old.services).is_none() {
                    from = from.minus(&old.from.subnets);
                } else if old.from.subnets.covers(&from) {
                    known.add(&old.services, old.to.intersection(&to), meter);
                }
            }
            if !from.is_empty() {
                wanted.add(&open.services, to, meter);
                for (networks, services) in wanted.without(&known, engine, meter) {
                    found.push(([from.texts(), networks], services));
                }
            }
        }
        found
    }
}

impl End {
    /// Returns the addresses of the networks.
    pub(crate) fn addresses(&self, engine: &Engine) -> AddressSet {
        let sets = self.networks.iter().filter_map(|name| match engine.plan.service(name) {
            Some(planned) => Some(service_addresses(&planned.hosted)),
            None if name == INTERNET => Some(internet().clone()),
            None => parse(name),
        });
        AddressSet::union_of(&Vec::from_iter(sets))
    }
}

fn names(addresses: &AddressSet, engine: &Engine) -> Vec<String> {
    let mut named = BTreeMap::new();
    for hosted in engine.services() {
        if hosted.service.addresses.iter().any(|address| addresses.contains(*address)) {
            named.insert(hosted.service.name.clone(), service_addresses(hosted));
        }
    }
    let has_internet = |is_ipv6| addresses.covers(&internet().clone().into_family(is_ipv6));
    if has_internet(false) || has_internet(true) {
        named.insert(INTERNET.to_owned(), internet().clone());
    }
    let rest = addresses.minus(&AddressSet::union_of(named.values()));
    named.into_keys().chain(rest.texts()).collect()
}

fn service_addresses(hosted: &HostedService) -> AddressSet {
    AddressSet::of(hosted.service.addresses.iter().copied().map(IpNet::from))
}

/// Returns the addresses to which routes lead. An exit node forwards only to the internet.
pub(super) fn routed(routes: &BTreeSet<IpNet>) -> AddressSet {
    if routes.iter().all(|route| route.prefix_len() > 0) {
        return AddressSet::of(routes.iter().copied());
    }
    let [exits, subnets] = [true, false].map(|is_exit| {
        AddressSet::of(routes.iter().copied().filter(|route| (route.prefix_len() == 0) == is_exit))
    });
    exits.intersection(internet()).union(&subnets)
}

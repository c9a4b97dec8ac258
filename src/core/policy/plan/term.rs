//! Terms: selectors with their postures, and implicit sources and destinations of rules.

use hydrascale_types::NodeId;
use ipnet::IpNet;

use crate::document::Names;
use crate::selector::{Autogroup, Selector};
use crate::sets::address_set::AddressSet;
use crate::sets::ranges::{everything, internet, tailnet_addresses};

/// Number of a term: `Plan::terms`.
pub(crate) type TermNo = usize;

/// A selector with its postures, or an implicit source or destination.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Term {
    /// The nodes and addresses of a selector; with postures, only nodes that meet one of them.
    Named(Selector, Vec<String>),
    /// All subnet routes, which `*` includes as a source.
    Subnets,
    /// All exit nodes.
    ExitNodes,
    /// The hosts of the service with this name.
    ServiceHosts(String, Vec<NodeId>),
}

/// Returns the addresses of a term that are the same in every tailnet; `None` for terms that name
/// nodes.
pub(crate) fn fixed_addresses(term: &Term, names: &Names) -> Option<AddressSet> {
    let Term::Named(selector, _) = term else {
        return None;
    };
    match selector {
        Selector::Any => Some(tailnet_addresses().clone()),
        Selector::Auto(Autogroup::Internet) => Some(internet().clone()),
        Selector::Auto(Autogroup::DangerAll) => Some(everything().clone()),
        Selector::IpSet(name) => names.ipsets.get(name).cloned(),
        Selector::Host(name) => names.hosts.get(name).map(|host| AddressSet::of([*host])),
        Selector::Prefix(prefix) => Some(AddressSet::of([*prefix])),
        Selector::User(_)
        | Selector::Domain(_)
        | Selector::Group(_)
        | Selector::Tag(_)
        | Selector::Service(_)
        | Selector::Auto(
            Autogroup::Member
            | Autogroup::Tagged
            | Autogroup::Role(_)
            | Autogroup::SelfNodes
            | Autogroup::Nonroot
            | Autogroup::Shared,
        ) => None,
    }
}

/// Returns true if exit nodes lead to a term: it names the internet or a default route, or an ipset
/// that adds one of them, whatever ranges the ipset removes.
pub(crate) fn is_internet(term: &Term, names: &Names) -> bool {
    let is_default_route = |prefix: &IpNet| prefix.prefix_len() == 0;
    match term {
        Term::Named(Selector::Auto(Autogroup::Internet | Autogroup::DangerAll), _) => true,
        Term::Named(Selector::IpSet(name), _) => names.internet_ipsets.contains(name),
        Term::Named(Selector::Host(name), _) => names.hosts.get(name).is_some_and(is_default_route),
        Term::Named(Selector::Prefix(prefix), _) => is_default_route(prefix),
        Term::Named(..) | Term::Subnets | Term::ExitNodes | Term::ServiceHosts(..) => false,
    }
}

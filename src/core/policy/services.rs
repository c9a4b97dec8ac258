//! Tailscale Services in the policy: the nodes that may host a service, and the rules that open it.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use hydrascale_state::{Node, Service, State};
use hydrascale_types::NodeId;

use super::cost_limits::RuleId;
use super::document::{Document, Names};
use super::funnel::IngressTags;
use super::plan::{Caps, Connections, SourceNo};
use super::selector::{Autogroup, Selector};
use crate::plan::term::TermNo;
use crate::sets::address_set::AddressSet;

/// Whether a node may host a service, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostApproval {
    /// An administrator has approved the node.
    Manual,
    /// `autoApprovers.services` names a tag of the node.
    Automatic,
    /// Neither an administrator nor the policy has approved the node.
    Pending,
    /// An administrator has refused the node.
    Refused,
    /// The node belongs to a user.
    Untagged,
    /// The node is an ingress of Funnel, which no rule applies to.
    Ingress,
}

impl HostApproval {
    pub(super) fn of(document: &Document, service: &Service, node: &Node) -> Self {
        Self::decide(document, service, node, || {
            let own = BTreeSet::from_iter(selectors_of(node));
            approvers(document, service).any(|approver| own.contains(approver))
        })
    }

    fn decide(
        document: &Document,
        service: &Service,
        node: &Node,
        is_automatic: impl Fn() -> bool,
    ) -> Self {
        match service.decisions.get(&node.id) {
            _ if node.tags.is_empty() => Self::Untagged,
            _ if IngressTags::of(document).matches(node) => Self::Ingress,
            Some(true) => Self::Manual,
            Some(false) => Self::Refused,
            None if is_automatic() => Self::Automatic,
            None => Self::Pending,
        }
    }

    /// Returns true if the node may host the service.
    pub const fn is_approved(self) -> bool {
        matches!(self, Self::Manual | Self::Automatic)
    }

    /// Returns the reason why the node may not host the service, with the remedy.
    pub const fn problem(self) -> Option<&'static str> {
        match self {
            Self::Manual | Self::Automatic => None,
            Self::Pending => Some(
                "the host is not approved: run `services approve`, or list one of its tags in \
                 autoApprovers.services",
            ),
            Self::Refused => Some("an administrator has refused the host"),
            Self::Untagged => Some("the host belongs to a user: give it a tag"),
            Self::Ingress => Some("the host is a Funnel ingress: use another node"),
        }
    }
}

/// Returns the selectors of the nodes that `autoApprovers` lets host a service.
fn approvers<'a>(document: &'a Document, service: &Service) -> impl Iterator<Item = &'a Selector> {
    let keys = BTreeSet::from_iter(service.tags.iter().chain([&service.name]));
    let entries =
        document.auto_approvers.services.iter().filter(move |(key, _)| keys.contains(key));
    entries.flat_map(|(_, approvers)| approvers).map(|approver| &approver.selector)
}

/// Returns the selectors that name a tagged node as an approver.
fn selectors_of(node: &Node) -> impl Iterator<Item = Selector> {
    node.tags.iter().cloned().map(Selector::Tag).chain([Selector::Auto(Autogroup::Tagged)])
}

/// A service with its hosts: the authorized nodes that advertise it and are approved.
#[derive(Clone, Debug, PartialEq)]
pub struct HostedService {
    /// Definition of the service.
    pub service: Arc<Service>,
    /// Hosts, in the order of their IDs.
    pub hosts: Vec<NodeId>,
}

impl HostedService {
    /// Returns all services of a state, in the order of their names.
    pub(super) fn all(document: &Document, state: &State) -> Vec<Self> {
        let services = state.services();
        let mut all: Vec<Self> = services.iter().cloned().map(Self::without_hosts).collect();
        let nodes = services.reports().filter_map(|report| state.node(NodeId(report.node_id)));
        for node in nodes.filter(|node| node.is_authorized()) {
            for service in services.advertised_by(node.id) {
                let found = all.binary_search_by_key(&&service.name, |hosted| &hosted.service.name);
                if let Some(hosted) = found.ok().and_then(|found| all.get_mut(found)) {
                    hosted.hosts.push(node.id);
                }
            }
        }
        for Self { service, hosts } in all.iter_mut().filter(|hosted| !hosted.hosts.is_empty()) {
            let service: &Service = service;
            let approvers = BTreeSet::from_iter(approvers(document, service));
            hosts.retain(|id| {
                state.node(*id).is_some_and(|node| {
                    let is_automatic = || selectors_of(node).any(|own| approvers.contains(&own));
                    HostApproval::decide(document, service, node, is_automatic).is_approved()
                })
            });
        }
        all
    }

    pub(super) const fn without_hosts(service: Arc<Service>) -> Self {
        Self { service, hosts: Vec::new() }
    }

    pub(super) fn has_host(&self, id: NodeId) -> bool {
        self.hosts.binary_search(&id).is_ok()
    }
}

/// A service with the rules that open it.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct PlannedService {
    pub(super) hosted: HostedService,
    /// Term of the hosts. The sources of all rules are linked with it.
    pub(super) term: TermNo,
    pub(super) rules: Vec<ServiceRule>,
    /// For each of the rules, the rule of the file from which it comes.
    pub(super) origins: Vec<RuleId>,
}

/// The part of a rule that opens a service.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct ServiceRule {
    pub(super) source: SourceNo,
    /// Addresses of the service that the rule names.
    pub(super) addresses: Vec<IpAddr>,
    pub(super) connections: Arc<[Connections]>,
    pub(super) caps: Arc<Caps>,
}

/// Returns the addresses of a service that these destinations name; `None` if they do not name the
/// service. A destination names it by its name, by one of its tags, or by an address.
pub(super) fn named_addresses(
    dst: &[&Selector],
    service: &Service,
    names: &Names,
) -> Option<Vec<IpAddr>> {
    let names_service = |selector: &&Selector| {
        matches!(selector, Selector::Any)
            || matches!(selector, Selector::Service(name) if *name == service.name)
            || matches!(selector, Selector::Tag(tag) if service.tags.contains(tag))
    };
    if dst.iter().any(names_service) {
        return Some(service.addresses.clone());
    }
    let is_named = |ip: &IpAddr| dst.iter().any(|selector| names_address(selector, *ip, names));
    let named: Vec<IpAddr> = service.addresses.iter().copied().filter(is_named).collect();
    (!named.is_empty()).then_some(named)
}

/// Returns the addresses of services that the sources of rules name.
pub(super) fn addresses_in_sources(document: &Document, services: &[HostedService]) -> AddressSet {
    if services.is_empty() {
        return AddressSet::default();
    }
    let acls = document.acls.iter().flatten().flat_map(|acl| &acl.src);
    let grants = document.grants.iter().flatten().flat_map(|grant| &grant.src);
    let has_addresses = |selector: &&Selector| {
        matches!(selector, Selector::Prefix(_) | Selector::Host(_) | Selector::IpSet(_))
    };
    let sources =
        Vec::from_iter(acls.chain(grants).map(|located| &located.selector).filter(has_addresses));
    let is_named =
        |ip: &IpAddr| sources.iter().any(|source| names_address(source, *ip, &document.names));
    let addresses = services.iter().flat_map(|hosted| &hosted.service.addresses);
    AddressSet::of(addresses.copied().filter(is_named).map(Into::into))
}

/// Returns true if a selector is an address, a host or an ipset that contains `ip`.
pub(super) fn names_address(selector: &Selector, ip: IpAddr, names: &Names) -> bool {
    match selector {
        Selector::Prefix(prefix) => prefix.contains(&ip),
        Selector::Host(name) => names.hosts.get(name).is_some_and(|prefix| prefix.contains(&ip)),
        Selector::IpSet(name) => names.ipsets.get(name).is_some_and(|set| set.contains(ip)),
        Selector::Any
        | Selector::User(_)
        | Selector::Domain(_)
        | Selector::Group(_)
        | Selector::Tag(_)
        | Selector::Service(_)
        | Selector::Auto(_) => false,
    }
}

//! Tailscale Services: their definitions, and the services that nodes advertise.
//!
//! Whether a node may host a service also depends on the policy, so `policy` decides that.

mod apply;
mod ports;
mod rows;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use hydrascale_proto::state::v1::{AdvertisedService, ReportServices};
use imbl::OrdMap;

pub(super) use self::ports::check_ports;
pub use self::ports::{is_advertised_port, is_served};
pub(crate) use self::rows::ServiceRegion;
use hydrascale_types::{NodeId, RegionId};

use super::{Node, State, names};

/// Start of the name of every service; a DNS label follows.
pub const SERVICE_PREFIX: &str = "svc:";
/// Maximum number of services of a tailnet, and of services that one node advertises. Each is in the
/// netmap of every node that may use it.
pub const SERVICES_MAX: usize = 1000;

/// Name and addresses that nodes reach at one of several hosts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Service {
    /// `svc:` and a DNS label that no node has.
    pub name: String,
    /// One address of each family of the tailnet, IPv4 first.
    pub addresses: Vec<IpAddr>,
    /// Name that clients show; may be empty.
    pub display_name: String,
    /// Text for administrators; may be empty.
    pub comment: String,
    /// Values that programs such as the Kubernetes operator store.
    pub annotations: BTreeMap<String, String>,
    /// Ports that a host must serve, such as `tcp:443`; `do-not-validate` or none: any host.
    pub ports: Vec<String>,
    /// Tags by which the policy can name the service, sorted and unique.
    pub tags: Vec<String>,
    /// Decisions of administrators: true for an approved host, false for a refused one.
    pub decisions: BTreeMap<NodeId, bool>,
}

impl Service {
    /// Returns the DNS label of the service.
    pub fn label(&self) -> &str {
        self.name.strip_prefix(SERVICE_PREFIX).unwrap_or_default()
    }

    /// Returns the ports that a host must serve.
    pub fn required_ports(&self) -> impl Iterator<Item = &String> {
        self.ports.iter().filter(|port| *port != ports::ANY_PORTS)
    }

    /// Returns a required port that a host does not serve. A service without ports requires any one.
    pub fn missing_port(&self, advertised: &AdvertisedService) -> Option<&str> {
        let mut required = self.required_ports();
        let served = ports::ServedPorts::of(&advertised.ports);
        let missing = required.find(|port| !served.contains(port));
        let serves_nothing = self.ports.is_empty() && advertised.ports.is_empty();
        missing.map(String::as_str).or_else(|| serves_nothing.then_some("any port"))
    }
}

/// Returns true if the text is `svc:` and a DNS label in lower case.
pub fn is_service_name(name: &str) -> bool {
    let label = name.strip_prefix(SERVICE_PREFIX);
    label.is_some_and(|label| names::chosen_label(label).is_ok_and(|chosen| chosen == label))
}

/// All rows about services.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Services {
    pub(super) rows: OrdMap<String, Arc<Service>>,
    pub(super) reports: OrdMap<NodeId, Arc<ReportServices>>,
    /// First home regions of the nodes that have another one by now.
    pub(super) regions: OrdMap<NodeId, ServiceRegion>,
    /// Index of the names of the services by address.
    pub(super) by_address: OrdMap<IpAddr, String>,
    /// Number of services that refuse each node as a host, if any does.
    pub(crate) refusals: OrdMap<NodeId, usize>,
}

impl Services {
    /// Returns true if the tailnet has no service.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Returns the services in the order of their names.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Service>> {
        self.rows.values()
    }

    /// Returns the service with this name, which starts with `svc:`.
    pub fn get(&self, name: &str) -> Option<&Arc<Service>> {
        self.rows.get(name)
    }

    /// Returns the service with this DNS label.
    pub fn with_label(&self, label: &str) -> Option<&Arc<Service>> {
        let name = (!self.is_empty()).then(|| format!("{SERVICE_PREFIX}{label}"));
        self.get(&name?)
    }

    /// Returns the service with this address.
    pub fn with_address(&self, address: IpAddr) -> Option<&Arc<Service>> {
        self.get(self.by_address.get(&address)?)
    }

    /// Returns the last report of a node; `None` if it advertises no service.
    pub fn report(&self, node: NodeId) -> Option<&ReportServices> {
        self.reports.get(&node).map(|report| &**report)
    }

    /// Returns the reports in the order of their nodes.
    pub fn reports(&self) -> impl Iterator<Item = &ReportServices> {
        self.reports.values().map(|report| &**report)
    }

    /// Returns what a node advertises for a service.
    pub fn advertised(&self, node: NodeId, name: &str) -> Option<&AdvertisedService> {
        let services = &self.report(node)?.services;
        let found = services.binary_search_by_key(&name, |service| &service.name);
        services.get(found.ok()?)
    }

    /// Returns the nodes that advertise a service, in ID order.
    pub fn advertisers(&self, name: &str) -> impl Iterator<Item = NodeId> {
        let nodes = self.reports.keys().copied();
        nodes.filter(move |id| self.advertised(*id, name).is_some())
    }

    /// Returns the existing services that a node advertises.
    pub fn advertised_by(&self, node: NodeId) -> impl Iterator<Item = &Arc<Service>> {
        let advertised = self.report(node).into_iter().flat_map(|report| &report.services);
        advertised.filter_map(|service| self.get(&service.name))
    }

    /// Returns the relay region by which a node is matched with hosts: its first home region since
    /// it came online. Otherwise the failure of a relay would move connections to other hosts.
    /// With regional routing it also selects routers, and is kept only if its relay is out of service.
    pub fn region_of(&self, node: &Node) -> Option<RegionId> {
        self.regions.get(&node.id).map(|row| row.region).or(node.home_derp)
    }
}

impl State {
    /// Returns the services and their hosts.
    pub const fn services(&self) -> &Services {
        &self.services
    }

    /// Returns the tagged nodes that advertise a service together with another such node.
    pub(super) fn redundant_hosts(&self) -> Vec<NodeId> {
        let mut hosts: BTreeMap<&str, Vec<NodeId>> = BTreeMap::new();
        for id in self.services.reports.keys().filter(|id| self.may_host(**id)) {
            for service in self.services.advertised_by(*id) {
                hosts.entry(&service.name).or_default().push(*id);
            }
        }
        let shared = hosts.into_values().filter(|ids| ids.len() > 1);
        shared.flatten().collect()
    }

    /// Returns true if the node has tags and advertises a service.
    pub(super) fn may_host(&self, id: NodeId) -> bool {
        self.services.reports.contains_key(&id)
            && self.node(id).is_some_and(|node| !node.tags.is_empty())
    }
}

//! Queries about services: who may use one, and what its hosts and users are sent.

use std::sync::Arc;

use hydrascale_state::{Node, Service};
use hydrascale_types::NodeId;
use hydrascale_types::tailcfg::{CapGrant, CapMap, FilterRule};
use serde_json::{Map, Value, json};

use super::Engine;
use crate::cost_limits::allowance::Allowance;
use crate::filter::port_ranges;
use crate::filter::source_sets::exclude_sources;
use crate::filter::sources::texts;
use crate::services::{HostApproval, HostedService, PlannedService, ServiceRule};

/// Attribute of a host, with the addresses of its services (`tailcfg.NodeAttrServiceHost`).
const SERVICE_HOST: &str = "service-host";
/// Start of the attributes for `tailscale service list` (`tailcfg.NodeAttrPrefixServices`).
const SERVICE_DETAILS: &str = "services/";
/// Attribute without which desktop apps list no services.
const SHOW_SERVICES: &str = "https://tailscale.com/cap/services-in-desktop-clients";

impl Engine {
    /// Returns all services with their hosts, in the order of their names.
    pub fn services(&self) -> impl Iterator<Item = &HostedService> {
        self.plan.services.iter().map(|planned| &planned.hosted)
    }

    /// Returns whether a node may host a service.
    pub fn host_approval(&self, service: &Service, node: &Node) -> HostApproval {
        HostApproval::of(&self.document, service, node)
    }

    /// Returns the services that a node hosts.
    pub fn services_hosted_by(&self, node: NodeId) -> impl Iterator<Item = &Service> {
        let hosted = self.services().filter(move |hosted| hosted.has_host(node));
        hosted.map(|hosted| &*hosted.service)
    }

    /// Returns the services that a node may use or hosts.
    pub fn services_known_to(&self, node: NodeId) -> impl Iterator<Item = &Service> {
        let known =
            self.plan.services.iter().filter(move |planned| {
                self.may_use(node, planned) || planned.hosted.has_host(node)
            });
        known.map(|planned| &*planned.hosted.service)
    }

    /// Returns true if a viewer may use a service. The result is equal for all viewers of a class.
    pub fn may_use_service(&self, viewer: NodeId, name: &str) -> bool {
        let planned = self.plan.service(name);
        planned.is_some_and(|planned| self.may_use(viewer, planned))
    }

    /// Returns true if [`Self::may_use_service`] certainly has the same results in both engines.
    pub fn has_same_services(&self, other: &Self, viewer: NodeId) -> bool {
        let [one, two] =
            [self, other].map(|engine| engine.classes.class(engine.table.index(viewer)?));
        Arc::ptr_eq(&self.plan, &other.plan)
            && one.zip(two).is_some_and(|(one, two)| one.has_same_terms(two))
    }

    fn may_use(&self, viewer: NodeId, service: &PlannedService) -> bool {
        let class = self.table.index(viewer).and_then(|index| self.classes.class(index));
        class.is_some_and(|class| class.is_linked_with(service.term))
    }

    /// Returns the rules in the packet filter of a node that open the services which it hosts.
    pub(super) fn service_filter(
        &self,
        node: NodeId,
        allowance: &Allowance,
    ) -> impl Iterator<Item = FilterRule> {
        let planned = self.plan.services.iter();
        let hosted = planned.filter(move |planned| planned.hosted.has_host(node));
        hosted
            .flat_map(|service| service.rules.iter().zip(&service.origins))
            .filter(move |(_, origin)| !allowance.omits(**origin))
            .flat_map(move |(rule, _)| self.filter_rules(rule, allowance))
    }

    /// Removes the addresses of services from the sources of a filter. A client accepts packets from
    /// all addresses that it routes to a peer, so a host could send from them.
    pub fn exclude_service_sources(&self, filter: &mut Vec<FilterRule>) {
        if !self.plan.services_in_sources.is_empty() {
            exclude_sources(filter, &self.plan.services_in_sources);
        }
    }

    fn filter_rules(&self, rule: &ServiceRule, allowance: &Allowance) -> Vec<FilterRule> {
        let source = self.plan.sources.get(rule.source);
        let sources = allowance
            .sources(rule.source, false)
            .or_else(|| source.map(|source| texts(source, &self.terms, &self.table)));
        let Some(sources) = sources.filter(|sources| !sources.is_empty()) else {
            return Vec::new();
        };
        let ports = rule.connections.iter().map(|connections| {
            let addresses = rule.addresses.iter().map(ToString::to_string);
            let ports = port_ranges(addresses, connections).collect();
            FilterRule {
                ip_proto: connections.protocol.map(i32::from).into_iter().collect(),
                ..FilterRule::ports(sources.clone(), ports)
            }
        });
        let caps = (!rule.caps.is_empty()).then(|| {
            let grant = CapGrant {
                dsts: rule.addresses.iter().copied().map(Into::into).collect(),
                cap_map: (*rule.caps).clone(),
            };
            FilterRule::grant(sources.clone(), vec![grant])
        });
        ports.chain(caps).collect()
    }

    /// Adds the attributes that list the services of a node.
    pub(super) fn add_service_attributes(&self, node: NodeId, attributes: &mut CapMap) {
        for service in self.services_known_to(node) {
            let name = format!("{SERVICE_DETAILS}{}", service.label());
            attributes.insert(name, vec![details(service)]);
            attributes.entry(SHOW_SERVICES.to_owned()).or_default();
        }
        let hosted: Map<String, Value> = self
            .services_hosted_by(node)
            .map(|service| (service.name.clone(), json!(service.addresses)))
            .collect();
        // With more than one value, client 1.102 serves none of the services.
        if !hosted.is_empty() {
            attributes.insert(SERVICE_HOST.to_owned(), vec![hosted.into()]);
        }
    }
}

/// Returns `tailcfg.ServiceDetails`.
fn details(service: &Service) -> Value {
    let ports: Vec<&String> = service.required_ports().collect();
    let mut details = json!({"Name": service.name, "Addrs": service.addresses, "Ports": ports});
    if !service.display_name.is_empty() {
        // No string of a netmap may need a JSON escape.
        details["DisplayName"] = service.display_name.replace(['"', '\\'], "'").into();
    }
    details
}

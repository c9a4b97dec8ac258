//! Services as destinations of tests.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use hydrascale_state::{SERVICES_MAX, Service};

use super::{TestRunner, tested};
use crate::document::Document;
use crate::node_table::NodeTable;
use crate::selector::Selector;
use crate::services::{HostedService, ServiceRule};

/// Service that a test names.
pub(super) struct ServiceDestination {
    name: String,
    /// Present if the test names one of its addresses.
    pub(super) address: Option<IpAddr>,
}

/// Returns the services of the tailnet, and stand-ins without tags and addresses for the others
/// that rules and tests name. A policy can thus be set before its services are created.
pub(super) fn services(document: &Document, table: &NodeTable) -> Vec<HostedService> {
    if document.tests.is_empty() {
        return Vec::new();
    }
    let existing = table.services.iter();
    let mut all: BTreeMap<_, _> =
        existing.map(|service| (&service.name, Arc::clone(service))).collect();
    let in_tests =
        LazyCell::new(|| BTreeSet::from_iter(tested(document).map(|(_, selector)| selector)));
    for selector in document.selectors() {
        if let Selector::Service(name) = selector
            && all.len() < 2 * SERVICES_MAX
            && in_tests.contains(selector)
        {
            all.entry(name)
                .or_insert_with(|| Arc::new(Service { name: name.clone(), ..Service::default() }));
        }
    }
    all.into_values().map(HostedService::without_hosts).collect()
}

impl TestRunner<'_> {
    /// Returns the service that a text names, by its name or by an address.
    pub(super) fn service_destination(&self, text: &str) -> Option<ServiceDestination> {
        if self.plan.service(text).is_some() {
            let name = text.to_owned();
            let address = None;
            return Some(ServiceDestination { name, address });
        }
        let host = self.names.hosts.get(text.trim_start_matches("host:"));
        let address = host.map(|host| host.addr()).or_else(|| text.parse().ok())?;
        let mut services = self.plan.services.iter().map(|planned| &planned.hosted.service);
        let service = services.find(|service| service.addresses.contains(&address))?;
        Some(ServiceDestination { name: service.name.clone(), address: Some(address) })
    }

    /// Returns the rules that open a service.
    pub(super) fn service_rules(
        &self,
        dst: &ServiceDestination,
    ) -> impl Iterator<Item = &ServiceRule> {
        let rules = self.plan.service(&dst.name).into_iter().flat_map(|service| &service.rules);
        rules.filter(|rule| dst.address.is_none_or(|address| rule.addresses.contains(&address)))
    }
}

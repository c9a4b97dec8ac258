//! Applications of app connectors, and the routes that a connector may have for them.

use std::collections::BTreeSet;
use std::time::Duration;

use hydrascale_proto::state::v1::SetLearnedRoutes;
use hydrascale_state::{LEARNED_DOMAINS_MAX, Node, State};
use ipnet::IpNet;
use serde::Deserialize;
use serde_json::Value;

/// Attribute whose values are applications.
pub const APP_CONNECTORS: &str = "tailscale.com/app-connectors";
/// Time for which a connector must stay online after it has lost a domain, to be trusted to know
/// that. The map stream of a dead host ends sooner.
const NOTICE_TIME: Duration = Duration::from_mins(3);

/// Application (`appctype.AppConnectorAttr`).
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Application {
    /// Domains, each with or without `*.`.
    #[serde(alias = "Domains")]
    pub domains: Vec<String>,
    /// Ranges that its connectors advertise without a DNS query.
    #[serde(alias = "Routes")]
    routes: Vec<String>,
    /// Tags of its connectors, or `*`.
    #[serde(alias = "Connectors")]
    pub connectors: Vec<String>,
}

impl Application {
    /// Decodes the values of [`APP_CONNECTORS`].
    pub fn all<'a>(values: impl IntoIterator<Item = &'a Value>) -> impl Iterator<Item = Self> {
        let values = values.into_iter();
        values.filter_map(|value| Self::deserialize(value).ok())
    }

    /// Returns true if a node with these tags may be one of its connectors.
    pub fn is_served_by(&self, tags: &[String]) -> bool {
        let mut connectors = self.connectors.iter();
        connectors.any(|name| name == "*" || tags.contains(name))
    }
}

/// Domains and ranges of the applications that one node serves.
#[derive(Default)]
pub(super) struct Served {
    domains: BTreeSet<String>,
    ranges: BTreeSet<IpNet>,
    /// True if the node is offline and may not know that it has lost a domain. Only the node knows
    /// the domain of each route, so all routes from DNS queries are in doubt.
    is_outdated: bool,
}

impl Served {
    /// Collects the applications that a node serves, of those in its attribute.
    pub(super) fn of<'a>(
        state: &State,
        node: &Node,
        applications: impl IntoIterator<Item = &'a Application>,
    ) -> Self {
        let mut served = Self::default();
        for app in applications.into_iter().filter(|app| app.is_served_by(&node.tags)) {
            let domains = app.domains.iter().map(|domain| domain.to_lowercase());
            served.domains.extend(domains);
            let ranges = app.routes.iter().filter_map(|route| route.parse::<IpNet>().ok());
            served.ranges.extend(ranges.filter(|range| range.prefix_len() > 0));
        }
        let removed_at = node.learned.as_ref().and_then(|learned| learned.domain_removed_at);
        let has_missed =
            |at| node.last_seen.is_none_or(|seen| seen.saturating_since(at) < NOTICE_TIME);
        served.is_outdated = !state.is_online(node.id) && removed_at.is_some_and(has_missed);
        served
    }

    /// Returns true if one of the applications can be the reason for a route.
    fn explains(&self, route: &IpNet) -> bool {
        let is_address = route.prefix_len() == route.max_prefix_len();
        self.ranges.contains(route) || (is_address && !self.domains.is_empty())
    }

    /// Returns true if the node has learned a route, and may no longer have it.
    pub(super) fn has_ended(&self, node: &Node, route: &IpNet) -> bool {
        let is_learned =
            node.learned.as_ref().is_some_and(|learned| learned.routes.contains(route));
        let is_in_doubt = self.is_outdated && !self.ranges.contains(route);
        is_learned && (is_in_doubt || !self.explains(route))
    }

    /// Returns the command that updates the learned routes of the node; `None` if they are current.
    pub(super) fn update(&self, node: &Node, policy_version: u64) -> Option<SetLearnedRoutes> {
        let old = node.learned.clone().unwrap_or_default();
        let advertised = BTreeSet::from_iter(node.hostinfo.routable_ips.iter().copied());
        let new = advertised.difference(&old.routes);
        let learned = new.filter(|route| **route == route.trunc() && self.explains(route));
        let approved = node.approved_routes.iter();
        let withdrawn = approved.filter(|route| self.has_ended(node, route));
        let op = SetLearnedRoutes {
            node_id: node.id.0,
            policy_version,
            domains: self.domains.iter().take(LEARNED_DOMAINS_MAX).cloned().collect(),
            learned: learned.map(ToString::to_string).collect(),
            withdrawn: withdrawn.map(ToString::to_string).collect(),
        };
        let is_current = op.learned.is_empty()
            && op.withdrawn.is_empty()
            && op.domains.iter().eq(&old.domains)
            && old.routes.is_subset(&advertised);
        (!is_current).then_some(op)
    }
}

#[cfg(test)]
mod tests;

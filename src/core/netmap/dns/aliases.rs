//! Addresses of aliases. Clients answer only A and AAAA records, so each viewer gets such records for
//! the targets that it sees.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use hydrascale_policy::Engine;
use hydrascale_state::{AliasTarget, Change, Node, State, normal_domain};
use hydrascale_types::NodeId;
use hydrascale_types::tailcfg::{CapMap, DnsRecord};

/// Attribute with which a client also resolves the names of peers to their IPv6 addresses
/// (`tailcfg.NodeAttrMagicDNSPeerAAAA`).
const PEER_AAAA: &str = "magicdns-aaaa";

/// Returns the stored form of a target that is written as a label, a MagicDNS name or `svc:LABEL`.
pub fn alias_value(text: &str, base_domain: &str) -> String {
    let text = normal_domain(text);
    let label = text.strip_suffix(base_domain).and_then(|rest| rest.strip_suffix('.'));
    label.unwrap_or(&text).to_owned()
}

/// Returns all addresses of a target, IPv4 before IPv6.
pub fn alias_addresses(target: AliasTarget<'_>) -> Vec<IpAddr> {
    match target {
        AliasTarget::Node(node) => {
            let v4 = node.ipv4.map(IpAddr::V4);
            v4.into_iter().chain(node.ipv6.map(IpAddr::V6)).collect()
        }
        AliasTarget::Service(service) => service.addresses.clone(),
    }
}

/// Addresses of one target, and the names of its aliases.
#[derive(Default, PartialEq)]
struct Target {
    addresses: Vec<IpAddr>,
    names: BTreeSet<String>,
}

/// Aliases that have a target in one state.
#[derive(Default, PartialEq)]
pub(crate) struct Aliases {
    nodes: BTreeMap<NodeId, Target>,
    services: BTreeMap<String, Target>,
}

impl Aliases {
    pub(crate) fn of(state: &State) -> Self {
        let mut aliases = Self::default();
        for alias in state.dns_aliases() {
            let Some(found) = state.alias_target(&alias.value) else {
                continue;
            };
            let target = match found {
                AliasTarget::Node(node) => aliases.nodes.entry(node.id).or_default(),
                AliasTarget::Service(service) => {
                    aliases.services.entry(service.name.clone()).or_default()
                }
            };
            target.addresses = alias_addresses(found);
            target.names.insert(alias.name.clone());
        }
        aliases
    }

    /// Returns the aliases of a later state; the same `Arc` if they are equal.
    pub(crate) fn follow(self: &Arc<Self>, state: &State, change: &Change) -> Arc<Self> {
        let mut nodes = change.nodes.values();
        let may_differ = change.extra_records
            || change.services
            || nodes
                .any(|node_change| node_change.added || node_change.removed || node_change.full);
        let next = may_differ.then(|| Self::of(state)).filter(|next| *next != **self);
        next.map_or_else(|| Arc::clone(self), Arc::new)
    }

    /// Returns true if some alias leads to a node.
    pub(crate) fn has_nodes(&self) -> bool {
        !self.nodes.is_empty()
    }

    /// Returns true if a change of the policy engine may show a node with an alias to a viewer that
    /// has not changed itself, or hide it. The services of a viewer are among its attributes.
    pub(crate) fn may_show_others(&self, change: &Change) -> bool {
        let mut nodes = change.nodes.iter();
        self.has_nodes()
            && (change.policy
                || change.services
                || !change.users.is_empty()
                || nodes.any(|(id, node_change)| node_change.routes || self.nodes.contains_key(id)))
    }

    /// Returns the records of a viewer with these attributes.
    pub(crate) fn records(
        &self,
        engine: &Engine,
        viewer: &Node,
        attributes: &CapMap,
    ) -> Vec<DnsRecord> {
        let has_ipv4 = |id| !engine.hides_ipv4(id);
        let mut records = Vec::new();
        for (id, target) in &self.nodes {
            if *id != viewer.id && !engine.sees(viewer.id, *id) {
                continue;
            }
            // As for the name of the node: IPv6 only if IPv4 cannot be used, or with the attribute.
            let uses_ipv4 = viewer.ipv4.is_some()
                && (has_ipv4(viewer.id) || viewer.ipv6.is_none())
                && (has_ipv4(*id) || target.addresses.len() == 1)
                && target.addresses.iter().any(IpAddr::is_ipv4);
            let uses_ipv6 = !uses_ipv4 || attributes.contains_key(PEER_AAAA);
            records.extend(target.records(uses_ipv4, uses_ipv6));
        }
        if !self.services.is_empty() {
            let known = engine.services_known_to(viewer.id);
            let targets = known.filter_map(|service| self.services.get(&service.name));
            records.extend(targets.flat_map(|target| target.records(true, true)));
        }
        records
    }
}

impl Target {
    /// Returns the records with IPv4 last, because the proxy of a client uses the last one of a name.
    fn records(&self, ipv4: bool, ipv6: bool) -> impl Iterator<Item = DnsRecord> {
        self.names.iter().flat_map(move |name| {
            let addresses = self.addresses.iter().rev();
            let used = addresses.filter(move |address| if address.is_ipv4() { ipv4 } else { ipv6 });
            used.map(move |address| DnsRecord {
                name: name.clone(),
                r#type: String::new(),
                value: address.to_string(),
            })
        })
    }
}

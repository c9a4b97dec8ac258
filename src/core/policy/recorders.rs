//! Recorders of SSH and `kubectl` sessions: the nodes, and the order in which clients try them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use hydrascale_types::tailcfg::{CapGrant, FilterRule};
use serde_json::{Value, json};

use super::document::Document;
use super::engine::Engine;
use super::login::RECORDER_PORT;
use super::node_table::NodeTable;
use super::plan::Caps;
use crate::sets::node_set::NodeSet;

/// Capability that the proxy of the Kubernetes API reads (`kubetypes.KubernetesCapRule`).
pub(super) const KUBERNETES: &str = "tailscale.com/cap/kubernetes";
/// Field of [`KUBERNETES`] with the tags of recorders. The proxy ignores it.
pub(super) const TAGS_FIELD: &str = "recorder";
/// Field of [`KUBERNETES`] in which the proxy expects their addresses.
const ADDRESSES_FIELD: &str = "recorderAddrs";
/// Maximum number of recorders in a list, so that the owner of their tag cannot inflate a rule.
pub(super) const RECORDERS_MAX: usize = 8;

/// Returns the tags of all recorders of a policy.
pub(super) fn recorder_tags(document: &Document) -> BTreeSet<String> {
    let of_ssh = document.ssh.iter().flatten().flat_map(|rule| &rule.recorder);
    let grants = document.grants.iter().flatten();
    let of_grants = grants.flat_map(|grant| tags_of_capabilities(&grant.app));
    let tags = of_ssh.map(|recorder| recorder.text.as_str()).chain(of_grants);
    tags.map(str::to_owned).collect()
}

/// Returns the tags of the recorders that the capabilities of a grant name.
pub(super) fn tags_of_capabilities(caps: &Caps) -> impl Iterator<Item = &str> {
    caps.get(KUBERNETES).into_iter().flatten().flat_map(tags_of)
}

/// Returns true if the capabilities of a grant name recorders, or demand a recording.
pub(super) fn names_recorders(caps: &Caps) -> bool {
    let rules = caps.get(KUBERNETES).into_iter().flatten().filter_map(Value::as_object);
    rules.flatten().any(|(name, _)| name.to_ascii_lowercase().contains(TAGS_FIELD))
}

fn tags_of(value: &Value) -> impl Iterator<Item = &str> {
    let fields = value.as_object().into_iter().flatten();
    let lists = fields.filter(|(name, _)| name.eq_ignore_ascii_case(TAGS_FIELD));
    let items = lists.filter_map(|(_, list)| list.as_array()).flatten();
    items.filter_map(Value::as_str)
}

/// Returns the addresses of recorders, those of the most available ones first. A client spends 10 s
/// on each silent address and 30 s on all, so it never reaches the fourth one. Offline recorders stay
/// in the list: they may only have lost their replica, and an empty list turns recording off.
pub(super) fn addresses(table: &NodeTable, recorders: &NodeSet) -> Vec<String> {
    let listed = most_available(table, recorders);
    let ranked = table.nodes_at(&listed).flat_map(|node| {
        let addresses = node.addresses.iter();
        addresses.map(move |address| (node.rank.availability, *address))
    });
    let ranked = BTreeSet::from_iter(ranked).into_iter();
    ranked.map(|(_, address)| SocketAddr::new(address, RECORDER_PORT).to_string()).collect()
}

/// Returns the recorders that are listed: the most available ones, and of those the oldest.
fn most_available(table: &NodeTable, recorders: &NodeSet) -> NodeSet {
    let mut ranked = Vec::from_iter(
        recorders.iter().filter_map(|index| Some((table.node(index)?.rank.availability, index))),
    );
    ranked.sort_unstable();
    NodeSet::of(ranked.into_iter().take(RECORDERS_MAX).map(|(_, index)| index))
}

impl Engine {
    /// Returns a rule with which the proxy at this index refuses the sessions of these sources that it
    /// cannot record. It replaces grants with recorders that do not fit into the filter.
    pub(super) fn recording_requirement(
        &self,
        index: usize,
        sources: Vec<String>,
    ) -> Option<FilterRule> {
        let node = self.table.node(index)?;
        let hosted = self.services_hosted_by(node.id).flat_map(|service| &service.addresses);
        let grant = CapGrant {
            dsts: node.addresses.iter().chain(hosted).copied().map(Into::into).collect(),
            cap_map: [(KUBERNETES.to_owned(), vec![json!({"enforceRecorder": true})])].into(),
        };
        Some(FilterRule::grant(sources, vec![grant]))
    }

    /// Adds the addresses of recorders to each value of [`KUBERNETES`] that names their tags.
    pub(super) fn add_recorder_addresses(&self, filter: &mut [FilterRule]) {
        if self.plan.capability_recorders.is_empty() {
            return;
        }
        let grants = filter.iter_mut().flat_map(|rule| rule.cap_grant.iter_mut().flatten());
        let values = grants.filter_map(|grant| grant.cap_map.get_mut(KUBERNETES));
        let mut by_term = BTreeMap::new();
        for value in values.flatten() {
            let terms = Vec::from_iter(
                tags_of(value).filter_map(|tag| self.plan.capability_recorders.get(tag)).copied(),
            );
            let mut recorders = NodeSet::default();
            for term in &terms {
                recorders.add(by_term.entry(*term).or_insert_with(|| {
                    most_available(&self.table, &self.terms.matched_nodes(&[*term]))
                }));
            }
            if let Some(fields) = value.as_object_mut().filter(|_| !terms.is_empty()) {
                let addresses = addresses(&self.table, &recorders);
                fields.insert(ADDRESSES_FIELD.to_owned(), addresses.into());
            }
        }
    }
}

//! Access in the form that the API sends: camelCase names, ids as strings.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::super::report::RuleKind;
use super::entries::Entries;
use super::region::{Hosts, Owners};
use crate::node_table::NodeTable;
use crate::sets::ranges::internet;

/// Maximum size of the texts of a list, in bytes: half a million ids.
const BYTES_MAX: usize = 4 << 20;
/// Maximum number of nodes whose owners are compared, over all entries: about a second.
const OWNERS_MAX: usize = 10_000_000;

/// Who can reach whom.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessList {
    /// Entries in the order of the file: `acls`, `grants`, `ssh`. They can overlap.
    pub entries: Vec<AccessEntry>,
    /// Distinct sets of hosts, to which the entries refer.
    pub hosts: Vec<HostsReport>,
    /// False if the policy is too large to be evaluated or listed completely.
    pub complete: bool,
}

/// Access of each source to each other destination.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AccessEntry {
    /// List that contains the rule.
    pub kind: RuleKind,
    /// Line of the rule, from 1; 0 if the rule is not in the file.
    pub line: u32,
    /// Sources.
    pub src: AccessEnd,
    /// Destinations.
    pub dst: AccessEnd,
    /// Ports as in the `ip` of a grant, `ssh:USER`, `ssh:USER (check)` and `app:NAME VALUE`.
    pub services: Vec<String>,
    /// Condition on each pair.
    pub owners: Owners,
    /// Postures of which a source must meet one; the sources are those that do at present.
    pub postures: Vec<String>,
    /// True if the entry connects nothing at present, because one side has no hosts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_idle: bool,
    /// True if the entry concerns the name in the filter only after an approved request.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_request: bool,
}

/// Sources or destinations of an entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessEnd {
    /// Selector in the rule. The entry can be about a part of its hosts.
    pub selector: String,
    /// Index in [`AccessList::hosts`].
    pub hosts: usize,
}

/// Nodes, and addresses behind routers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostsReport {
    /// Ids of the nodes.
    pub nodes: Vec<String>,
    /// Addresses, prefixes and ranges, and `autogroup:internet`.
    pub networks: Vec<String>,
}

impl AccessList {
    pub(super) fn of(entries: &Entries, table: &NodeTable) -> Self {
        let mut list = Self::default();
        let mut numbers = BTreeMap::new();
        let mut bytes = 0;
        let mut compared = 0;
        for entry in &entries.list {
            if entry.region.owners != Owners::Any {
                compared += table.size();
            }
            if bytes > BYTES_MAX || compared > OWNERS_MAX {
                return list;
            }
            let trimmed = entry.region.trimmed(table);
            let is_idle = trimmed.is_none();
            let Some(region) = trimmed.or_else(|| entries.lists_idle.then(|| entry.region.idle()))
            else {
                continue;
            };
            let mut end = |selector: &str, hosts: Arc<Hosts>| {
                let hosts = *numbers.entry(hosts).or_insert_with_key(|hosts| {
                    let report = HostsReport::of(hosts, table);
                    bytes += size(&report.nodes) + size(&report.networks);
                    list.hosts.push(report);
                    list.hosts.len() - 1
                });
                bytes += selector.len();
                let selector = selector.to_owned();
                AccessEnd { selector, hosts }
            };
            let entry = AccessEntry {
                kind: entry.origin.kind,
                line: entry.origin.line,
                src: end(&entry.origin.src, region.src),
                dst: end(&entry.origin.dst, region.dst),
                services: region.services.texts(),
                owners: region.owners,
                postures: entry.origin.postures.to_vec(),
                is_idle,
                needs_request: entry.origin.needs_request,
            };
            bytes += size(&entry.services) + size(&entry.postures);
            list.entries.push(entry);
        }
        list.complete = !entries.is_cut;
        list
    }
}

impl HostsReport {
    pub(super) fn of(hosts: &Hosts, table: &NodeTable) -> Self {
        let networks = if hosts.addresses.covers(internet()) {
            let mut texts = hosts.addresses.minus(internet()).texts();
            texts.push("autogroup:internet".to_owned());
            texts
        } else {
            hosts.addresses.texts()
        };
        let ids = table.nodes_at(&hosts.nodes).map(|node| node.id.to_string());
        Self { nodes: ids.collect(), networks }
    }
}

/// Returns the size of the texts in JSON.
fn size(texts: &[String]) -> usize {
    texts.iter().map(|text| text.len() + 3).sum()
}

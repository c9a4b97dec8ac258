//! The part of a comparison that one caller may read. Totals, risks and the fingerprint are computed
//! from this part alone.

use std::cell::LazyCell;
use std::cmp::Reverse;
use std::collections::BTreeMap;

use hydrascale_policy::Widening;
use hydrascale_state::Authority;
use hydrascale_state::rights::Area;
use hydrascale_types::NodeId;
use serde_json::{Value, json};

use super::access::{Direction, Group, Row};
use super::cohorts::Cohorts;
use super::hosts::HostDiff;
use super::nodes::NodeEvent;
use super::parts::Part;
use super::potential::Offer;
use super::reader::Reader;
use super::rules::weakened_settings;
use super::text::{rule_entry, wider_rule};
use super::{Comparison, Effects, Listing, NetmapChange, Potential};

/// Maximum number of entries in each list of effects.
const ENTRIES_MAX: usize = 50;
/// Areas to which effects belong.
const AREAS: [Area; 7] = [
    Area::Devices,
    Area::Routes,
    Area::Users,
    Area::Policy,
    Area::Dns,
    Area::Settings,
    Area::Services,
];

pub(super) struct View<'a> {
    pub(super) all: &'a Comparison,
    pub(super) reader: Reader<'a>,
    /// The widest first.
    pub(super) rows: Vec<&'a Row>,
    pub(super) offers: Vec<&'a Offer>,
    pub(super) hosts: Vec<&'a HostDiff>,
    pub(super) nodes: Vec<(NodeEvent, NodeId)>,
    pub(super) parts: Vec<(&'a Part, Vec<NodeId>)>,
}

impl<'a> View<'a> {
    pub(super) fn new(all: &'a Comparison, caller: &'a Authority) -> Self {
        let reader = Reader { caller, states: all.inputs.each_ref().map(|input| &*input.state) };
        let [policy, devices, users] =
            [Area::Policy, Area::Devices, Area::Users].map(|area| reader.reads(area));
        let size = |group: &Group| {
            let cohorts =
                group.cohorts.iter().filter_map(|number| all.access.cohorts.all.get(*number));
            group.networks.len() + cohorts.map(|cohort| cohort.nodes.len()).sum::<usize>()
        };
        let shown =
            all.access.rows.iter().filter(|row| policy && row.direction != Direction::DormantLost);
        let mut rows = Vec::from_iter(shown);
        rows.sort_by_cached_key(|row| Reverse(size(&row.from).saturating_mul(size(&row.to))));
        let offers = all
            .potential
            .offers
            .iter()
            .filter(|offer| policy && (users || offer.opening.is_some()));
        let hosts = all.hosts.iter().filter(|diff| {
            // The list of nodes contains their routes.
            reader.reads(diff.subject.area()) || (devices && diff.subject.area() == Area::Routes)
        });
        let nodes = all.nodes.iter().copied().filter(|(event, id)| {
            reader.sees(*id)
                && (policy || !matches!(event, NodeEvent::Published | NodeEvent::Unpublished))
        });
        let parts = all.parts.0.iter().filter_map(|(part, ids)| {
            let seen = Vec::from_iter(ids.iter().copied().filter(|id| reader.sees(*id)));
            let is_own = part.area() == Area::Devices && !seen.is_empty();
            (is_own || reader.reads(part.area())).then_some((part, seen))
        });
        Self {
            all,
            reader,
            rows,
            offers: offers.collect(),
            hosts: hosts.collect(),
            nodes: nodes.collect(),
            parts: parts.collect(),
        }
    }

    pub(super) fn effects(&self) -> Effects {
        let (reader, all) = (self.reader, self.all);
        let [gained, lost] = [Direction::Gained, Direction::Lost].map(|direction| {
            let rows = Vec::from_iter(self.rows.iter().filter(|row| row.direction == direction));
            listed(&rows, |row| reader.access_change(row, &all.access.cohorts))
        });
        let nodes =
            Vec::from_iter(self.nodes.iter().filter(|(event, _)| *event != NodeEvent::Restored));
        Effects {
            risks: self.risks(),
            gained,
            lost,
            potential: self.potential(),
            hosts: listed(&self.hosts, |diff| reader.host_change(diff)),
            nodes: listed(&nodes, |(event, id)| reader.node_effect(*event, *id)),
            netmaps: self.netmaps(),
            incomplete: self.is_incomplete(),
            filtered: !AREAS.iter().all(|area| reader.reads(*area)),
            fingerprint: self.fingerprint(),
        }
    }

    fn potential(&self) -> Listing<Potential> {
        let (reader, all) = (self.reader, self.all);
        let dormant = Vec::from_iter(
            self.rows.iter().filter(|row| row.direction == Direction::DormantGained),
        );
        let offers =
            self.offers.iter().map(|offer| reader.potential(offer, &all.potential.cohorts));
        let logins = dormant.iter().map(|row| reader.dormant_login(row, &all.access.cohorts));
        let (widenings, assignments) = (self.widenings(), self.assignments());
        let rules =
            widenings.iter().map(wider_rule).chain(assignments.iter().cloned().map(rule_entry));
        Listing {
            items: offers.chain(rules).chain(logins).take(ENTRIES_MAX).collect(),
            total: self.offers.len() + widenings.len() + assignments.len() + dormant.len(),
        }
    }

    pub(super) fn widenings(&self) -> &[Widening] {
        if self.reader.reads(Area::Policy) { &self.all.rules.widenings } else { &[] }
    }

    /// Returns new members, owners and the like, unless their gains are shown instead.
    fn assignments(&self) -> &[String] {
        let has_gains = !self.offers.is_empty()
            || self.rows.iter().any(|row| row.direction == Direction::Gained);
        if self.reader.reads(Area::Policy) && !has_gains {
            &self.all.rules.assignments
        } else {
            &[]
        }
    }

    fn netmaps(&self) -> Listing<NetmapChange> {
        let mut topics: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for entry in &self.parts {
            topics.entry(entry.0.topic()).or_default().push(entry);
        }
        let changes = topics.iter().map(|(topic, parts)| self.reader.netmap_change(topic, parts));
        Listing::of(changes, ENTRIES_MAX)
    }

    /// The limit is reached because of the policy, so only its readers learn of it.
    pub(super) fn is_incomplete(&self) -> bool {
        self.all.is_incomplete && self.reader.reads(Area::Policy)
    }

    /// Returns the sum of the hashes of all entries, so that their order does not matter.
    fn fingerprint(&self) -> String {
        let reader = self.reader;
        let real = LazyCell::new(|| self.cohort_hashes(&self.all.access.cohorts));
        let potential = LazyCell::new(|| self.cohort_hashes(&self.all.potential.cohorts));
        let rows = self.rows.iter().map(|row| {
            let ends = [&row.from, &row.to].map(|group| group_key(group, &real));
            json!([row.direction as u8, ends, row.services.texts(), row.owners])
        });
        let offers = self.offers.iter().map(|offer| {
            let reach =
                offer.reach.iter().map(|(open, to)| (open.texts(), group_key(to, &potential)));
            json!([
                format!("{:?}", offer.opening),
                reader.holders(&offer.holders),
                Vec::from_iter(reach)
            ])
        });
        let hosts = self.hosts.iter().map(|diff| {
            json!([diff.subject.to_string(), diff.hosts.each_ref().map(|ids| self.hash_nodes(ids))])
        });
        let nodes =
            self.nodes.iter().map(|(event, id)| json!(reader.node_effect(*event, *id).text));
        // The router that a viewer gets depends on presence. The nodes of a part are left out, so that
        // a new node does not alter a change that concerns all.
        let steady = self.parts.iter().filter(|(part, _)| **part != Part::Routes);
        let parts = steady.map(|(part, _)| json!(part.to_string()));
        let rules = self.widenings().iter().map(|widening| json!(format!("{widening:?}")));
        let entries = rows.chain(offers).chain(rules).chain(hosts).chain(nodes).chain(parts);
        let flags = json!([
            self.is_incomplete(),
            self.opens_tailnet(),
            self.promoted_users(),
            self.weakened_ssh(),
            weakened_settings(reader),
            self.assignments()
        ]);
        let hashes = entries.chain([flags]).map(|entry| hash(&entry.to_string()));
        format!("{:016x}", hashes.fold(0, u64::wrapping_add))
    }

    fn cohort_hashes(&self, cohorts: &Cohorts) -> Vec<u64> {
        cohorts.all.iter().map(|cohort| self.hash_nodes(&cohort.nodes)).collect()
    }

    /// Ephemeral nodes do not count: they can come and go faster than a person confirms. The IDs of
    /// new nodes are not final.
    fn hash_nodes<'n>(&self, ids: impl IntoIterator<Item = &'n NodeId>) -> u64 {
        let reader = self.reader;
        let nodes = ids.into_iter().filter_map(|id| reader.node(*id, 0));
        let lasting = nodes.filter(|node| !(node.ephemeral && reader.sees(node.id)));
        lasting.map(|node| hash(&reader.node_name(node.id))).fold(0, u64::wrapping_add)
    }
}

fn listed<T, U>(entries: &[T], describe: impl Fn(&T) -> U) -> Listing<U> {
    Listing::of(entries.iter().map(describe), ENTRIES_MAX)
}

fn group_key(group: &Group, cohort_hashes: &[u64]) -> Value {
    let hashes = group.cohorts.iter().filter_map(|number| cohort_hashes.get(*number).copied());
    json!([hashes.fold(0, u64::wrapping_add), group.networks])
}

fn hash(text: &str) -> u64 {
    let [a, b, c, d, e, f, g, h, ..] = *blake3::hash(text.as_bytes()).as_bytes();
    u64::from_le_bytes([a, b, c, d, e, f, g, h])
}

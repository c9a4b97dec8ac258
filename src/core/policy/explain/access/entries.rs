//! Regions of the rules of a policy.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::super::report::RuleKind;
use super::super::rules::{self, Destination, ResolvedSshRule, Rule, RuleSelector};
use super::region::{Hosts, Owners, Region};
use super::services::{Services, capability_names, short_name};
use crate::engine::Engine;
use crate::node_table::NodeTable;
use crate::selector::LocatedSelector;
use crate::selector::resolver::Resolver;
use crate::sets::address_set::AddressSet;
use crate::sets::ranges::{internet, tailnet_addresses};

/// Maximum number of entries: no person reads more.
const ENTRIES_MAX: usize = 20_000;
/// Maximum size of all entries, in ranges: some tens of MiB.
const RANGES_MAX: usize = 2_000_000;
/// Maximum effort of all subtractions, in compared ranges: about a second.
const EFFORT_MAX: usize = 20_000_000;
/// Effort of copying a range several times, relative to comparing it.
const COPY_EFFORT: usize = 16;
/// Maximum number of parts into which a region is split.
const PARTS_MAX: usize = 1000;

/// Part of the policy file that gives access.
#[derive(Clone)]
pub(super) struct Origin {
    pub(super) kind: RuleKind,
    pub(super) line: u32,
    pub(super) src: Arc<str>,
    pub(super) dst: Arc<str>,
    /// Postures of which the sources meet one.
    pub(super) postures: Arc<[String]>,
}

pub(super) struct Entry {
    pub(super) origin: Origin,
    pub(super) region: Region,
}

#[derive(Default)]
pub(super) struct Entries {
    pub(super) list: Vec<Entry>,
    /// True if a limit was reached.
    pub(super) is_cut: bool,
    ranges: usize,
    effort: usize,
}

impl Entries {
    pub(super) fn of(engine: &Engine) -> Self {
        let mut entries = Self::default();
        let mut resolver = Resolver::new(engine);
        let mut hosts = HostResolver::new(engine);
        for rule in rules::rules(engine.document(), &mut resolver) {
            entries.add_rule(&rule, &mut hosts);
        }
        let logins = rules::logins(engine.document(), &mut resolver);
        entries.add_logins(&logins, engine.table());
        entries
    }

    fn push(&mut self, entry: Entry) {
        self.ranges += entry.region.ranges();
        if self.list.len() < ENTRIES_MAX && self.ranges <= RANGES_MAX {
            self.list.push(entry);
        } else {
            self.is_cut = true;
        }
    }

    /// Adds the parts of an entry that are outside all holes.
    pub(super) fn push_outside(&mut self, entry: &Entry, holes: &BTreeSet<&Region>) {
        let mut parts = vec![entry.region.clone()];
        for hole in holes {
            let sizes = parts.iter().map(|part| part.ranges() + hole.ranges());
            self.effort += sizes.sum::<usize>();
            if self.effort > EFFORT_MAX || parts.len() > PARTS_MAX {
                self.is_cut = true;
                return;
            }
            if parts.iter().any(|part| part.intersects(hole)) {
                let split = parts.iter().filter(|part| part.intersects(hole));
                self.effort +=
                    COPY_EFFORT * split.map(|part| part.ranges() + hole.ranges()).sum::<usize>();
                parts = parts.iter().flat_map(|part| part.minus(hole)).collect();
            }
            if parts.is_empty() {
                return;
            }
        }
        for region in parts {
            let origin = entry.origin.clone();
            self.push(Entry { origin, region });
        }
    }

    fn add_rule<'a>(&mut self, rule: &Rule<'a>, hosts: &mut HostResolver<'a>) {
        let is_new =
            |named: &&RuleSelector<'a>| !hosts.sources.contains_key(&(named.text, rule.postures));
        self.effort += rule.src.iter().filter(is_new).count() * hosts.steps();
        self.is_cut |= self.effort > EFFORT_MAX;
        if self.is_cut {
            return;
        }
        let source = |named: &RuleSelector<'a>| (named.text.into(), hosts.source(named, rule));
        let sources: Vec<(Arc<str>, _)> = rule.src.iter().map(source).collect();
        let names = rule.app.map(capability_names).unwrap_or_default();
        let postures = hosts.shared_postures(rule.postures);
        for destination in &rule.dst {
            if !hosts.destinations.contains_key(&(destination.named.text, rule.via)) {
                // With `via`, the routes are collected and sorted again.
                self.effort += hosts.steps() * if rule.via.is_empty() { 1 } else { 4 };
                self.is_cut |= self.effort > EFFORT_MAX;
            }
            if self.is_cut || sources.is_empty() {
                return;
            }
            let services = Arc::new(Services::new(&destination.open_ports, names.clone()));
            let (dst, owners) = hosts.destination(destination, rule.via);
            let dst_text: Arc<str> = destination.named.text.into();
            for (src_text, src) in &sources {
                let origin = Origin {
                    kind: rule.kind,
                    line: rule.at.line,
                    src: Arc::clone(src_text),
                    dst: Arc::clone(&dst_text),
                    postures: Arc::clone(&postures),
                };
                let region = Region {
                    src: Arc::clone(src),
                    dst: Arc::clone(&dst),
                    services: Arc::clone(&services),
                    owners,
                };
                self.push(Entry { origin, region });
            }
        }
    }

    /// Adds the rules of `ssh`. One with a check overrides those without.
    fn add_logins(&mut self, logins: &[ResolvedSshRule<'_>], table: &NodeTable) {
        let checks = logins.iter().filter(|login| login.rule.check_period.is_some());
        let checked: Vec<_> = checks.flat_map(|check| login_entries(check, "", table)).collect();
        let holes = checked.iter().map(|entry| &entry.region).collect();
        for login in logins.iter().filter(|login| !login.is_refusal) {
            let suffix = login.rule.check_period.map_or("", |_| " (check)");
            for entry in login_entries(login, suffix, table) {
                self.push_outside(&entry, &holes);
            }
        }
    }
}

/// Returns the entries of a rule of `ssh`, with `suffix` after the name of each user.
fn login_entries(login: &ResolvedSshRule<'_>, suffix: &str, table: &NodeTable) -> Vec<Entry> {
    let rule = login.rule;
    let text = |selectors: &[LocatedSelector]| -> Arc<str> {
        let texts: Vec<&str> = selectors.iter().map(|selector| selector.text.as_str()).collect();
        texts.join(", ").into()
    };
    let origin = Origin {
        kind: RuleKind::Ssh,
        line: rule.at.line,
        src: text(&rule.src),
        dst: text(&rule.dst),
        postures: Arc::clone(&rule.src_posture),
    };
    let names = rule.users.iter().map(|user| short_name("ssh:", user) + suffix);
    let services = Arc::new(Services::new(&[], names.collect()));
    let entry = |(dst, owners)| Entry {
        origin: origin.clone(),
        region: Region {
            src: Hosts::of_nodes(login.src.clone()),
            dst: Hosts::of_nodes(dst),
            services: Arc::clone(&services),
            owners,
        },
    };
    let own = login.is_self.then(|| (table.all(), Owners::Same));
    let all = own.into_iter().chain([(login.dst.clone(), Owners::Any)]);
    all.map(entry).collect()
}

/// Resolves selectors to hosts. An address counts only if an approved route leads to it.
struct HostResolver<'a> {
    table: &'a NodeTable,
    subnets: AddressSet,
    /// The subnets, the services, and the internet if there is an exit node.
    routed: AddressSet,
    sources: BTreeMap<(&'a str, &'a [String]), Arc<Hosts>>,
    destinations: BTreeMap<(&'a str, &'a [String]), Arc<Hosts>>,
    postures: BTreeMap<&'a [String], Arc<[String]>>,
}

impl<'a> HostResolver<'a> {
    fn new(engine: &'a Engine) -> Self {
        let table = engine.table();
        let services = engine.services().flat_map(|hosted| &hosted.service.addresses);
        let services = AddressSet::of(services.copied().map(Into::into));
        let subnets = AddressSet::of(table.approved_routes.subnet_routes().copied());
        Self {
            table,
            subnets: subnets.minus(tailnet_addresses()),
            routed: routed_by(table, &[]).union(&services),
            sources: BTreeMap::new(),
            destinations: BTreeMap::new(),
            postures: BTreeMap::new(),
        }
    }

    /// Returns the effort of resolving a new selector, which can copy all routes.
    fn steps(&self) -> usize {
        4 * self.table.approved_routes.routes.len()
    }

    /// Returns the only copy of a list of postures. Thousands of rules can inherit the default list.
    fn shared_postures(&mut self, names: &'a [String]) -> Arc<[String]> {
        Arc::clone(self.postures.entry(names).or_insert_with(|| names.into()))
    }

    fn source(&mut self, named: &RuleSelector<'a>, rule: &Rule<'a>) -> Arc<Hosts> {
        let known = self.sources.entry((named.text, rule.postures));
        Arc::clone(known.or_insert_with(|| {
            Arc::new(Hosts {
                nodes: named.conforming.matched_nodes(self.table),
                addresses: named_within(named, &self.subnets),
            })
        }))
    }

    fn destination(&mut self, to: &Destination<'a>, via: &'a [String]) -> (Arc<Hosts>, Owners) {
        let known = self.destinations.entry((to.named.text, via));
        let hosts = known.or_insert_with(|| match (via.is_empty(), to.is_self()) {
            (true, true) => Hosts::of_nodes(self.table.all()),
            (true, false) => Arc::new(Hosts {
                nodes: to.named.scope.matched_nodes(self.table),
                addresses: named_within(&to.named, &self.routed),
            }),
            (false, _) => Arc::new(Hosts {
                addresses: named_within(&to.named, &routed_by(self.table, via)),
                ..Hosts::default()
            }),
        });
        let owners = if to.is_self() { Owners::Same } else { Owners::Any };
        (Arc::clone(hosts), owners)
    }
}

/// Returns the subset of `addresses` that a selector includes.
fn named_within(named: &RuleSelector<'_>, addresses: &AddressSet) -> AddressSet {
    if named.is_any() {
        return addresses.clone();
    }
    named.scope.addresses.intersection(addresses)
}

/// Returns the addresses behind the routers with one of the tags; without tags, behind all routers.
fn routed_by(table: &NodeTable, via: &[String]) -> AddressSet {
    let routers: Vec<_> = table
        .nodes_at(&table.approved_routes.nodes_with_routes)
        .filter(|node| via.is_empty() || node.has_tag(via))
        .collect();
    let subnets = routers.iter().flat_map(|node| node.subnets.iter().copied());
    let subnets = AddressSet::of(subnets).minus(tailnet_addresses());
    if routers.iter().all(|node| node.exits.is_empty()) {
        return subnets;
    }
    subnets.union(internet())
}

#[cfg(test)]
mod tests {
    use hydrascale_state::testing::Tailnet;

    use super::*;

    #[test]
    fn the_default_posture_is_not_copied_for_each_rule() {
        let mut net = Tailnet::new();
        net.set_policy(
            r#"{"postures": {"posture:linux": ["node:os == 'linux'"]},
                "defaultSrcPosture": ["posture:linux"],
                "acls": [{"action": "accept", "src": ["*"], "dst": ["*:22"]}],
                "grants": [{"src": ["*"], "dst": ["*"], "ip": ["80"]}]}"#,
        );
        let entries = Entries::of(&Engine::of(&net.state)).list;
        assert!(Arc::ptr_eq(&entries[0].origin.postures, &entries[1].origin.postures));
    }
}

//! Regions of the compiled rules of a policy.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hydrascale_types::Meter;

use super::super::report::RuleKind;
use super::hosts::HostResolver;
use super::permits::{Permit, Spellings, named_term};
use super::region::Region;
use super::services::{Services, short_name};
use crate::cost_limits::RuleId;
use crate::engine::Engine;
use crate::plan::term::TermNo;
use crate::sets::node_set::NodeSet;

/// Maximum number of entries: no person reads more.
const ENTRIES_MAX: usize = 20_000;
/// Maximum size of all entries, in ranges: some tens of MiB.
const RANGES_MAX: usize = 2_000_000;
/// Maximum effort of all subtractions, in compared ranges: about a second.
pub(super) const EFFORT_MAX: usize = 20_000_000;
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
    /// True if it concerns the subject of a filter only after an approved request.
    pub(super) needs_request: bool,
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
    /// True if entries without a connection are listed too.
    pub(super) lists_idle: bool,
    ranges: usize,
    effort: usize,
}

impl Entries {
    /// Returns the entries between these nodes, and through their routes.
    pub(super) fn of(engine: &Engine, nodes: NodeSet) -> Self {
        let steps = Meter::new("access_steps", EFFORT_MAX as u64);
        let permits = Permit::all(engine, &steps);
        let mut reader = Reader {
            engine,
            steps: &steps,
            hosts: HostResolver::new(engine, nodes, &steps),
            spellings: Spellings::of(engine.document()),
            postures: BTreeMap::new(),
            postures_by_term: BTreeMap::new(),
        };
        // An SSH rule with a check overrides those without.
        let mut checked = Self::default();
        for permit in permits.iter().filter(|permit| permit.needs_check()) {
            reader.add(permit, "", &BTreeSet::new(), &mut checked);
        }
        let holes = BTreeSet::from_iter(checked.list.iter().map(|entry| &entry.region));
        let mut entries = Self::default();
        for permit in &permits {
            if permit.login.is_some() && !permit.needs_check() {
                reader.add(permit, "", &holes, &mut entries);
            } else {
                reader.add(permit, " (check)", &BTreeSet::new(), &mut entries);
            }
        }
        entries.is_cut |= checked.is_cut || steps.is_exceeded();
        entries
    }

    pub(super) fn push(&mut self, entry: Entry) {
        self.ranges += entry.region.ranges();
        if self.list.len() < ENTRIES_MAX && self.ranges <= RANGES_MAX {
            self.list.push(entry);
        } else {
            self.is_cut = true;
        }
    }

    /// Adds the parts of an entry that are outside all holes.
    fn push_outside(&mut self, entry: &Entry, holes: &BTreeSet<&Region>) {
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
}

/// Converts permits to entries.
struct Reader<'a> {
    engine: &'a Engine,
    steps: &'a Meter,
    hosts: HostResolver<'a>,
    spellings: Spellings<'a>,
    /// The only copy of each list of postures. Thousands of rules can inherit the default list.
    postures: BTreeMap<&'a [String], Arc<[String]>>,
    /// Saves a lookup in `postures`, which compares whole lists, for each destination of a source.
    postures_by_term: BTreeMap<TermNo, Arc<[String]>>,
}

impl<'a> Reader<'a> {
    /// Adds the parts of a permit that are outside all holes, with `suffix` after each SSH user.
    fn add(
        &mut self,
        permit: &Permit<'a>,
        suffix: &str,
        holes: &BTreeSet<&Region>,
        entries: &mut Entries,
    ) {
        let (engine, steps) = (self.engine, self.steps);
        if entries.is_cut || steps.is_exceeded() {
            return;
        }
        let users = permit.login_users(engine.document()).iter();
        let logins = users.map(|user| short_name("ssh:", user) + suffix);
        let services = Arc::new(match permit.login {
            Some(_) => Services::new(&[], logins.collect()),
            None => permit.services(steps),
        });
        let dst = self.hosts.destination(permit);
        let dst_text: Arc<str> = self.spellings.get(permit.destination.selector).into();
        for term in permit.sources.iter().take_while(|_| !steps.is_exceeded()) {
            let Some((selector, postures)) = named_term(engine, *term) else { continue };
            let shared = self.postures_by_term.entry(*term).or_insert_with(|| {
                Arc::clone(self.postures.entry(postures).or_insert_with(|| postures.into()))
            });
            let origin = Origin {
                kind: kind_of(permit.rule),
                line: permit.line(engine.document()),
                src: self.spellings.get(selector).into(),
                dst: Arc::clone(&dst_text),
                postures: Arc::clone(shared),
                needs_request: false,
            };
            steps.add(origin.src.len() + origin.dst.len());
            let region = Region {
                src: self.hosts.source(permit, *term),
                dst: Arc::clone(&dst),
                services: Arc::clone(&services),
                owners: permit.destination.owners(),
            };
            entries.push_outside(&Entry { origin, region }, holes);
        }
    }
}

const fn kind_of(rule: RuleId) -> RuleKind {
    match rule {
        RuleId::Acl(_) => RuleKind::Acl,
        RuleId::Grant(_) => RuleKind::Grant,
        RuleId::Ssh(_) => RuleKind::Ssh,
        RuleId::Default | RuleId::NodeAttr(_) | RuleId::Section(_) => RuleKind::Default,
    }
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
        let entries = Entries::of(&Engine::of(&net.state), NodeSet::default()).list;
        assert!(Arc::ptr_eq(&entries[0].origin.postures, &entries[1].origin.postures));
    }
}

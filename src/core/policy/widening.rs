//! What one policy file allows beyond another, whichever nodes and users exist. A rule that is
//! rewritten with other selectors can count as wider although it is not.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use hydrascale_types::Meter;

use crate::cost_limits::RuleId;
use crate::cost_limits::admission::Omitted;
use crate::document::{Document, Names};
use crate::explain::access::services::{Services, capability_names, short_name};
use crate::plan::normalized_rule::normalized_rules;
use crate::selector::{Autogroup, LocatedSelector, Selector};
use crate::sets::address_set::AddressSet;

/// Steps that it takes to keep one name.
const NAME_STEPS: usize = 64;
/// Steps that it takes to describe, sort and compare one assignment.
const ASSIGNMENT_STEPS: usize = 1024;

/// Access that only the newer policy allows.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Widening {
    /// Sources.
    pub from: BTreeSet<Selector>,
    /// Destination.
    pub to: Selector,
    /// What they may use there.
    pub services: Services,
    /// Condition under which the older policy allowed some of it, such as `device posture`.
    pub lifted: Option<&'static str>,
}

/// Rule of any section, with the definitions of its hosts, ipsets and postures.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rule<'a> {
    from: Vec<End<'a>>,
    to: Vec<End<'a>>,
    services: Services,
    /// Conditions of each posture. A source must meet one posture, if there are any.
    postures: Rc<[BTreeSet<&'a str>]>,
    via: &'a [String],
    is_checked: bool,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct End<'a> {
    selector: &'a Selector,
    addresses: Option<Cow<'a, AddressSet>>,
}

impl Document {
    /// Returns what the rules allow beyond those of `older`. Some is missing if the meter is exceeded.
    pub fn widenings(&self, older: &Self, meter: &Meter) -> Vec<Widening> {
        let [old, new] = [older, self].map(|document| rules(document, meter));
        let mut found: BTreeMap<_, BTreeSet<Selector>> = BTreeMap::new();
        let changed =
            new.difference(&old).flat_map(|rule| rule.to.iter().map(move |to| (rule, to)));
        let covers = |ends: &[End<'_>], end: &End<'_>| {
            ends.iter().any(|wider| !meter.is_exceeded() && wider.covers(end, &older.names, meter))
        };
        for (rule, to) in changed.take_while(|_| !meter.is_exceeded()) {
            let candidates = Vec::from_iter(old.iter().filter(|known| covers(&known.to, to)));
            for from in rule.from.iter().take_while(|_| !meter.is_exceeded()) {
                let earlier = candidates.iter().copied().filter(|known| covers(&known.from, from));
                if let Some(gain) = rule.beyond(&Vec::from_iter(earlier), meter) {
                    found.entry((to.selector, gain)).or_default().insert(from.selector.clone());
                }
            }
        }
        found
            .into_iter()
            .map(|((to, (services, lifted)), from)| Widening {
                from,
                to: to.clone(),
                services,
                lifted,
            })
            .collect()
    }

    /// Describes each member of a group, owner of a tag, automatic approver and node attribute.
    pub fn assignments(&self, meter: &Meter) -> BTreeSet<String> {
        let mut all = BTreeSet::new();
        for (group, members) in &self.names.groups {
            all.extend(members.iter().map(|user| format!("{:.120} joins {group:.120}", user.text)));
        }
        let mut add = |holders: &[LocatedSelector], verb: &str, object: &str| {
            meter.add(holders.len() * ASSIGNMENT_STEPS);
            for holder in holders.iter().take_while(|_| !meter.is_exceeded()) {
                all.insert(format!("{:.120} {verb} {object:.120}", holder.text));
            }
        };
        for (tag, owners) in &self.names.tag_owners {
            add(owners, "could assign", tag);
        }
        for (prefix, approvers) in &self.auto_approvers.routes {
            add(approvers, "needs no approval to route", &prefix.to_string());
        }
        for (service, approvers) in &self.auto_approvers.services {
            add(approvers, "needs no approval to host", service);
        }
        add(&self.auto_approvers.exit_node, "needs no approval to run", "an exit node");
        for entry in &self.node_attrs {
            for name in &entry.names {
                add(&entry.target, "gets the attribute", &name.text);
            }
        }
        all
    }
}

impl Rule<'_> {
    /// Returns what it allows beyond earlier rules for the same ends, and a condition that it lifts.
    fn beyond(&self, earlier: &[&Self], meter: &Meter) -> Option<(Services, Option<&'static str>)> {
        meter.add(4 * NAME_STEPS + self.services.ranges());
        let mut left = self.services.beyond(&Services::default())?;
        let mut lifted = None;
        for known in earlier.iter().take_while(|_| !meter.is_exceeded()) {
            meter.add(NAME_STEPS + left.ranges() + known.services.ranges());
            meter.add(self.condition_count() * known.condition_count());
            match self.lifts(known) {
                None => left = left.beyond(&known.services)?,
                Some(condition) if left.intersects(&known.services) => lifted = Some(condition),
                Some(_) => {}
            }
        }
        (!meter.is_exceeded()).then_some((left, lifted))
    }

    fn condition_count(&self) -> usize {
        self.via.len() + self.postures.iter().map(BTreeSet::len).sum::<usize>()
    }

    /// Returns a condition of another rule that this one lacks.
    fn lifts(&self, other: &Self) -> Option<&'static str> {
        let all = [
            (
                is_as_strict(&self.postures, &other.postures, BTreeSet::is_superset),
                "device posture",
            ),
            (is_as_strict(self.via, other.via, |new, old| new == old), "routers"),
            (self.is_checked || !other.is_checked, "check"),
        ];
        all.into_iter().find(|(is_kept, _)| !is_kept).map(|(_, condition)| condition)
    }
}

/// Compares two lists of alternatives. An empty list is no restriction.
fn is_as_strict<T>(new: &[T], old: &[T], implies: impl Fn(&T, &T) -> bool) -> bool {
    let is_known = |choice: &T| old.iter().any(|known| implies(choice, known));
    old.is_empty() || (!new.is_empty() && new.iter().all(is_known))
}

impl<'a> End<'a> {
    fn new(selector: &'a Selector, names: &'a Names, meter: &Meter) -> Self {
        let addresses = if let Selector::Prefix(prefix) = selector {
            Some(Cow::Owned(AddressSet::of([*prefix])))
        } else if let Selector::Host(name) = selector {
            Some(Cow::Owned(AddressSet::of(names.hosts.get(name).copied())))
        } else if let Selector::IpSet(name) = selector {
            names.ipsets.get(name).map(Cow::Borrowed)
        } else {
            None
        };
        meter.add(NAME_STEPS + addresses.as_ref().map_or(0, |set| set.ranges().len()));
        Self { selector, addresses }
    }

    /// Returns true if it matches every node that `other` can ever match.
    fn covers(&self, other: &End<'_>, names: &Names, meter: &Meter) -> bool {
        use Selector::{Any, Auto, Domain, Group, Tag, User};
        meter.add(1);
        if let (Some(own), Some(others)) = (&self.addresses, &other.addresses) {
            meter.add(others.ranges().len());
            return own.covers(others);
        }
        match (self.selector, other.selector) {
            (Any, narrower) => *narrower != Auto(Autogroup::DangerAll),
            (Auto(Autogroup::DangerAll), _)
            | (Auto(Autogroup::Tagged), Tag(_))
            | (
                Auto(Autogroup::Member),
                User(_) | Domain(_) | Group(_) | Auto(Autogroup::Role(_) | Autogroup::SelfNodes),
            ) => true,
            (Group(group), User(user)) => names.groups.get(group).is_some_and(|members| {
                meter.add(members.len());
                members.iter().any(|member| member.text == *user)
            }),
            (own, others) => own == others,
        }
    }
}

fn rules<'a>(document: &'a Document, meter: &Meter) -> BTreeSet<Rule<'a>> {
    let names = &document.names;
    let end = |selector: &'a Selector| End::new(selector, names, meter);
    let normalized = normalized_rules(document, &Omitted::default()).into_iter();
    // An ACL becomes one rule for each destination, and all of them share its postures.
    let mut postures = BTreeMap::new();
    // The connections to recorders are not a choice of the author.
    let network = normalized.filter(|rule| !matches!(rule.origin, RuleId::Ssh(_))).map(|rule| {
        let ports = rule
            .ip
            .iter()
            .map(|open| Services::of_ports(open.protocol.map(i32::from).as_slice(), &open.ports));
        let capabilities = rule.app.map(capability_names).map(Services::of_names);
        let shared = postures
            .entry(rule.src_posture)
            .or_insert_with(|| conditions(rule.src_posture, names, meter));
        meter.add(rule.src_posture.len() + shared.iter().map(BTreeSet::len).sum::<usize>());
        Rule {
            from: rule.src.iter().copied().map(end).collect(),
            to: rule.dst.iter().copied().map(end).collect(),
            services: Services::union_of(&Vec::from_iter(ports.chain(capabilities))),
            postures: Rc::clone(shared),
            via: rule.via,
            is_checked: false,
        }
    });
    let logins = document.ssh.iter().flatten().map(|rule| {
        let users = rule.users.iter().map(|user| short_name("ssh:", user));
        let variables = rule.accept_env.iter().map(|name| short_name("acceptEnv:", name));
        Rule {
            from: rule.src.iter().map(|located| end(&located.selector)).collect(),
            to: rule.dst.iter().map(|located| end(&located.selector)).collect(),
            services: Services::of_names(users.chain(variables).collect()),
            postures: conditions(&rule.src_posture, names, meter),
            via: &[],
            is_checked: rule.check_period.is_some(),
        }
    });
    network.chain(logins).take_while(|_| !meter.is_exceeded()).collect()
}

fn conditions<'a>(postures: &[String], names: &'a Names, meter: &Meter) -> Rc<[BTreeSet<&'a str>]> {
    postures
        .iter()
        .filter_map(|name| names.postures.get(name))
        .inspect(|posture| meter.add((posture.conditions.len() + 4) * NAME_STEPS))
        .take_while(|_| !meter.is_exceeded())
        .map(|posture| posture.conditions.iter().map(|condition| condition.text.as_str()).collect())
        .collect()
}

//! The effects that a person should confirm.

use std::collections::BTreeSet;

use hydrascale_policy::inbound::Services;
use hydrascale_policy::{Holder, Opening};
use hydrascale_state::rights::{Area, Rights};

use super::access::{Direction, Group, Row};
use super::cohorts::{Cohort, CohortNo};
use super::hosts::HostEvent;
use super::nodes::NodeEvent;
use super::parts::Part;
use super::potential::{Cause, Offer};
use super::view::View;
use super::{Risk, ssh};

/// Maximum number of nodes that a routine change disconnects: the devices of one person.
const ROUTINE_NODES_MAX: usize = 5;
/// DNS settings in which a mistake stops all lookups, or all lookups of nodes.
const RESOLVER_SETTINGS: [&str; 3] = ["Resolvers", "FallbackResolvers", "Proxied"];

impl View<'_> {
    pub(super) fn risks(&self) -> Vec<Risk> {
        let (reader, changes_policy) = (self.reader, self.all.changes_policy());
        let hosts = |is_wanted: fn(HostEvent) -> bool| {
            let found = self.hosts.iter().filter(|diff| is_wanted(diff.event));
            summary(found, |diff| reader.host_change(diff).text)
        };
        let nodes = |wanted: NodeEvent| {
            let found = self.nodes.iter().filter(|(event, _)| *event == wanted);
            summary(found, |(event, id)| reader.node_effect(*event, *id).text)
        };
        let changes_groups = self.all.changes_groups();
        let offers =
            self.offers.iter().filter(|offer| is_risky(offer, changes_policy, changes_groups));
        let cohorts = &self.all.potential.cohorts;
        let events = self.nodes.iter();
        let cut = events
            .filter(|(event, _)| matches!(event, NodeEvent::Removed | NodeEvent::Disabled))
            .count();
        let open = "the policy has no rules, so every node can reach every other node";
        let unknown = "the policy is too large to compare completely, so effects can be missing";
        let all = [
            ("open_tailnet", self.opens_tailnet().then(|| open.to_owned())),
            ("incomplete", self.is_incomplete().then(|| unknown.to_owned())),
            ("last_host", hosts(|event| event == HostEvent::LastHost)),
            ("takeover", hosts(|event| matches!(event, HostEvent::Takeover(_)))),
            ("owner_lost", nodes(NodeEvent::OwnerLost)),
            ("published", nodes(NodeEvent::Published)),
            ("restored", nodes(NodeEvent::Restored)),
            (
                "many_nodes",
                (cut > ROUTINE_NODES_MAX).then(|| format!("{cut} nodes are disconnected")),
            ),
            (
                "role",
                summary(self.promoted_users().into_iter(), |name| {
                    format!("{name} gains administrative rights")
                }),
            ),
            (
                "dns",
                self.changes_resolvers().then(|| "most nodes get other DNS resolvers".to_owned()),
            ),
            ("weaker_ssh", summary(self.weakened_ssh().iter(), String::clone)),
            ("wide_gain", self.wide_change(Direction::Gained, changes_policy)),
            ("wide_loss", self.wide_change(Direction::Lost, changes_policy)),
            ("potential", summary(offers, |offer| reader.potential(offer, cohorts).text)),
        ];
        let found = all.into_iter();
        found.filter_map(|(code, text)| Some(Risk { code: code.to_owned(), text: text? })).collect()
    }

    pub(super) fn opens_tailnet(&self) -> bool {
        let is_open = self.all.inputs.each_ref().map(|input| input.engine.document().allows_all());
        is_open == [false, true] && self.reader.reads(Area::Policy)
    }

    /// Returns the names of the users whose role gains rights. No netmap shows these.
    pub(super) fn promoted_users(&self) -> Vec<String> {
        if !self.reader.reads(Area::Users) {
            return Vec::new();
        }
        let [before, after] = self.reader.states;
        let promoted = after.users().filter(|user| {
            let held = before.user(user.id).map_or(Rights::NONE, |old| Rights::of_role(old.role));
            !held.covers(Rights::of_role(user.role))
        });
        promoted.map(|user| self.reader.user_name(user.id)).collect()
    }

    pub(super) fn weakened_ssh(&self) -> Vec<String> {
        if self.reader.reads(Area::Policy) { ssh::weakened(&self.all.inputs) } else { Vec::new() }
    }

    fn changes_resolvers(&self) -> bool {
        self.parts.iter().any(|(part, nodes)| {
            matches!(part, Part::Dns(name) if RESOLVER_SETTINGS.contains(&name.as_str()))
                && 2 * nodes.len() > self.reader.states[0].node_count()
        })
    }

    /// Describes a change of access that concerns most destinations, or else takes access away from
    /// more than one person or gives them full control. Nodes that come or go do not count, nor do
    /// networks that only get or lose a router.
    fn wide_change(&self, direction: Direction, changes_policy: bool) -> Option<String> {
        let counts = |group: &Group| {
            self.steady(group).next().is_some() || (changes_policy && !group.networks.is_empty())
        };
        let all = self.rows.iter().copied();
        let mut rows: Vec<&Row> = all
            .filter(|row| row.direction == direction && counts(&row.from) && counts(&row.to))
            .collect();
        if !self.reaches_most_nodes(&rows) {
            rows.retain(|row| direction == Direction::Lost || row.services.is_wide());
            let sources = rows.iter().flat_map(|row| self.steady(&row.from));
            let owners = BTreeSet::from_iter(sources.map(|(_, cohort)| cohort.only_owner()));
            if owners.len() == 1 && !owners.contains(&None) {
                return None;
            }
        }
        let kind = match direction {
            Direction::Gained | Direction::DormantGained => "wide access is gained",
            Direction::Lost | Direction::DormantLost => "access is lost",
        };
        let cohorts = &self.all.access.cohorts;
        summary(rows.into_iter(), |row| {
            format!("{kind}: {}", self.reader.access_change(row, cohorts).text)
        })
    }

    fn reaches_most_nodes(&self, rows: &[&Row]) -> bool {
        let destinations = rows.iter().flat_map(|row| self.steady(&row.to));
        let sizes =
            BTreeSet::from_iter(destinations.map(|(number, cohort)| (number, cohort.nodes.len())));
        2 * sizes.iter().map(|(_, size)| size).sum::<usize>() > self.reader.states[0].node_count()
    }

    fn steady<'g>(&'g self, group: &'g Group) -> impl Iterator<Item = (CohortNo, &'g Cohort)> {
        let all = &self.all.access.cohorts.all;
        let cohorts =
            group.cohorts.iter().filter_map(move |number| Some((*number, all.get(*number)?)));
        cohorts.filter(|(_, cohort)| cohort.is_steady)
    }
}

/// It is routine that one person joins a group, or that a new node becomes a destination.
fn is_risky(offer: &Offer, changes_policy: bool, changes_groups: bool) -> bool {
    let is_one_person = matches!(offer.holders.as_slice(), [Holder::User(_)]);
    let is_wide = offer.reach.keys().any(Services::is_wide);
    match (&offer.opening, offer.cause) {
        (Some(Opening::Request(_)), Cause::Widened) => changes_policy,
        (Some(_), Cause::Widened) => changes_policy && is_wide && !offer.holders.is_empty(),
        (None, _) => changes_policy && is_wide && !is_one_person,
        (Some(_), Cause::Opened) => changes_policy || !is_one_person,
        (Some(_), Cause::Joined) => !is_one_person || (changes_policy && !changes_groups),
    }
}

/// Describes the first entry, and counts the others.
fn summary<T>(
    mut entries: impl Iterator<Item = T>,
    describe: impl FnOnce(T) -> String,
) -> Option<String> {
    let first = describe(entries.next()?);
    Some(match entries.count() {
        0 => first,
        more => format!("{first} (and {more} similar)"),
    })
}

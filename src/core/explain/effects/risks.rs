//! The effects that a person should confirm. A risk names the danger; the lists have the details.

mod side_effects;

use std::collections::BTreeSet;

use hydrascale_policy::inbound::Services;
use hydrascale_policy::{Holder, Opening};
use hydrascale_state::rights::{Area, Rights};
use hydrascale_types::NodeId;

use super::access::{Direction, Group, Row};
use super::cohorts::{Cohort, CohortNo};
use super::hosts::HostEvent;
use super::nodes::NodeEvent;
use super::parts::Part;
use super::potential::{Cause, Offer};
use super::view::View;
use super::{Risk, rules, ssh};

/// Maximum number of nodes that a routine change disconnects: the devices of one person.
const ROUTINE_NODES_MAX: usize = 5;
/// DNS setting in which a mistake stops all lookups. Clients prefer their own to `FallbackResolvers`.
const RESOLVER_SETTING: &str = "Resolvers";

/// Code of a risk, with its text if the change has it.
type Check = (&'static str, Option<String>);

impl View<'_> {
    pub(super) fn risks(&self) -> Vec<Risk> {
        let open = "the policy has no rules, so every node can reach every other node";
        let unknown =
            "the policy is too large to compare completely, so some effects may be missing";
        let mut all = vec![
            ("open_tailnet", self.opens_tailnet().then(|| open.to_owned())),
            ("incomplete", self.is_incomplete().then(|| unknown.to_owned())),
        ];
        all.extend(self.side_effects());
        all.extend(self.host_risks());
        all.extend(self.node_risks());
        all.extend(self.setting_risks());
        all.extend(self.access_risks());
        let found = all.into_iter();
        found.filter_map(|(code, text)| Some(Risk { code: code.to_owned(), text: text? })).collect()
    }

    fn host_risks(&self) -> Vec<Check> {
        use HostEvent::{Expiring, LastHost, LastOnlineHost, Takeover};
        let hosts = |danger: &str, is_wanted: fn(HostEvent) -> bool| {
            let found = self.hosts.iter().filter(|diff| is_wanted(diff.event));
            summary(found, |diff| format!("{} {danger}", diff.subject))
        };
        // A caller who sees only some nodes must not learn whether another router exists.
        let routes = self
            .disconnected()
            .filter(|_| !self.reader.reads(Area::Devices))
            .filter_map(|id| self.reader.node(id, 0))
            .flat_map(|node| node.active_routes());
        vec![
            (
                "last_host",
                hosts("becomes unreachable", |event| matches!(event, LastHost | LastOnlineHost)),
            ),
            ("expiring", hosts("becomes unreachable later", |event| event == Expiring)),
            ("takeover", hosts("moves to another router", |event| matches!(event, Takeover(_)))),
            (
                "router",
                summary(routes, |route| format!("{route} loses a router, which may be its last")),
            ),
        ]
    }

    fn node_risks(&self) -> Vec<Check> {
        let nodes = |wanted: NodeEvent, danger: &str| {
            let found = self.nodes.iter().filter(|(event, _)| *event == wanted);
            summary(found, |(_, id)| format!("{} {danger}", self.reader.node_name(*id)))
        };
        let cut = self.disconnected().count();
        let restores = self.nodes.iter().any(|(event, _)| *event == NodeEvent::Restored);
        vec![
            ("owner_lost", nodes(NodeEvent::OwnerLost, "is no longer owned by its user")),
            ("published", nodes(NodeEvent::Published, "becomes public")),
            (
                "restored",
                restores.then(|| {
                    "deleted devices are restored; check that none is lost or stolen".to_owned()
                }),
            ),
            (
                "many_nodes",
                (cut > ROUTINE_NODES_MAX).then(|| format!("{cut} nodes are disconnected")),
            ),
        ]
    }

    fn setting_risks(&self) -> Vec<Check> {
        let promoted = self.promoted_users().into_iter();
        let no_relay = "no relay is left, so nodes without a direct path cannot connect";
        let mut all = vec![
            ("role", summary(promoted, |name| format!("{name} gains administrative rights"))),
            ("dns", self.dns_risk().map(str::to_owned)),
            ("last_relay", self.removes_last_relay().then(|| no_relay.to_owned())),
            ("lockout", rules::lockout(self.reader)),
            ("weaker_ssh", summary(self.weakened_ssh().iter(), String::clone)),
        ];
        let settings = rules::weakened_settings(self.reader).into_iter();
        all.extend(settings.map(|text| ("weaker_setting", Some(text))));
        all
    }

    /// Returns one risk for gains, the most immediate, and one for losses.
    fn access_risks(&self) -> Vec<Check> {
        let (changes_policy, changes_groups) =
            (self.all.changes_policy(), self.all.changes_groups());
        let is_wide = |direction| self.is_wide_change(direction, changes_policy, changes_groups);
        let wide_gain = is_wide(Direction::Gained).then(|| {
            if self.reaches_most_nodes(&self.steady_rows(Direction::Gained, changes_policy)) {
                "the new access covers most nodes"
            } else {
                "the new access gives full control of a destination"
            }
        });
        let potential = self
            .offers
            .iter()
            .any(|offer| is_risky(offer, changes_policy, changes_groups))
            .then_some("more access could be gained without a further policy change");
        let gains = [
            ("wide_gain", wide_gain),
            ("potential", potential),
            ("wider_rule", self.widenings().iter().find_map(rules::risk)),
        ];
        let loss = (is_wide(Direction::Lost) || self.breaks_reference())
            .then_some("connections that rely on the lost access will fail");
        let gain = gains.into_iter().find(|(_, text)| text.is_some());
        let both = gain.into_iter().chain([("wide_loss", loss)]);
        both.map(|(code, text)| (code, text.map(str::to_owned))).collect()
    }

    /// Returns true if access is lost while a user gets another name or a node another address.
    fn breaks_reference(&self) -> bool {
        let [before, after] = self.reader.states;
        let renames_user =
            || after.users().any(|new| before.user(new.id).is_some_and(|old| old.name != new.name));
        let moves_node =
            || after.nodes().any(|new| before.node(new.id).is_some_and(|old| old.ipv4 != new.ipv4));
        self.rows.iter().any(|row| row.direction == Direction::Lost)
            && (renames_user() || moves_node())
    }

    fn disconnected(&self) -> impl Iterator<Item = NodeId> {
        let events = self.nodes.iter();
        events
            .filter(|(event, _)| matches!(event, NodeEvent::Removed | NodeEvent::Disabled))
            .map(|(_, id)| *id)
    }

    fn removes_last_relay(&self) -> bool {
        let has_relay = self.all.inputs.each_ref().map(|input| {
            let regions = input.derp_map().regions.unwrap_or_default();
            regions.values().flat_map(|region| &region.nodes).any(|relay| !relay.stun_only)
        });
        has_relay == [true, false] && self.reader.reads(Area::Policy)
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

    fn dns_risk(&self) -> Option<&'static str> {
        if !self.reader.reads(Area::Dns) {
            return None;
        }
        if self.all.has_magic_dns == [true, false] {
            return Some("MagicDNS is turned off, so the names of all nodes stop resolving");
        }
        let changes_resolvers = self.all.parts.0.iter().any(|(part, nodes)| {
            matches!(part, Part::Dns(name) if name == RESOLVER_SETTING)
                && 2 * nodes.len() > self.reader.states[0].node_count()
        });
        changes_resolvers.then_some("most nodes switch to different DNS resolvers")
    }

    /// Returns true if a change of access concerns most destinations, removes a rule in use, or else
    /// takes access away from more than one person or gives them full control.
    fn is_wide_change(
        &self,
        direction: Direction,
        changes_policy: bool,
        changes_groups: bool,
    ) -> bool {
        let removes_rule = direction == Direction::Lost && changes_policy && !changes_groups;
        let mut rows = self.steady_rows(direction, changes_policy);
        if !removes_rule && !self.reaches_most_nodes(&rows) {
            rows.retain(|row| direction == Direction::Lost || row.services.is_wide());
            let sources = rows.iter().flat_map(|row| self.steady(&row.from));
            let owners = BTreeSet::from_iter(sources.map(|(_, cohort)| cohort.only_owner()));
            if owners.len() == 1 && !owners.contains(&None) {
                return false;
            }
        }
        !rows.is_empty()
    }

    /// Returns the changes of access in one direction. Nodes that come or go do not count, nor do
    /// networks that only get or lose a router.
    fn steady_rows(&self, direction: Direction, changes_policy: bool) -> Vec<&Row> {
        let counts = |group: &Group| {
            self.steady(group).next().is_some() || (changes_policy && !group.networks.is_empty())
        };
        let all = self.rows.iter().copied();
        all.filter(|row| row.direction == direction && counts(&row.from) && counts(&row.to))
            .collect()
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
        (Some(_), Cause::Opened) | (Some(Opening::Approval(_)), Cause::Joined) => {
            changes_policy || !is_one_person
        }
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

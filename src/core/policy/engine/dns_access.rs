//! Queries for the DNS settings of a node: its groups and tags, and the app connectors that it may ask.
//! Nodes that may connect to the TCP port 53 of a connector have access to its resolver.

use std::collections::BTreeSet;

use hydrascale_state::{AttributeKind, Node};
use hydrascale_types::tailcfg::{FilterRule, NetPortRange, PortRange};
use hydrascale_types::{NodeId, UserId};

use super::Engine;
use crate::applications::{APP_CONNECTORS, Application};
use crate::plan::{Rule, Source, SourceFormat, Target};
use crate::selector::Selector;
use crate::selector::owner::Owner;
use crate::selector::resolved_terms::named_users;
use crate::sets::address_scope::filter_entries;
use crate::sets::node_set::NodeSet;

const DNS_PORT: u16 = 53;
const TCP: u8 = 6;

impl Engine {
    /// Returns true if `group:NAME` or `tag:NAME` matches a node, as it would in a rule.
    pub fn is_member(&self, node: &Node, name: &str) -> bool {
        let users = &self.table.users;
        let owner = Owner::of(node.user_id.and_then(|id| users.user(id)), &node.tags);
        let selector = match owner {
            Owner::User(_) => Selector::Group(name.to_owned()),
            Owner::Tags(_) => Selector::Tag(name.to_owned()),
        };
        owner.matches_now(&selector, &self.document.names, users)
    }

    /// Returns the users who are in a group in only one of two engines, if their policies define the
    /// group differently.
    pub fn changed_members(&self, other: &Self, name: &str) -> BTreeSet<UserId> {
        let [listed, other_listed] = [self, other].map(|engine| {
            let members = engine.document.names.groups.get(name);
            members.map(|all| Vec::from_iter(all.iter().map(|member| &member.text)))
        });
        if listed == other_listed && self.table.users.exact_emails == other.table.users.exact_emails
        {
            return BTreeSet::new();
        }
        let group = Selector::Group(name.to_owned());
        let [users, other_users] = [self, other].map(|engine| {
            BTreeSet::from_iter(named_users(&group, &engine.document.names, &engine.table.users))
        });
        &users ^ &other_users
    }

    /// Returns true if an application among the attributes of a node names it as a connector.
    pub fn serves_application(&self, node: &Node) -> bool {
        let Some(index) = self.table.index(node.id) else {
            return false;
        };
        let mut own = node.attributes.of_kind(AttributeKind::Capability);
        if let Some((_, values)) = own.find(|(name, _)| *name == APP_CONNECTORS) {
            let mut applications = Application::all(values.as_array().into_iter().flatten());
            return applications.any(|app| app.is_served_by(&node.tags));
        }
        let mut grants = self.plan.attribute_grants.iter();
        grants
            .any(|grant| grant.names_connector(&node.tags) && grant.applies_to(&self.terms, index))
    }

    /// Returns those of the connectors to which `viewer` may send DNS queries.
    pub fn queryable(
        &self,
        viewer: NodeId,
        connectors: impl Iterator<Item = NodeId>,
    ) -> Vec<NodeId> {
        let Some(viewer) = self.table.index(viewer) else {
            return Vec::new();
        };
        let rules =
            self.dns_rules().filter(|(source, _)| self.terms.any_match(&source.terms, viewer));
        let mut terms = NodeSet::default();
        for target in rules.flat_map(|(_, targets)| targets) {
            match target {
                Target::Any => return connectors.collect(),
                Target::Term(term) => terms.insert(*term),
            }
        }
        let reached = self.terms.matched_nodes(&Vec::from_iter(terms.iter()));
        connectors
            .filter(|id| self.table.index(*id).is_some_and(|index| reached.contains(index)))
            .collect()
    }

    /// Returns the filter rule that admits these queries. They arrive at the peer API, where the
    /// client checks its filter for TCP to `0.0.0.0:53`.
    pub fn query_rule(&self, connector: NodeId) -> Option<FilterRule> {
        // One list for all rules, so that each node is formatted once.
        let lists = BTreeSet::from_iter(self.dns_sources(connector));
        let terms = BTreeSet::from_iter(lists.iter().flat_map(|list| list.terms.iter().copied()));
        let union = self.terms.union(&Vec::from_iter(terms));
        let sources = match self.table.guests.is_empty()
            && lists.iter().any(|list| list.format == SourceFormat::Any)
        {
            true => vec!["*".to_owned()],
            false => filter_entries(&union.addresses, &union.node_addresses(&self.table)),
        };
        let port = NetPortRange {
            ip: "0.0.0.0".to_owned(),
            ports: PortRange { first: DNS_PORT, last: DNS_PORT },
        };
        (!sources.is_empty()).then(|| FilterRule {
            ip_proto: vec![TCP.into()],
            ..FilterRule::ports(sources, vec![port])
        })
    }

    fn dns_sources(&self, connector: NodeId) -> impl Iterator<Item = &Source> {
        let index = self.table.index(connector);
        self.dns_rules().filter_map(move |(source, targets)| {
            let index = index?;
            let is_connector = |target: &Target| match target {
                Target::Any => true,
                Target::Term(term) => self.terms.any_match(&[*term], index),
            };
            targets.iter().any(is_connector).then_some(source)
        })
    }

    /// Returns the sources and the destinations of the rules that open TCP port 53.
    fn dns_rules(&self) -> impl Iterator<Item = (&Source, &[Target])> {
        self.plan.rules.iter().filter_map(move |rule| {
            let Rule::Ports { source, connections, targets } = rule else {
                return None;
            };
            let is_dns = |ports: &PortRange| (ports.first..=ports.last).contains(&DNS_PORT);
            let admits = connections.protocol.is_none_or(|protocol| protocol == TCP)
                && connections.ports.iter().any(is_dns);
            admits.then_some((self.plan.sources.get(*source)?, &targets[..]))
        })
    }
}

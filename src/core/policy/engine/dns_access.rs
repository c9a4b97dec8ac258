//! Queries for the DNS settings of a node: its groups and tags, and the app connectors that it may ask.
//! Nodes that may connect to the TCP port 53 of a connector have access to its resolver.

use std::collections::BTreeSet;

use hydrascale_state::Node;
use hydrascale_types::tailcfg::{FilterRule, NetPortRange, PortRange};
use hydrascale_types::{NodeId, UserId};

use super::Engine;
use crate::plan::{Rule, Source, SourceFormat, Target};
use crate::selector::Selector;
use crate::selector::owner::Owner;
use crate::selector::resolved_terms::named_users;
use crate::sets::address_scope::filter_entries;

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
        if listed == other_listed {
            return BTreeSet::new();
        }
        let group = Selector::Group(name.to_owned());
        let [users, other_users] = [self, other].map(|engine| {
            BTreeSet::from_iter(named_users(&group, &engine.document.names, &engine.table.users))
        });
        &users ^ &other_users
    }

    /// Returns true if `viewer` may send DNS queries to `connector`.
    pub fn may_query(&self, viewer: NodeId, connector: NodeId) -> bool {
        self.table.index(viewer).is_some_and(|viewer| {
            let mut sources = self.dns_sources(connector);
            sources.any(|source| self.terms.any_match(&source.terms, viewer))
        })
    }

    /// Returns the filter rule that admits these queries. They arrive at the peer API, where the
    /// client checks its filter for TCP to `0.0.0.0:53`.
    pub fn query_rule(&self, connector: NodeId) -> Option<FilterRule> {
        // One list for all rules, so that each node is formatted once.
        let lists = BTreeSet::from_iter(self.dns_sources(connector));
        let terms = BTreeSet::from_iter(lists.iter().flat_map(|list| list.terms.iter().copied()));
        let union = self.terms.union(&Vec::from_iter(terms));
        let sources = match lists.iter().any(|list| list.format == SourceFormat::Any) {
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
        self.plan.rules.iter().filter_map(move |rule| {
            let (Rule::Ports { source, connections, targets }, Some(index)) = (rule, index) else {
                return None;
            };
            let is_dns = |ports: &PortRange| (ports.first..=ports.last).contains(&DNS_PORT);
            let is_connector = |target: &Target| match target {
                Target::Any => true,
                Target::Term(term) => self.terms.any_match(&[*term], index),
            };
            let admits = connections.protocol.is_none_or(|protocol| protocol == TCP)
                && connections.ports.iter().any(is_dns)
                && targets.iter().any(is_connector);
            self.plan.sources.get(*source).filter(|_| admits)
        })
    }
}

//! Endpoints of a connection: resolution of names in a question to nodes and addresses.

use std::net::IpAddr;
use std::sync::Arc;

use hydrascale_state::{Node, State, User};
use hydrascale_types::NodeId;
use ipnet::IpNet;

use super::question::ExplainErrorReason;
use super::reference::{Reference, matching_users, only_node};
use crate::document::Document;
use crate::node_table::NodeTable;
use crate::selector::owner::Owner;
use crate::selector::resolver::Resolver;
use crate::selector::{Autogroup, Selector};
use crate::sets::address_scope::AddressScope;

/// Source or destination of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The node; absent for an address that belongs to no node.
    pub node: Option<NodeId>,
    /// Addresses in question: all of a node, or the one that was named.
    pub addresses: Vec<IpAddr>,
    /// Name of the service that has these addresses.
    pub service: Option<String>,
}

impl Endpoint {
    pub(super) fn of_node(table: &NodeTable, index: usize) -> Self {
        let node = table.node(index);
        Self {
            node: node.map(|node| node.id),
            addresses: node.map_or_else(Vec::new, |node| node.addresses.clone()),
            service: None,
        }
    }

    pub(super) fn index(&self, table: &NodeTable) -> Option<usize> {
        table.index(self.node?)
    }
}

/// Resolver of names in a question.
pub(super) struct EndpointResolver<'a> {
    pub(super) state: &'a State,
    pub(super) document: &'a Document,
    pub(super) table: &'a NodeTable,
    pub(super) resolver: Resolver<'a>,
}

impl EndpointResolver<'_> {
    /// Returns the endpoints that a text names, nodes in id order; at least one.
    pub(super) fn resolve(&mut self, text: &str) -> Result<Vec<Endpoint>, ExplainErrorReason> {
        let name = || text.to_owned();
        if self.document.names.provider_group(text).is_some() {
            return self.nodes(text, &Selector::Group(name()));
        }
        if Reference::of(text).name != Some(text) {
            let node = self.node(text, only_node(text, self.state)?)?;
            return Ok(vec![node.ok_or_else(|| ExplainErrorReason::Unknown(name()))?]);
        }
        match Selector::parse(text) {
            Ok(Selector::Host(_)) if !text.starts_with("host:") => self.bare_name(text),
            Ok(Selector::Host(host)) => match self.document.names.hosts.get(&host) {
                Some(prefix) => Ok(vec![self.address(text, *prefix)?]),
                None => Err(ExplainErrorReason::NotInPolicy(name())),
            },
            Ok(Selector::Prefix(prefix)) => Ok(vec![self.address(text, prefix)?]),
            Ok(Selector::User(token)) => self.user(&token),
            Ok(Selector::Service(name)) => Ok(vec![self.service(&name)?]),
            Ok(Selector::Tag(tag)) if self.is_unknown_tag(&tag) => {
                Err(ExplainErrorReason::NotInPolicy(tag))
            }
            Ok(Selector::Group(group)) if !self.document.names.groups.contains_key(&group) => {
                Err(ExplainErrorReason::NotInPolicy(group))
            }
            Ok(Selector::IpSet(_) | Selector::Auto(Autogroup::Internet | Autogroup::DangerAll)) => {
                Err(ExplainErrorReason::Wide(name()))
            }
            Ok(Selector::Auto(Autogroup::SelfNodes | Autogroup::Nonroot | Autogroup::Shared)) => {
                Err(ExplainErrorReason::OnlyInRules(name()))
            }
            Ok(
                selector @ (Selector::Any
                | Selector::Domain(_)
                | Selector::Group(_)
                | Selector::Tag(_)
                | Selector::Auto(
                    Autogroup::Member | Autogroup::Tagged | Autogroup::Role(_),
                )),
            ) => self.nodes(text, &selector),
            Err(_) => Err(ExplainErrorReason::Format(name())),
        }
    }

    fn is_unknown_tag(&self, tag: &str) -> bool {
        !self.document.names.tag_owners.contains_key(tag) && !self.is_node_tag(tag)
    }

    /// Returns true if a node has the tag.
    fn is_node_tag(&self, tag: &str) -> bool {
        let mut nodes = self.table.iter();
        nodes.any(|(_, node)| node.tags.iter().any(|own| own == tag))
    }

    fn nodes(
        &mut self,
        text: &str,
        selector: &Selector,
    ) -> Result<Vec<Endpoint>, ExplainErrorReason> {
        let scope: Arc<AddressScope> = self.resolver.resolve(selector);
        let nodes = scope.matched_nodes(self.table);
        let endpoints: Vec<Endpoint> =
            nodes.iter().map(|index| Endpoint::of_node(self.table, index)).collect();
        if !endpoints.is_empty() {
            return Ok(endpoints);
        }
        let is_named = |node: &&Arc<Node>| {
            let user = node.user_id.and_then(|id| self.state.user(id));
            let owner = user.map_or(Owner::Tags(&node.tags), |user| Owner::User(user));
            self.table.index(node.id).is_none()
                && owner.matches_now(selector, &self.document.names, &self.table.users)
        };
        self.check_subject(text, self.state.nodes().find(is_named))?;
        let reason = match selector {
            Selector::Tag(_) => "no node has the tag; see `nodes list`",
            Selector::User(_) => {
                "the user has no untagged node, and tagged nodes belong to no user; see `nodes \
                 list`"
            }
            Selector::Group(_) => "no member of the group has an untagged node",
            Selector::Any
            | Selector::Domain(_)
            | Selector::Auto(_)
            | Selector::Service(_)
            | Selector::IpSet(_)
            | Selector::Host(_)
            | Selector::Prefix(_) => "the tailnet has no such node; see `nodes list`",
        };
        let name = text.to_owned();
        Err(ExplainErrorReason::NoNode { name, reason })
    }

    /// Returns the users that a rule would match with this name, or else those with another spelling.
    fn users(&self, token: &str) -> Vec<&User> {
        let named = self.table.users.named(token);
        if !named.is_empty() {
            return named;
        }
        let typed = matching_users(&format!("name:{token}"), self.state.users());
        typed.into_iter().map(Arc::as_ref).collect()
    }

    fn user(&mut self, token: &str) -> Result<Vec<Endpoint>, ExplainErrorReason> {
        match self.users(token).as_slice() {
            [] => Err(ExplainErrorReason::NoUser(token.to_owned())),
            [user] => {
                let spellings = [token, &user.name, &user.email, &user.provider_id];
                let is_own = |name: &&str| self.table.users.only_named(name) == Some(user.id);
                let name = spellings.into_iter().find(is_own).unwrap_or(token).to_owned();
                self.nodes(token, &Selector::User(name))
            }
            many => {
                let ids: Vec<String> = many.iter().map(|user| user.id.to_string()).collect();
                Err(ExplainErrorReason::ManyUsers { name: token.to_owned(), ids: ids.join(", ") })
            }
        }
    }

    /// Returns an endpoint with one address, and its node if a node has the address.
    fn address(&self, text: &str, prefix: IpNet) -> Result<Endpoint, ExplainErrorReason> {
        if prefix.prefix_len() < prefix.max_prefix_len() {
            return Err(ExplainErrorReason::Wide(text.to_owned()));
        }
        self.check_subject(text, self.state.node_by_ip(prefix.addr()))?;
        let service = self.state.services().with_address(prefix.addr());
        Ok(Endpoint {
            node: self.state.node_by_ip(prefix.addr()).map(|node| node.id),
            addresses: vec![prefix.addr()],
            service: service.map(|service| service.name.clone()),
        })
    }

    fn service(&self, name: &str) -> Result<Endpoint, ExplainErrorReason> {
        let service = self
            .state
            .services()
            .get(name)
            .ok_or_else(|| ExplainErrorReason::NoService(name.to_owned()))?;
        Ok(Endpoint {
            node: None,
            addresses: service.addresses.clone(),
            service: Some(service.name.clone()),
        })
    }

    /// Resolves a name without a prefix or `@`: a node's id or name, a name of `hosts`, or a user.
    /// The host name that a node reports is no such name, because its user can choose any.
    fn bare_name(&mut self, name: &str) -> Result<Vec<Endpoint>, ExplainErrorReason> {
        let node = self.node(name, only_node(&name.to_lowercase(), self.state)?)?;
        let is_own = |host: &IpNet| node.iter().any(|known| known.addresses.contains(&host.addr()));
        let host = self.document.names.hosts.get(name).copied().filter(|host| !is_own(host));
        // A user with another spelling does not make an exact name ambiguous.
        let is_exact = host.is_some()
            || self.state.node_by_given_name(name).is_some()
            || self.state.services().with_label(name).is_some();
        let is_user = match is_exact {
            true => !self.table.users.named(name).is_empty(),
            false => !self.users(name).is_empty(),
        };
        let remedies = [
            node.as_ref().and_then(|node| node.node).map(|id| format!("id:{id} (the node)")),
            host.map(|_| format!("host:{name}")),
            is_user.then(|| format!("{name}@ (the user)")),
        ];
        match (node, host, is_user) {
            (None, None, false) => match self.state.services().with_label(name) {
                Some(service) => Ok(vec![self.service(&service.name)?]),
                None => Err(ExplainErrorReason::Unknown(name.to_owned())),
            },
            (Some(node), None, false) => Ok(vec![node]),
            (None, Some(prefix), false) => Ok(vec![self.address(name, prefix)?]),
            (None, None, true) => self.user(name),
            _ => Err(ExplainErrorReason::Ambiguous {
                name: name.to_owned(),
                remedies: Vec::from_iter(remedies.into_iter().flatten()).join(", "),
            }),
        }
    }

    /// Returns the endpoint of the node that `name` stands for.
    fn node(
        &self,
        name: &str,
        node: Option<&Arc<Node>>,
    ) -> Result<Option<Endpoint>, ExplainErrorReason> {
        self.check_subject(name, node)?;
        let index = node.and_then(|node| self.table.index(node.id));
        Ok(index.map(|index| Endpoint::of_node(self.table, index)))
    }

    /// Fails if no rule applies to the node that `name` stands for.
    fn check_subject(
        &self,
        name: &str,
        node: Option<&Arc<Node>>,
    ) -> Result<(), ExplainErrorReason> {
        match node.is_some_and(|node| self.table.ingress_tags.matches(node)) {
            true => Err(ExplainErrorReason::Ingress(name.to_owned())),
            false => Ok(()),
        }
    }
}

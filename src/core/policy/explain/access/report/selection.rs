//! Resolution of the names in the query of a report.

use std::collections::BTreeSet;
use std::sync::Arc;

use hydrascale_state::State;
use hydrascale_types::UserId;

use super::super::permits::{Permit, named_term};
use super::super::region::Hosts;
use super::holders::Holder;
use super::{Observations, ReportError, ReportQuery};
use crate::engine::Engine;
use crate::explain::reference::{only_node, only_user};
use crate::explain::{Connection, ExplainErrorReason, Question};
use crate::node_table::policy_users::local_name;
use crate::plan::term::TermNo;
use crate::selector::resolver::Resolver;
use crate::selector::{Autogroup, Selector, parse_prefix};
use crate::sets::node_set::NodeSet;

/// The part of all access that a report lists.
#[derive(Default)]
pub(super) struct Selection {
    /// Name and hosts of the destination.
    pub(super) destination: Option<(String, Hosts)>,
    pub(super) connection: Connection,
    pub(super) user: Option<UserId>,
    pub(super) group: Option<String>,
    /// True if only the group itself is listed.
    pub(super) omits_members: bool,
    /// The only users and tagged nodes to list.
    pub(super) only: Option<BTreeSet<Holder>>,
    /// True to leave out requestable access, the names of hosts, and notes about devices.
    pub(super) is_brief: bool,
    /// True to list people as if they had no device yet, even those who must sign in again, and no
    /// tagged nodes.
    pub(super) ignores_devices: bool,
    /// If present, the rows tell their use.
    pub(super) seen: Option<Arc<Observations>>,
}

impl Selection {
    pub(super) fn of(
        engine: &Engine,
        state: &State,
        query: &ReportQuery,
    ) -> Result<Self, ReportError> {
        let target = match query.destination.as_deref() {
            None if query.user.is_none() && query.group.is_none() => {
                return Err(ReportError::EmptyQuery);
            }
            None => "*".to_owned(),
            // The end of an IPv6 prefix is not a port.
            Some(prefix) if parse_prefix(prefix).is_some() => format!("[{prefix}]"),
            Some(text) => text.to_owned(),
        };
        let Question { dst, connection, .. } =
            Question::parse("*", &target, query.proto.as_deref()).map_err(|error| error.reason)?;
        let hosts =
            query.destination.as_ref().map(|_| find_hosts(engine, state, &dst)).transpose()?;
        Ok(Self {
            destination: hosts.map(|hosts| (dst, hosts)),
            connection,
            user: query.user.as_deref().map(|name| find_user(state, name)).transpose()?,
            group: query.group.as_deref().map(|name| find_group(engine, name)).transpose()?,
            ..Self::default()
        })
    }

    /// Returns the selected sources of a permit, each once.
    pub(super) fn sources(&self, engine: &Engine, permit: &Permit<'_>) -> Vec<TermNo> {
        let is_selected = |term: &TermNo| match (&self.group, named_term(engine, *term)) {
            (Some(wanted), Some((Selector::Group(name), _))) => name == wanted,
            (wanted, _) => wanted.is_none(),
        };
        let mut terms = Vec::from_iter(permit.sources.iter().copied().filter(is_selected));
        terms.sort_unstable();
        terms.dedup();
        terms
    }

    /// Removes what does not concern the selected port and protocol. Returns false if nothing is left.
    pub(super) fn narrow_to_port(&self, permit: &mut Permit<'_>) -> bool {
        if self.connection == Connection::default() {
            return true;
        }
        permit.caps.clear();
        permit.ports.retain(|open| self.connection.is_within(open.protocol, &open.ports));
        !permit.ports.is_empty() || (permit.login.is_some() && self.connection.is_ssh())
    }
}

/// Finds a user as the command line does, or else by the identity at a provider, as a rule can.
pub(super) fn find_user(state: &State, text: &str) -> Result<UserId, ExplainErrorReason> {
    let by_identity = || state.user_by_provider_id(local_name(text));
    let user = only_user(text, state.users())?.or_else(by_identity);
    user.map(|user| user.id).ok_or_else(|| ExplainErrorReason::NoUser(text.to_owned()))
}

fn find_group(engine: &Engine, name: &str) -> Result<String, ExplainErrorReason> {
    let group = format!("group:{}", name.strip_prefix("group:").unwrap_or(name));
    let names = &engine.document().names;
    if names.groups.contains_key(&group) || names.provider_group(&group).is_some() {
        return Ok(group);
    }
    Err(ExplainErrorReason::NotInPolicy(group))
}

fn find_hosts(engine: &Engine, state: &State, text: &str) -> Result<Hosts, ExplainErrorReason> {
    let suffix = format!(".{}", state.base_domain());
    let label = text.trim_end_matches('.').strip_suffix(&suffix).unwrap_or(text);
    if let Some(node) = only_node(label, state)? {
        // The owner of a node chooses its name, and must not hide another destination with it.
        let host = engine.document().names.hosts.get(text);
        let is_own = |address| state.node_by_ip(address).is_some_and(|owner| owner.id == node.id);
        let other = match host {
            Some(prefix) if !is_own(prefix.addr()) => format!("host:{text}"),
            _ if text == "internet" => "autogroup:internet".to_owned(),
            _ => {
                return Ok(Hosts {
                    nodes: NodeSet::of(engine.table.index(node.id)),
                    ..Hosts::default()
                });
            }
        };
        let remedies = format!("id:{} (the node), {other}", node.id);
        return Err(ExplainErrorReason::Ambiguous { name: text.to_owned(), remedies });
    }
    let selector =
        match (engine.document().names.parse_selector(text), state.services().with_label(label)) {
            (Ok(Selector::Any), _) => Selector::Auto(Autogroup::DangerAll),
            (Ok(Selector::User(_)), _) if text == "internet" => Selector::Auto(Autogroup::Internet),
            (Ok(Selector::User(_)), Some(service)) => Selector::Service(service.name.clone()),
            (Ok(selector), _) => selector,
            (Err(_), _) => return Err(ExplainErrorReason::Format(text.to_owned())),
        };
    check_exists(engine, state, &selector, text)?;
    let scope = Resolver::new(engine).destination(&selector);
    Ok(Hosts { nodes: scope.matched_nodes(&engine.table), addresses: scope.addresses.clone() })
}

/// Refuses an unknown name, so that a typing error does not look like a destination without access.
fn check_exists(
    engine: &Engine,
    state: &State,
    selector: &Selector,
    text: &str,
) -> Result<(), ExplainErrorReason> {
    use ExplainErrorReason::{NoService, NotInPolicy, OnlyInRules, Unknown};
    let names = &engine.document().names;
    let require = |exists: bool, error: fn(String) -> ExplainErrorReason| {
        if exists { Ok(()) } else { Err(error(text.to_owned())) }
    };
    match selector {
        Selector::User(name) => require(engine.table.users.only_named(name).is_some(), Unknown),
        Selector::Group(name) => find_group(engine, name).map(drop),
        Selector::Tag(tag) => {
            let is_used = !engine.table.tagged(tag).is_empty();
            require(is_used || names.tag_owners.contains_key(tag), NotInPolicy)
        }
        Selector::Host(name) => require(names.hosts.contains_key(name), NotInPolicy),
        Selector::IpSet(name) => require(names.ipsets.contains_key(name), NotInPolicy),
        Selector::Service(name) => require(state.services().get(name).is_some(), NoService),
        Selector::Auto(Autogroup::SelfNodes | Autogroup::Nonroot) => {
            Err(OnlyInRules(text.to_owned()))
        }
        Selector::Any | Selector::Auto(_) | Selector::Domain(_) | Selector::Prefix(_) => Ok(()),
    }
}

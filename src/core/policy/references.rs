//! Names and addresses to which a policy refers, for the registry of the state.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_proto::state::v1::{PolicyReferences, ServiceReference};
use hydrascale_state::{SERVICE_PREFIX, State};
use hydrascale_types::UserId;
use ipnet::IpNet;

use super::document::Document;
use super::selector::Selector;
use crate::engine::Engine;
use crate::node_table::policy_users::{PolicyUsers, local_name};

/// Returns the references of a policy. One that this version cannot parse allows nothing, so it has
/// none, and removes no tag.
pub fn references(text: &str, state: &State) -> PolicyReferences {
    let Ok(document) = Document::parse(text, &PolicyUsers::default()) else {
        return PolicyReferences { defines_all_tags: true, ..PolicyReferences::default() };
    };
    references_of(&document, state)
}

/// Returns the references of a parsed policy.
pub(crate) fn references_of(document: &Document, state: &State) -> PolicyReferences {
    let regions = document.derp_map.iter().flat_map(|map| map.regions.values());
    let relays = regions.flatten().flat_map(|region| &region.nodes);
    let mut prefixes = prefixes(document);
    prefixes.retain(|prefix| state.overlaps_tailnet(*prefix));
    PolicyReferences {
        users: users(document).into_iter().collect(),
        prefixes: prefixes.iter().map(ToString::to_string).collect(),
        services: services(document),
        hosts: relays.map(|relay| relay.host_name.clone()).collect(),
        tags: document.names.tag_owners.keys().cloned().collect(),
        defines_all_tags: document.is_legacy,
        regrouped: regrouped(document, state).into_iter().collect(),
    }
}

/// Returns the groups whose members differ from the policy in force, and those members.
fn regrouped(document: &Document, state: &State) -> BTreeSet<String> {
    let in_force = state.policy().filter(|policy| policy.text.contains("group:"));
    let previous =
        in_force.and_then(|policy| Document::parse(&policy.text, &PolicyUsers::default()).ok());
    let old = previous.as_ref().map(members_by_group).unwrap_or_default();
    let new = members_by_group(document);
    let users = PolicyUsers::of(state);
    let mut objects = BTreeSet::new();
    for (one, other) in [(&old, &new), (&new, &old)] {
        for (group, members) in one {
            let others = other.get(group);
            if others != Some(members) {
                objects.insert((*group).to_owned());
            }
            let moved =
                members.iter().filter(|name| others.is_none_or(|kept| !kept.contains(*name)));
            let ids = moved.filter_map(|name| users.only_named(name));
            objects.extend(ids.map(|id| format!("user {id}")));
        }
    }
    objects
}

fn members_by_group(document: &Document) -> BTreeMap<&str, BTreeSet<&str>> {
    let mut groups = BTreeMap::new();
    for (name, members) in &document.names.groups {
        groups.insert(name.as_str(), members.iter().map(|member| member.text.as_str()).collect());
    }
    groups
}

/// Returns the email addresses of the users who gain access when the policy in force is set again,
/// because it has their address in another case.
pub fn pending_email_matches(state: &State) -> BTreeSet<String> {
    let exact = state.policy().filter(|policy| !policy.ignores_email_case);
    let parsed = exact.map(|policy| Document::parse(&policy.text, &PolicyUsers::default()));
    let Some(Ok(document)) = parsed else { return BTreeSet::new() };
    let users = PolicyUsers::of(state);
    let tokens = user_tokens(&document);
    tokens.filter_map(|token| Some(users.pending_match(token)?.email.clone())).collect()
}

impl Engine {
    /// Returns the users whom a name in the policy matches now, but not in the engine `after`.
    pub fn displaced_users(&self, after: &Self) -> BTreeSet<UserId> {
        let displaced = |token: &String| {
            let [old, new] = [self, after].map(|engine| engine.table().users.only_named(token));
            old.filter(|_| old != new)
        };
        user_tokens(self.document()).filter_map(displaced).collect()
    }
}

fn users(document: &Document) -> BTreeSet<String> {
    user_tokens(document).map(|token| local_name(token).to_ascii_lowercase()).collect()
}

fn user_tokens(document: &Document) -> impl Iterator<Item = &String> {
    let members = document.names.groups.values().flatten().map(|member| &member.text);
    let named = document.selectors().filter_map(|selector| {
        let Selector::User(token) = selector else {
            return None;
        };
        Some(token)
    });
    members.chain(named)
}

fn prefixes(document: &Document) -> BTreeSet<IpNet> {
    let names = &document.names;
    let written = document.selectors().filter_map(|selector| {
        let Selector::Prefix(prefix) = selector else {
            return None;
        };
        Some(*prefix)
    });
    let pools = document.node_attrs.iter().flat_map(|entry| &entry.ip_pool);
    written
        .chain(names.hosts.values().chain(pools).copied())
        .chain(names.ipsets.values().flat_map(|set| set.prefixes()))
        .collect()
}

/// Returns the services that rules or `autoApprovers` name.
fn services(document: &Document) -> Vec<ServiceReference> {
    let approvers = &document.auto_approvers.services;
    let named = document.selectors().filter_map(|selector| {
        let Selector::Service(name) = selector else {
            return None;
        };
        Some(name)
    });
    let mut services = BTreeMap::from_iter(named.map(|name| (name, Vec::new())));
    for (name, hosts) in approvers.iter().filter(|approver| approver.0.starts_with(SERVICE_PREFIX))
    {
        let tags = hosts.iter().filter_map(|host| {
            let Selector::Tag(tag) = &host.selector else {
                return None;
            };
            Some(tag.clone())
        });
        services.entry(name).or_default().extend(tags);
    }
    let reference =
        |(name, host_tags): (&String, _)| ServiceReference { name: name.clone(), host_tags };
    services.into_iter().map(reference).collect()
}

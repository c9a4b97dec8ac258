//! Objects that a command has changed, by which its audit record is found.
//!
//! The names are stored, so they never change within a feature level. The comparisons skip the rows
//! that both states share, so the cost and the size of the result follow the rows that were written.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;

use hydrascale_proto::state::v1::{AccessRequest, OverridesRow};
use hydrascale_types::{NodeId, UserId};

use crate::tables::difference::changed_keys;
use crate::users::scim::policy_names;
use crate::{Node, State};

/// Maximum size of the names of groups, tags and DNS records in one record. A single row can hold
/// many, and a few large records must not push all others out of the log.
const NAMES_BYTES_MAX: usize = 32 << 10;

/// Returns the sorted names of the objects that differ, and of the owners of such nodes and keys.
pub(super) fn changed_objects(before: &State, after: &State) -> Vec<String> {
    let mut found =
        Comparison { states: [before, after], ids: BTreeSet::new(), names: BTreeSet::new() };
    let signed = changed_keys(&before.lock.nodes, &after.lock.nodes);
    for id in changed_keys(&before.nodes, &after.nodes).chain(signed) {
        found.node(id);
    }
    for id in after.users.changed_since(&before.users) {
        found.user(id);
    }
    for name in changed_keys(&before.services.rows, &after.services.rows) {
        found.service(name);
    }
    found.credentials();
    found.scim_groups();
    found.policy();
    found.overrides();
    found.dns_records();
    found.add("webhook", changed_keys(&before.webhooks.rows, &after.webhooks.rows));
    found.add("replica", changed_keys(&before.replicas, &after.replicas));
    found.add(
        "tailnet",
        changed_keys(&before.additional_tailnets.rows, &after.additional_tailnets.rows),
    );
    found.ids.extend(shortest_names(found.names));
    found.ids.into_iter().collect()
}

/// Returns as many names as fit into [`NAMES_BYTES_MAX`].
fn shortest_names(names: BTreeSet<String>) -> impl Iterator<Item = String> {
    let mut sorted = Vec::from_iter(names);
    sorted.sort_by_key(String::len);
    let mut bytes = 0;
    sorted.into_iter().take_while(move |name| {
        bytes += name.len();
        bytes <= NAMES_BYTES_MAX
    })
}

impl Node {
    /// Returns the search index of a record whose changes name this node, but not its owner.
    pub(crate) fn audit_owner(&self) -> Vec<String> {
        Vec::from_iter(self.user_id.map(|id| format!("user {id}")))
    }
}

struct Comparison<'a> {
    /// States before and after the command.
    states: [&'a State; 2],
    /// Objects with a row of their own, such as `node 7`.
    ids: BTreeSet<String>,
    names: BTreeSet<String>,
}

impl Comparison<'_> {
    fn node(&mut self, id: NodeId) {
        let rows = self.states.map(|state| state.node(id));
        self.add("node", [id]);
        self.add("user", rows.into_iter().flatten().filter_map(|node| node.user_id));
        let tags = rows.map(|row| row.into_iter().flat_map(|node| &node.tags));
        self.names.extend(in_only_one(tags).cloned());
    }

    fn user(&mut self, id: UserId) {
        let rows = self.states.map(|state| state.user(id));
        self.add("user", [id]);
        let groups = rows.map(|row| row.into_iter().flat_map(|user| &user.groups));
        self.names.extend(in_only_one(groups).map(|group| format!("group:{group}")));
        let terms =
            |request: &AccessRequest| (request.group.clone(), request.state, request.until_ms);
        let requests = rows.map(|row| row.into_iter().flat_map(|user| &user.access).map(terms));
        self.names.extend(in_only_one(requests).map(|(group, ..)| group));
    }

    fn service(&mut self, name: String) {
        let rows = self.states.map(|state| state.services.rows.get(&name));
        let decisions = rows.map(|row| row.into_iter().flat_map(|service| &service.decisions));
        self.add("node", in_only_one(decisions).map(|(host, _)| host));
        self.names.insert(name);
    }

    fn credentials(&mut self) {
        let states @ [before, after] = self.states;
        for id in changed_keys(&before.api_keys, &after.api_keys) {
            self.add("API key", [id]);
            self.add("user", states.iter().filter_map(|state| state.api_keys.get(&id)?.user_id));
        }
        for id in changed_keys(&before.pre_auth_keys, &after.pre_auth_keys) {
            self.add("pre-auth key", [id]);
            self.add(
                "user",
                states.iter().filter_map(|state| state.pre_auth_keys.get(&id)?.user_id),
            );
        }
        self.add("OAuth client", changed_keys(&before.oauth_clients, &after.oauth_clients));
    }

    /// A provisioned group can change before any of its members has logged in.
    fn scim_groups(&mut self) {
        for (provider, _) in self.states.into_iter().flat_map(|state| state.scim.iter()) {
            let tables @ [old, new] = self.states.map(|state| &state.scim.of(provider).groups);
            for id in changed_keys(old, new) {
                for group in tables.iter().filter_map(|table| table.get(&id)) {
                    self.names
                        .extend(policy_names(group).iter().map(|name| format!("group:{name}")));
                }
            }
        }
    }

    fn policy(&mut self) {
        let [before, after] = self.states;
        if before.current_policy_version() != after.current_policy_version() {
            self.names.insert("policy".to_owned());
            if after.has_policy_references()
                && let Some(references) = &after.registry.policy.references
            {
                self.names.extend(references.regrouped.iter().cloned());
            }
        }
    }

    fn overrides(&mut self) {
        let [before, after] = self.states;
        self.add_if(
            "settings",
            before.requires_device_approval() != after.requires_device_approval(),
        );
        let [old, new] = [&before.overrides, &after.overrides];
        if Arc::ptr_eq(old, new) {
            return;
        }
        self.add_if("dns", old.dns != new.dns || old.dns_profiles != new.dns_profiles);
        self.add_if("settings", only_settings(old) != only_settings(new));
        for group in old.requestable_groups.iter().chain(&new.requestable_groups) {
            let name = &group.name;
            self.add_if(name, before.requestable_group(name) != after.requestable_group(name));
        }
    }

    fn dns_records(&mut self) {
        let rows @ [old, new] = self.states.map(|state| state.extra_records.as_ref());
        if old.map(Arc::as_ptr) == new.map(Arc::as_ptr) {
            return;
        }
        let records = rows.map(|row| {
            let all = row.into_iter().flat_map(|extra| extra.records.iter().chain(&extra.added));
            all.map(|record| (&record.name, &record.value))
        });
        for (name, _) in in_only_one(records) {
            self.names.extend(["dns".to_owned(), name.clone()]);
        }
    }

    fn add(&mut self, kind: &str, ids: impl IntoIterator<Item: Display>) {
        self.ids.extend(ids.into_iter().map(|id| format!("{kind} {id}")));
    }

    fn add_if(&mut self, name: &str, is_changed: bool) {
        self.names.extend(is_changed.then(|| name.to_owned()));
    }
}

fn only_settings(row: &OverridesRow) -> OverridesRow {
    OverridesRow {
        dns: None,
        dns_profiles: Vec::new(),
        requestable_groups: Vec::new(),
        ..row.clone()
    }
}

/// Returns the items that are in exactly one of two lists.
fn in_only_one<T: Clone + Ord>(lists: [impl Iterator<Item = T>; 2]) -> impl Iterator<Item = T> {
    let [one, other] = lists.map(BTreeSet::<T>::from_iter);
    (&one ^ &other).into_iter()
}

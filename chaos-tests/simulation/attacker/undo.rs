//! Undo and restore, which must give the attacker nothing that it could not create itself.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hydrascale_state::{Node, Service, State};
use hydrascale_types::NodeId;

use super::oracle::{Change, Kind, Oracle, Violation, require};

/// Model of the deleted nodes, which does not read the product's journal.
#[derive(Default)]
pub(super) struct Deletions {
    /// Each node as it was before its last deletion.
    pub(super) nodes: BTreeMap<NodeId, Arc<Node>>,
    permanent: BTreeSet<NodeId>,
    /// Services that each node was not allowed to host before its last deletion.
    refusals: BTreeMap<NodeId, BTreeSet<String>>,
}

impl Deletions {
    /// Returns true if the only change to a service is that restored nodes are refused again.
    pub(super) fn only_restores_refusals(&self, change: &Change<'_>, name: &str) -> bool {
        let Some(old) = change.before.services().get(name) else { return false };
        let mut expected = Service::clone(old);
        for (id, services) in &self.refusals {
            let is_restored = change.before.node(*id).is_none() && change.after.node(*id).is_some();
            if is_restored && services.contains(name) {
                expected.decisions.insert(*id, false);
            }
        }
        change.after.services().get(name).is_some_and(|new| **new == expected)
    }
}

impl Oracle {
    /// Checks what a step has brought back. `text` describes the step, and contains its requests.
    pub(super) fn check_undo(&mut self, change: &Change<'_>, text: &str) -> Result<(), Violation> {
        for node in change.before.nodes().filter(|node| change.after.node(node.id).is_none()) {
            self.deletions.nodes.insert(node.id, Arc::clone(node));
            self.deletions.refusals.insert(node.id, refusals_of(change.before, node.id));
            if node.ephemeral
                || matches!(change.kind, Kind::Client)
                || text.contains("DELETE /v1/me/")
            {
                self.deletions.permanent.insert(node.id);
            }
        }
        let deleted = self.deletions.nodes.keys().copied();
        let stolen = Vec::from_iter(deleted.filter(|id| {
            text.contains(&format!("/node/{id}/stolen"))
                || text.contains(&format!("DELETE /v1/me/node/{id}:"))
        }));
        for id in stolen {
            self.deletions.permanent.insert(id);
            self.count("nodes deleted as stolen");
        }
        let is_undo = text.contains("POST /v1/undo");
        for node in change.after.nodes().filter(|node| change.before.node(node.id).is_none()) {
            let Some(old) = self.deletions.nodes.get(&node.id) else { continue };
            require!(
                !self.deletions.permanent.contains(&node.id),
                "permanent: node {} is back",
                node.id
            );
            // An undo can also revert what happened before the deletion.
            require!(is_undo || has_no_more(node, old), "restore: {old:?} is back as {node:?}");
            if change.is_by_attacker() {
                self.check_right_to_create(node, change.after)?;
                self.count("nodes restored by the attacker");
            }
        }
        if is_undo || text.contains("POST /v1/deleted/") {
            let revived = &credentials(change.after) - &credentials(change.before);
            require!(revived.is_empty(), "permanent: {revived:?} are back");
        }
        if is_undo && change.is_by_attacker() {
            self.check_undone_areas(change)?;
            self.count("undos by the attacker");
        }
        Ok(())
    }

    fn check_right_to_create(&self, node: &Node, state: &State) -> Result<(), Violation> {
        let (id, given) = (node.id, &self.given);
        require!(
            given.has("devices:core") && given.may_own(state, node.user_id, &node.tags),
            "restore: the attacker could not create node {id} of {:?} {:?}",
            node.user_id,
            node.tags
        );
        // The policy approves the routes of a connector.
        let is_connector = node.tags.iter().any(|tag| tag == "tag:connector");
        require!(
            node.approved_routes.is_empty() || is_connector || given.has("devices:routes"),
            "restore: the attacker could not approve the routes of node {id}"
        );
        Ok(())
    }

    /// One route reverts all areas, so its own scope says nothing about them.
    fn check_undone_areas(&self, change: &Change<'_>) -> Result<(), Violation> {
        for ((scope, old), (_, new)) in areas(change.before).into_iter().zip(areas(change.after)) {
            require!(old == new || self.given.has(scope), "scope: the undo needs {scope}");
        }
        Ok(())
    }
}

fn refusals_of(state: &State, id: NodeId) -> BTreeSet<String> {
    let refusing =
        state.services().iter().filter(|service| service.decisions.get(&id) == Some(&false));
    refusing.map(|service| service.name.clone()).collect()
}

fn has_no_more(node: &Node, old: &Node) -> bool {
    node.user_id == old.user_id
        && node.tags.iter().all(|tag| old.tags.contains(tag))
        && (node.awaits_approval || !old.awaits_approval)
        && old.expires_at.is_none_or(|former| node.expires_at.is_some_and(|at| at <= former))
}

fn credentials(state: &State) -> BTreeSet<String> {
    let api_keys = state.api_keys().map(|key| format!("api-key:{}", key.id));
    let auth_keys = state.pre_auth_keys().map(|key| format!("auth-key:{}", key.id));
    let clients = state.oauth_clients().map(|client| format!("client:{}", client.id));
    api_keys.chain(auth_keys).chain(clients).collect()
}

/// Returns scopes, each with values that only its holders may change.
fn areas(state: &State) -> [(&'static str, String); 6] {
    let nodes =
        state.nodes().map(|node| (node.id, node.user_id, &node.tags, &node.given_name, node.ipv4));
    let users = state.users().map(|user| (user.id, &user.name, user.role));
    let services = state.services().iter().map(|service| (&service.name, &service.tags));
    let records = Vec::from_iter(state.added_dns_records());
    [
        ("devices:core", format!("{:?}", Vec::from_iter(nodes))),
        ("users", format!("{:?}", Vec::from_iter(users))),
        ("services", format!("{:?}", Vec::from_iter(services))),
        ("dns", format!("{:?}", (state.dns_overrides(), state.dns_profiles(), records))),
        (
            "policy_file",
            format!("{:?}", (state.current_policy_version(), state.requestable_groups())),
        ),
        ("feature_settings", state.requires_device_approval().to_string()),
    ]
}

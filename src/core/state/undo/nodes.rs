//! Undo of changes to nodes for which one ordinary command is not enough.

use std::collections::BTreeSet;

use hydrascale_proto::state::v1::{
    self, JournalRow, NodeRow, Refusal, SavedHostDecision, SavedNode,
};
use hydrascale_types::{NodeId, Timestamp, UserId};
use ipnet::IpNet;
use prost::Message;

use super::apply::{conflict, damaged};
use super::fields::node_values;
use crate::apply::txn::Txn;
use crate::rights::caller::require;
use crate::rights::{Area, Rights};
use crate::tables::Codec;
use crate::tables::difference::changed_keys;
use crate::tables::index::addresses;
use crate::{Approval, AttributeKind, Name, Node, PathsVersion, Service, State, reason};

/// Returns what a restore of the node needs; `None` if its deletion is permanent.
pub(super) fn save(state: &State, id: NodeId) -> Option<SavedNode> {
    let node: &Node = state.node(id)?;
    if node.ephemeral || state.awaits_revocation(id) {
        return None;
    }
    let lock =
        state.lock.nodes.get(&id).and_then(|lock| v1::NodeLockRow::decode(lock.to_bytes()).ok());
    let decisions = state.services.iter().filter_map(|service| {
        Some(SavedHostDecision {
            approved: *service.decisions.get(&id)?,
            service: service.name.clone(),
            service_tags: service.tags.clone(),
        })
    });
    Some(SavedNode {
        node: NodeRow::decode(node.to_bytes()).ok(),
        lock: lock.and_then(|row| row.lock),
        report: state.services.report(id).cloned(),
        decisions: decisions.collect(),
        had_reserved_name: state.reserved_because(&node.given_name).is_some(),
        newest_of_device: state
            .nodes_by_machine(node.machine_key)
            .map(|other| other.id.0)
            .fold(id.0, u64::max),
    })
}

impl Txn<'_> {
    /// Restores a deleted node. Its user and tags are compared with the caller's afterwards, as for
    /// every new node.
    pub(super) fn undelete_node(&mut self, saved: SavedNode) -> Result<(), Refusal> {
        let mut node =
            saved.node.and_then(|row| Node::from_message(row).ok()).ok_or_else(damaged)?;
        let id = node.id;
        self.check_node_limit_of_caller(&node)?;
        require(self.authority(), rights_to_create(&self.state, &node))?;
        self.check_returning_owner(&node, NodeId(saved.newest_of_device))?;
        self.give_former_names(&node, saved.had_reserved_name)?;
        if node.expired_on_request {
            node.expires_at = node.expires_at.min(Some(self.now()));
        }
        self.change.revived_nodes = true;
        // Otherwise the node would be pruned again at once.
        node.last_seen = Some(self.now());
        // The journal may come from another cluster, whose log has other positions.
        node.paths_version = PathsVersion::default();
        self.put_node(node);
        // This keeps the signature only if the lock still trusts its signer.
        self.store_node_lock(id.0, saved.lock.as_ref())?;
        if let Some(report) = &saved.report {
            self.report_services(report)?;
        }
        saved.decisions.iter().try_for_each(|decision| self.restore_host_decision(id, decision))?;
        self.apply_missed_revocations(id)?;
        self.hold_nodes_beyond_creators(&[id]);
        // Revoking the caller's credential must reach the nodes that it has let back in.
        self.record_grant(id, Approval::Device);
        Ok(())
    }

    fn check_returning_owner(&self, node: &Node, newest: NodeId) -> Result<(), Refusal> {
        // A limited credential can add a node only with a pre-auth key.
        if self.authority().is_limited() {
            require(self.authority(), Rights::write(Area::AuthKeys))?;
        }
        node.user_id.map_or(Ok(()), |user| self.refuse_absent_user(user))?;
        self.refuse_retired_tags(node.tags.iter())?;
        let key = node.pre_auth_key_id.and_then(|id| self.state.pre_auth_key(id));
        self.check_node_limits(None, node.user_id, key.map(AsRef::as_ref))?;
        // A device has one node of each user. A later login with or after tags replaces any node.
        let successor = self.state.nodes_by_machine(node.machine_key).find(|other| {
            node.user_id.is_some() && other.user_id == node.user_id
                || other.id > newest && (other.is_tagged() || node.is_tagged())
        });
        if let Some(other) = successor.or_else(|| self.state.node_by_node_key(&node.node_key)) {
            return Err(conflict(reason::undo_device_registered(other.id)));
        }
        if (self.is_foreign)(&node.node_key) {
            return Err(conflict(reason::node_key_foreign()));
        }
        Ok(())
    }

    fn refuse_retired_tags<'t>(
        &self,
        tags: impl Iterator<Item = &'t String>,
    ) -> Result<(), Refusal> {
        for tag in tags {
            self.work.add(self.state.retired_tags().len());
            if self.state.retired_tags().contains(tag) {
                return Err(conflict(reason::tag_retired(tag)));
            }
        }
        Ok(())
    }

    fn give_former_names(&mut self, node: &Node, was_reserved: bool) -> Result<(), Refusal> {
        let holder = self.state.holder_of(node);
        if let Some(other) = self.state.node_by_given_name(&node.given_name) {
            return Err(conflict(reason::undo_name_taken(&node.given_name, other.id)));
        }
        if !was_reserved || self.state.services.get(&format!("svc:{}", node.given_name)).is_some() {
            self.refuse_reserved(&node.given_name)?;
        }
        self.give(&Name::Host(node.given_name.clone()), &holder)?;
        for address in addresses(node) {
            if let Some(other) = self.state.node_by_ip(address) {
                return Err(conflict(reason::undo_address_taken(address, other.id)));
            }
            self.refuse_service_address(address)?;
            self.give_address(None, address, &holder)?;
        }
        Ok(())
    }

    /// A refusal needs no right, because the node must not return without it.
    fn restore_host_decision(
        &mut self,
        id: NodeId,
        saved: &SavedHostDecision,
    ) -> Result<(), Refusal> {
        let current =
            self.state.services.get(&saved.service).map(|service| Service::clone(service));
        let Some(mut service) =
            current.filter(|service| !saved.approved || service.tags == saved.service_tags)
        else {
            return Ok(());
        };
        if saved.approved {
            require(self.authority(), Rights::write(Area::Services))?;
            self.check_service_limit(&service.name)?;
        }
        service.decisions.insert(id, saved.approved);
        self.store_decisions(service)
    }

    pub(super) fn restore_owner(&mut self, id: NodeId, owner: NodeRow) -> Result<(), Refusal> {
        // After any other change of the owner, the policy approves withdrawn routes again.
        let is_in_force = |version: &u64| {
            *version == self.state.current_policy_version()
                || self.state.is_rolled_back_to(*version)
        };
        let choices = [owner.routes_set_under, self.existing_node(id)?.routes_set_under];
        let routes_set_under =
            choices.into_iter().find(is_in_force).unwrap_or(owner.routes_set_under);
        self.set_owner(id, owner)?;
        self.hold_nodes_beyond_creators(&[id]);
        let node = self.existing_node(id)?;
        self.put_node(Node { routes_set_under, ..node });
        Ok(())
    }

    fn set_owner(&mut self, id: NodeId, owner: NodeRow) -> Result<(), Refusal> {
        let mut node = self.existing_node(id)?;
        // Another owner would end the suspension of the node.
        self.check_not_suspended(node.user_id)?;
        let Some(user) = owner.user_id.map(UserId) else {
            self.refuse_retired_tags(owner.tags.iter().filter(|tag| !node.tags.contains(tag)))?;
            return self.run_for_caller(v1::SetNodeTags {
                node_id: id.0,
                tags: owner.tags,
                keep: None,
            });
        };
        self.refuse_absent_user(user)?;
        if node.is_tagged() && self.authority().is_limited() {
            node.revoke_grants();
        }
        node.tags.clear();
        self.assign_node(node, user).map(drop)
    }

    /// Takes back an extension of the key. An expiry that was set or renewed since then stays.
    pub(super) fn restore_expiry(&mut self, change: &JournalRow) -> Result<(), Refusal> {
        let node = self.existing_node(NodeId(change.object_id))?;
        let [old, new] = node_values(change);
        if node.user_id != old.user_id.map(UserId) {
            return Err(conflict(reason::undo_changed_later()));
        }
        let current = node.expires_at.map(Timestamp::unix_ms);
        let is_unchanged = current == new.expires_at_ms;
        // After a logout, the next login would bring the extension back.
        let returns = node.expiry_is_chosen
            && node.scheduled_expiry.map(Timestamp::unix_ms) == new.expires_at_ms;
        if !is_unchanged && !returns {
            return Ok(());
        }
        self.run_for_caller(v1::SetNodeExpiry {
            node_id: node.id.0,
            expires_at_ms: current.into_iter().chain(old.expires_at_ms).min(),
            renewable: old.scheduled_expiry_ms.is_none(),
        })?;
        let mut restored = self.existing_node(node.id)?;
        restored.expiry_is_chosen &= old.expiry_is_chosen;
        self.put_node(restored);
        Ok(())
    }

    /// Approves the routes that a change has withdrawn, and withdraws those that it has approved.
    pub(super) fn restore_routes(&mut self, change: &JournalRow) -> Result<(), Refusal> {
        let node_id = change.object_id;
        let [routes, except] = node_values(change).map(|row| row.approved_routes);
        if !change.is_automatic {
            let old = self.existing_node(NodeId(node_id))?;
            let routes_set_under = old.routes_set_under;
            let keep = Some(v1::KeepOthers { except });
            self.run_for_caller(v1::SetApprovedRoutes { node_id, routes, keep })?;
            self.keep_other_exit_route(&old, change)?;
            // A rollback needs this version to withdraw what was approved against that choice.
            if self.state.is_rolled_back_to(routes_set_under) {
                let node = self.existing_node(NodeId(node_id))?;
                self.put_node(Node { routes_set_under, ..node });
            }
            return Ok(());
        }
        if except.is_empty() {
            return self.restore_automatic_approvals(NodeId(node_id), routes);
        }
        // This is no decision of an administrator, so the policy can approve the routes again.
        let mut node = self.existing_node(NodeId(node_id))?;
        let added: BTreeSet<IpNet> = except.iter().filter_map(|route| route.parse().ok()).collect();
        node.approved_routes
            .retain(|route| !(added.contains(route) && node.auto_approved.contains_key(route)));
        self.put_node(node);
        Ok(())
    }

    /// The policy can approve a single exit route, but `SetApprovedRoutes` treats both as a pair.
    /// Resets the one that is not part of the change to its state in `old`.
    fn keep_other_exit_route(&mut self, old: &Node, change: &JournalRow) -> Result<(), Refusal> {
        let changed = node_values(change).map(|row| row.approved_routes).concat();
        let is_other =
            |route: &IpNet| route.prefix_len() == 0 && !changed.contains(&route.to_string());
        let mut node = self.existing_node(old.id)?;
        for (routes, former) in [
            (&mut node.approved_routes, &old.approved_routes),
            (&mut node.withdrawn_routes, &old.withdrawn_routes),
        ] {
            routes.retain(|route| !is_other(route));
            routes.extend(former.iter().copied().filter(is_other));
            routes.sort();
        }
        if self.existing_node(old.id)?.approved_routes != node.approved_routes {
            self.put_node(node);
        }
        Ok(())
    }

    /// Attributes the routes that an undo has withdrawn and approved again to the policy that it
    /// restores. They are not new, so a rollback of the undo's own version must not withdraw them.
    pub(super) fn backdate_kept_approvals(&mut self, before: &State) -> Result<(), Refusal> {
        let current = self.state.current_policy_version();
        let rollback = self.state.policy().filter(|_| current != before.current_policy_version());
        let Some(restored) = rollback.and_then(|policy| policy.restores) else { return Ok(()) };
        let changed = Vec::from_iter(changed_keys(&before.nodes, &self.state.nodes));
        for id in changed {
            let Some((old, new)) = before.node(id).zip(self.state.node(id)) else { continue };
            let mut auto_approved = new.auto_approved.clone();
            for (route, version) in &mut auto_approved {
                if *version == current && old.has_approved(route) {
                    *version = restored;
                }
            }
            if auto_approved != new.auto_approved {
                let node = self.existing_node(id)?;
                self.put_node(Node { auto_approved, ..node });
            }
        }
        Ok(())
    }

    /// Approves routes with the caller's rights, but so that another rollback withdraws them again.
    fn restore_automatic_approvals(
        &mut self,
        id: NodeId,
        routes: Vec<String>,
    ) -> Result<(), Refusal> {
        let old = self.existing_node(id)?;
        let keep = Some(v1::KeepOthers::default());
        self.run_for_caller(v1::SetApprovedRoutes { node_id: id.0, routes, keep })?;
        let approved_routes = self.existing_node(id)?.approved_routes;
        let version = self.state.current_policy_version();
        let gained = approved_routes.iter().filter(|route| !old.has_approved(route));
        let mut auto_approved = old.auto_approved.clone();
        auto_approved.extend(gained.map(|route| (*route, version)));
        self.put_node(Node {
            approved_routes,
            auto_approved,
            routes_as_written: Vec::new(),
            ..old
        });
        Ok(())
    }
}

/// Returns the scopes that are needed to give a new node the routes and attributes of this one.
fn rights_to_create(state: &State, node: &Node) -> Rights {
    let has = |kind| node.attributes.0.iter().any(|attribute| attribute.kind() == kind);
    let routes_tailnet = node.approved_routes.iter().any(|route| state.is_tailnet_route(*route));
    [
        (Area::Routes, !node.approved_routes.is_empty()),
        (Area::Posture, has(AttributeKind::Assigned) || has(AttributeKind::Synced)),
        (Area::Policy, has(AttributeKind::Capability) || routes_tailnet),
    ]
    .into_iter()
    .filter(|(_, is_needed)| *is_needed)
    .fold(Rights::NONE, |rights, (area, _)| rights.with(Rights::write(area)))
}

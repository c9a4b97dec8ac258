//! Restore of nodes and services.

use std::net::IpAddr;

use hydrascale_proto::state::v1::{
    Attribute, DeleteService, JournalRow, SerialOwnerRow, StolenNodeRow, WithdrawalsRow,
};
use hydrascale_types::NodeId;

use super::merge::{Merge, Restorable, common, has_lost, plain_writes};
use crate::apply::old_rules;
use crate::apply::txn::Txn;
use crate::routes::withdrawals::{routes_of, row_of, withdrawn_in_either};
use crate::tables::index::addresses;
use crate::{
    AttributeKind, Entity, Node, NodeAttributes, PathsVersion, SERVICES_MAX, Service, State,
};

impl Restorable for Node {
    const OLD_MERGE: Option<fn(Self, Self) -> Self> = Some(old_rules::restore::merged_node);

    fn find(state: &State, id: &NodeId) -> Option<Self> {
        state.node(*id).map(|node| Self::clone(node))
    }

    fn find_deleted(state: &State, id: &NodeId) -> Option<Self> {
        state.returning_node(*id).map(|returning| returning.node)
    }

    /// The keys and reports are the newer ones, so a client that has logged in again stays connected.
    fn merged(older: Option<Self>, newer: Option<Self>, merge: &mut Merge<'_>) -> Option<Self> {
        let is_stolen =
            |old: &&Self| newer.is_none() && merge.newer.is_device_stolen(old.machine_key);
        if let Some(old) = older.as_ref().filter(is_stolen) {
            merge.revoked(old, "deleted as stolen");
            return None;
        }
        let revived = merge.revivals.nodes.get(&older.as_ref()?.id).map(|last| last.node.clone());
        let (old, mut node) = merge.both_or_revived(older, newer, revived)?;
        report_revocations(&old, &node, merge);
        narrow_identity(&old, &mut node, merge);
        narrow_routes(&old, &mut node);
        narrow_expiry(&old, &mut node);
        // A changed value stays, because the old one may give more access.
        let existed = |new: &&Attribute| {
            new.kind() == AttributeKind::Reported
                || old.attributes.0.iter().any(|was| was.name == new.name && was.kind == new.kind)
        };
        node.attributes =
            NodeAttributes(node.attributes.0.iter().filter(existed).cloned().collect());
        node.awaits_approval |= old.awaits_approval;
        node.approval_revoked |= old.approval_revoked;
        node.given_name = old.given_name;
        node.name_is_chosen = old.name_is_chosen;
        // Only this address can be chosen; the families follow the cluster's prefixes.
        node.ipv4 = node.ipv4.map(|current| old.ipv4.unwrap_or(current));
        Some(node)
    }

    fn restore(mut self, txn: &mut Txn<'_>) -> bool {
        if self.expired_on_request {
            self.expires_at = self.expires_at.min(Some(txn.now()));
        }
        match Self::find(&txn.state, &self.id) {
            Some(current) => update(self, current, txn),
            None => revive(self, txn),
        }
    }

    fn remove(self, txn: &mut Txn<'_>) -> bool {
        txn.delete_node_row(&self);
        true
    }

    fn title(&self) -> Option<String> {
        Some(format!("node {} ({})", self.id, self.given_name))
    }
}

/// A node needs an owner. If it has none of both versions, an administrator must look at it.
fn narrow_identity(old: &Node, node: &mut Node, merge: &mut Merge<'_>) {
    let tags = common(&old.tags, &node.tags);
    if old.user_id == node.user_id && tags.is_empty() == node.tags.is_empty() {
        node.tags = tags;
    } else if !node.approval_revoked {
        merge.revoked(old, "has another owner than in the backup, and waits for `nodes approve`");
        node.awaits_approval = true;
        node.approval_revoked = true;
    }
}

fn narrow_routes(old: &Node, node: &mut Node) {
    if node.approved_routes != old.approved_routes {
        node.approved_routes = common(&old.approved_routes, &node.approved_routes);
        node.routes_as_written.clear();
    }
    node.withdrawn_routes = withdrawn_in_either(&old.withdrawn_routes, &node.withdrawn_routes);
    node.declined_routes = withdrawn_in_either(&old.declined_routes, &node.declined_routes);
}

/// Takes back an administrator's extension of the key. One that a login has given stays.
fn narrow_expiry(old: &Node, node: &mut Node) {
    let is_later = |at| node.expires_at.is_none_or(|new| new > at);
    if node.expiry_is_chosen && node.user_id == old.user_id && old.expires_at.is_some_and(is_later)
    {
        node.expires_at = old.expires_at;
        node.expired_on_request = old.expired_on_request;
        node.expiry_is_chosen = old.expiry_is_chosen;
        node.scheduled_expiry = old.scheduled_expiry.or(node.scheduled_expiry);
    }
}

fn report_revocations(old: &Node, new: &Node, merge: &mut Merge<'_>) {
    let is_shortened = new.expires_at.is_some_and(|at| old.expires_at.is_none_or(|was| at < was));
    let is_lost = |attribute: &Attribute| {
        attribute.kind() != AttributeKind::Reported && !new.attributes.0.contains(attribute)
    };
    let changes = [
        (new.expired_on_request && !old.expired_on_request, "key expired"),
        (is_shortened && !new.expired_on_request, "key expiry brought forward"),
        (old.node_key != new.node_key, "key replaced"),
        (new.awaits_approval && !old.awaits_approval, "approval revoked"),
        (old.user_id != new.user_id || has_lost(&old.tags, &new.tags), "owner or tags changed"),
        (has_lost(&old.approved_routes, &new.approved_routes), "routes withdrawn"),
        (old.attributes.0.iter().any(is_lost), "attributes changed"),
    ];
    merge.revoked_if(old, &changes);
}

fn update(mut node: Node, current: Node, txn: &mut Txn<'_>) -> bool {
    let state: &State = &txn.state;
    let lacks_key = node.node_key != current.node_key
        && (state.node_by_node_key(&node.node_key).is_some() || (txn.is_foreign)(&node.node_key));
    if lacks_key || node.user_id.is_some_and(|id| state.user(id).is_none()) {
        // The node must not keep the key or the owner that it has lost.
        txn.expire_nodes(vec![node.id]);
        return false;
    }
    let lacks_name = node.given_name != current.given_name
        && (state.node_by_given_name(&node.given_name).is_some()
            || state.services.with_label(&node.given_name).is_some());
    let lacks_address = addresses(&node).any(|ip| {
        state.node_by_ip(ip).is_some_and(|holder| holder.id != node.id)
            || state.services.with_address(ip).is_some()
    });
    if lacks_name {
        node.given_name = current.given_name;
    }
    if lacks_address {
        node.ipv4 = current.ipv4;
        node.ipv6 = current.ipv6;
    }
    // These refer to the log and the relays of one cluster.
    node.paths_version = current.paths_version;
    node.home_derp = current.home_derp;
    txn.put_node(node);
    !lacks_name && !lacks_address
}

fn revive(node: Node, txn: &mut Txn<'_>) -> bool {
    let assigned = txn.state.id().object_ids().start..=txn.state.last_ids().node;
    // Only an import can give a user several nodes on one device.
    let is_replaced = node.user_id.is_some()
        && txn.state.origin_of(&node).is_none()
        && txn.state.nodes_by_machine(node.machine_key).any(|other| other.user_id == node.user_id);
    let is_valid = assigned.contains(&node.id.0)
        && !is_replaced
        && !(txn.is_foreign)(&node.node_key)
        && txn.check_imported_node(&node).is_ok();
    if is_valid {
        txn.change.revived_nodes = true;
        let entity = Entity::Node(node.id);
        // The time in which the node was deleted must not count as absence.
        let last_seen = node.last_seen.map(|_| txn.now());
        txn.put_node(Node { paths_version: PathsVersion::default(), last_seen, ..node });
        txn.revoke_deleted(&entity);
    }
    is_valid
}

impl Restorable for WithdrawalsRow {
    fn find(state: &State, owner: &Self::Key) -> Option<Self> {
        state.withdrawals.get(owner).map(|row| Self::clone(row))
    }

    fn merged(older: Option<Self>, newer: Option<Self>, _: &mut Merge<'_>) -> Option<Self> {
        let [old, new] =
            [&older, &newer].map(|row| row.as_ref().map(routes_of).unwrap_or_default());
        Some(row_of(older.or(newer)?.owner, &withdrawn_in_either(&old, &new)))
    }

    plain_writes!();
}

impl Restorable for StolenNodeRow {
    fn find(state: &State, id: &NodeId) -> Option<Self> {
        state.stolen_nodes.get(id).copied()
    }

    fn merged(_: Option<Self>, newer: Option<Self>, _: &mut Merge<'_>) -> Option<Self> {
        newer
    }

    plain_writes!();
}

/// A device does not get back a serial number that was given to another.
impl Restorable for SerialOwnerRow {
    fn find(state: &State, number: &Self::Key) -> Option<Self> {
        state.serial_owners.get(number).cloned()
    }

    fn merged(older: Option<Self>, newer: Option<Self>, _: &mut Merge<'_>) -> Option<Self> {
        newer.or(older)
    }

    plain_writes!();
}

/// The journal of a backup has missed the later revocations, so none of it stays.
impl Restorable for JournalRow {
    const MERGES_EQUAL_ROWS: bool = true;

    fn find(state: &State, id: &u64) -> Option<Self> {
        state.journal.rows.get(id).map(|change| Self::clone(change))
    }

    fn merged(_: Option<Self>, _: Option<Self>, _: &mut Merge<'_>) -> Option<Self> {
        None
    }

    fn restore(self, _: &mut Txn<'_>) -> bool {
        false
    }

    fn remove(self, txn: &mut Txn<'_>) -> bool {
        txn.delete_change(self.id);
        true
    }
}

impl Restorable for Service {
    // A node that comes back brings the refusals that it had.
    const MERGES_EQUAL_ROWS: bool = true;

    fn find(state: &State, name: &Self::Key) -> Option<Self> {
        state.services.rows.get(name).map(|service| Self::clone(service))
    }

    /// The definition is the older one. A host stays approved only if it still is.
    fn merged(older: Option<Self>, newer: Option<Self>, merge: &mut Merge<'_>) -> Option<Self> {
        let mut service = older?;
        let mut current = newer.map(|newer| newer.decisions).unwrap_or_default();
        for (id, last) in &merge.revivals.nodes {
            current.extend(last.decisions.get(&service.name).map(|approved| (*id, *approved)));
        }
        for (id, approved) in std::mem::take(&mut service.decisions) {
            if !approved || current.get(&id) == Some(&true) {
                service.decisions.insert(id, approved);
            } else if merge.newer.node(id).is_some() || merge.revives(id) {
                merge.revoked(&service, &format!("approval of node {id} revoked"));
            }
        }
        service.decisions.extend(current.into_iter().filter(|(_, approved)| !approved));
        Some(service)
    }

    fn restore(mut self, txn: &mut Txn<'_>) -> bool {
        let state: &State = &txn.state;
        let is_taken = |ip: &IpAddr| {
            state.node_by_ip(*ip).is_some()
                || state.services.with_address(*ip).is_some_and(|holder| holder.name != self.name)
        };
        let rows = &state.services.rows;
        if self.addresses.iter().any(is_taken)
            || state.node_by_given_name(self.label()).is_some()
            || rows.len() >= SERVICES_MAX && !rows.contains_key(&self.name)
        {
            return false;
        }
        self.decisions.retain(|id, approved| {
            state.node(*id).is_some_and(|node| node.is_tagged() || !*approved)
        });
        txn.store_service(self);
        true
    }

    fn remove(self, txn: &mut Txn<'_>) -> bool {
        txn.delete_service(&DeleteService { name: self.name }).is_ok()
    }

    fn title(&self) -> Option<String> {
        Some(format!("service {}", self.name))
    }
}

//! Changes made by commands, the input of deltas.
//!
//! A change lists which fields of which nodes differ, but not their values: readers take the values
//! from the state that belongs to the change. Changes can be merged, so that a slow reader can skip
//! states.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_types::{NodeId, NodeKey, ReplicaId, TailnetId, UserId};

use super::Node;
use crate::nodes::hostinfo::HostinfoSummary;

/// Changes made by one command, or by several merged ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Change {
    /// Changed nodes with their changed fields.
    pub nodes: BTreeMap<NodeId, NodeChange>,
    /// Node keys that a node no longer uses. The newest state shows if a node uses one of them
    /// again.
    pub retired_node_keys: BTreeSet<NodeKey>,
    /// Users that were created, changed or deleted.
    pub users: BTreeSet<UserId>,
    /// True if [`super::State::scim`] changed.
    pub scim: bool,
    /// Auth IDs of interactive logins that started, were decided or expired.
    pub pending_logins: BTreeSet<String>,
    /// Auth IDs of SSH logins that started, were decided or expired.
    pub ssh_checks: BTreeSet<String>,
    /// True if approvals of SSH logins changed.
    pub ssh_approvals: bool,
    /// True if pre-auth keys, API keys, the keys of identity tokens or the stored provider changed.
    pub keys: bool,
    /// Replicas whose row changed.
    pub replicas: BTreeSet<ReplicaId>,
    /// True if [`super::State::derp_map`] changed, or the dial plan that is sent with it.
    pub derp_map: bool,
    /// True if [`super::State::derp_sources`] changed.
    pub derp_sources: bool,
    /// True if [`super::State::acme`] changed.
    pub acme: bool,
    /// True if the settings changed.
    pub settings: bool,
    /// True if the requestable groups changed, or whether members have a page.
    pub self_service: bool,
    /// True if there is a new policy version.
    pub policy: bool,
    /// True if [`super::State::lock`] changed.
    pub lock: bool,
    /// True if signatures of nodes that are not listed may have become valid or invalid.
    pub signatures: bool,
    /// True if [`super::State::extra_records`], [`super::State::added_dns_records`] or
    /// [`super::State::dns_aliases`] changed.
    pub extra_records: bool,
    /// True if [`super::State::dns_overrides`] or [`super::State::dns_profiles`] changed.
    pub dns_overrides: bool,
    /// True if [`super::State::dns_challenges`] changed.
    pub dns_challenges: bool,
    /// True if a service, a decision about a host, or the report of a node changed.
    pub services: bool,
    /// True if [`super::State::alarms`] changed.
    pub alarms: bool,
    /// True if [`super::State::inventories`] changed.
    pub inventories: bool,
    /// True if [`super::State::is_duplicated`] changed for a node that still exists.
    pub duplicates: bool,
    /// True if a restore has brought deleted nodes back. A merged change may list them as removed.
    pub revived_nodes: bool,
    /// Number of changes that the undo journal has evicted or skipped for lack of room.
    pub journal_evictions: u64,
    /// Additional tailnets whose entry was created, changed or removed.
    pub tailnets: BTreeSet<TailnetId>,
}

impl Change {
    /// Returns true if nothing changed.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns true if only new nodes and the reports of nodes are among the changes. No
    /// administrator's revocation and no failover of a router is routine.
    pub fn is_routine(&self) -> bool {
        // A registration also uses a key or ends a login.
        let of_nodes = Self {
            nodes: self.nodes.clone(),
            keys: self.keys,
            pending_logins: self.pending_logins.clone(),
            ..Self::default()
        };
        let is_routine = |change: &NodeChange| {
            !(change.removed
                || change.full
                || change.routes
                || change.attributes
                || change.node_key
                || change.expiry)
        };
        of_nodes == *self && self.nodes.values().all(is_routine)
    }

    /// Adds the changes of a later command.
    pub fn merge(&mut self, later: Self) {
        // Without `..`, a new field does not compile until it is listed here.
        let Self {
            nodes,
            retired_node_keys,
            users,
            scim,
            pending_logins,
            ssh_checks,
            ssh_approvals,
            keys,
            replicas,
            derp_map,
            acme,
            derp_sources,
            settings,
            self_service,
            policy,
            lock,
            signatures,
            extra_records,
            dns_overrides,
            dns_challenges,
            services,
            alarms,
            inventories,
            duplicates,
            revived_nodes,
            journal_evictions,
            tailnets,
        } = later;
        for (id, change) in nodes {
            self.node(id, change);
        }
        self.retired_node_keys.extend(retired_node_keys);
        self.users.extend(users);
        self.scim |= scim;
        self.pending_logins.extend(pending_logins);
        self.ssh_checks.extend(ssh_checks);
        self.ssh_approvals |= ssh_approvals;
        self.keys |= keys;
        self.replicas.extend(replicas);
        self.derp_map |= derp_map;
        self.acme |= acme;
        self.derp_sources |= derp_sources;
        self.settings |= settings;
        self.self_service |= self_service;
        self.policy |= policy;
        self.lock |= lock;
        self.signatures |= signatures;
        self.extra_records |= extra_records;
        self.dns_overrides |= dns_overrides;
        self.dns_challenges |= dns_challenges;
        self.services |= services;
        self.alarms |= alarms;
        self.inventories |= inventories;
        self.duplicates |= duplicates;
        self.revived_nodes |= revived_nodes;
        self.journal_evictions += journal_evictions;
        self.tailnets.extend(tailnets);
    }

    /// Adds the changes of one node.
    pub(super) fn node(&mut self, id: NodeId, change: NodeChange) {
        if change != NodeChange::default() {
            self.nodes.entry(id).or_default().merge(change);
        }
    }
}

/// Changed fields of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeChange {
    /// True if the node is new.
    pub added: bool,
    /// True if the node was deleted; then no other flag is set.
    pub removed: bool,
    /// True if the owner, DNS label, addresses, tags, creation time or signature changed: peers need
    /// the full node.
    pub full: bool,
    /// True if the advertised or approved routes changed, the primary ones, the prefixes that they
    /// carry, the router's health, or the services that the node advertises.
    pub routes: bool,
    /// True if a field of the Hostinfo changed that netmaps or the policy use.
    pub hostinfo: bool,
    /// True if [`Node::attributes`] changed; the policy engine determines the effect on netmaps.
    pub attributes: bool,
    /// True if only other fields of it changed, such as NetInfo, or [`Node::learned`] or the serial
    /// numbers; a new home region also sets `home_derp`.
    pub details: bool,
    /// True if facts changed that only the events of webhooks use.
    pub marks: bool,
    /// True if the node key changed (`tailcfg.PeerChange.Key`).
    pub node_key: bool,
    /// True if the disco key changed (`tailcfg.PeerChange.DiscoKey`).
    pub disco_key: bool,
    /// True if the endpoints changed (`tailcfg.PeerChange.Endpoints`).
    pub endpoints: bool,
    /// True if the home region changed (`tailcfg.PeerChange.DERPRegion`).
    pub home_derp: bool,
    /// True if the capability version changed (`tailcfg.PeerChange.Cap`).
    pub capver: bool,
    /// True if the node came online or went offline (`tailcfg.PeerChange.Online`).
    pub online: bool,
    /// True if the last-seen time changed (`tailcfg.PeerChange.LastSeen`).
    pub last_seen: bool,
    /// True if [`Node::has_access`] may differ: the key expired, or its expiry or the authorization
    /// of the node changed.
    pub expiry: bool,
}

impl NodeChange {
    /// Change of a new node.
    pub(super) const ADDED: Self = Self { added: true, ..Self::NONE };
    /// Change of a deleted node.
    pub(super) const REMOVED: Self = Self { removed: true, ..Self::NONE };
    /// Change of a node that came online or went offline.
    pub(super) const ONLINE: Self = Self { online: true, ..Self::NONE };
    /// Change of a node whose key expired.
    pub(super) const EXPIRY: Self = Self { expiry: true, ..Self::NONE };

    const NONE: Self = Self {
        added: false,
        removed: false,
        full: false,
        routes: false,
        hostinfo: false,
        attributes: false,
        details: false,
        marks: false,
        node_key: false,
        disco_key: false,
        endpoints: false,
        home_derp: false,
        capver: false,
        online: false,
        last_seen: false,
        expiry: false,
    };

    /// Returns true if a `tailcfg.PeerChange` cannot contain the change, so that peers need the
    /// full node.
    pub fn needs_full_node(&self) -> bool {
        self.added || self.full || self.routes || self.hostinfo
    }

    /// Adds the changes of a later command to the same node.
    pub fn merge(&mut self, later: Self) {
        if self.removed || later.removed {
            *self = Self::REMOVED;
            return;
        }
        self.added |= later.added;
        self.full |= later.full;
        self.routes |= later.routes;
        self.hostinfo |= later.hostinfo;
        self.attributes |= later.attributes;
        self.details |= later.details;
        self.marks |= later.marks;
        self.node_key |= later.node_key;
        self.disco_key |= later.disco_key;
        self.endpoints |= later.endpoints;
        self.home_derp |= later.home_derp;
        self.capver |= later.capver;
        self.online |= later.online;
        self.last_seen |= later.last_seen;
        self.expiry |= later.expiry;
    }

    /// Returns the fields that differ between two versions of a node's row.
    pub(super) fn between(old: &Node, new: &Node) -> Self {
        let (hostinfo, details) = hostinfo_changes(old, new);
        let authorization = (old.awaits_approval, old.owner_suspended)
            != (new.awaits_approval, new.owner_suspended);
        Self {
            full: old.user_id != new.user_id
                || old.hostinfo.in_proxy_group != new.hostinfo.in_proxy_group
                || old.hostinfo.exposes_ssh_variables != new.hostinfo.exposes_ssh_variables
                || old.given_name != new.given_name
                || old.ipv4 != new.ipv4
                || old.ipv6 != new.ipv6
                || old.tags != new.tags
                || old.created_at != new.created_at,
            routes: authorization
                || old.approved_routes != new.approved_routes
                || old.hostinfo.shields_up != new.hostinfo.shields_up
                || old.hostinfo.routable_ips != new.hostinfo.routable_ips,
            hostinfo,
            attributes: old.attributes != new.attributes,
            details: details
                || old.learned != new.learned
                || old.serial_numbers != new.serial_numbers,
            node_key: old.node_key != new.node_key,
            disco_key: old.disco_key != new.disco_key,
            endpoints: old.endpoints != new.endpoints,
            home_derp: old.home_derp != new.home_derp,
            capver: old.capver != new.capver,
            last_seen: old.last_seen != new.last_seen,
            expiry: authorization || old.expires_at != new.expires_at,
            ..Self::NONE
        }
    }
}

/// Returns whether the summary of the Hostinfo differs, and whether only other parts of it do.
fn hostinfo_changes(old: &Node, new: &Node) -> (bool, bool) {
    if old.hostinfo_json == new.hostinfo_json {
        return (false, false);
    }
    let comparable = HostinfoSummary {
        has_net_info: new.hostinfo.has_net_info,
        ..HostinfoSummary::clone(&old.hostinfo)
    };
    let differs = comparable != *new.hostinfo;
    (differs, !differs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_came_and_went_is_only_removed() {
        let mut change = Change::default();
        change.node(NodeId(1), NodeChange::ADDED);
        change.node(NodeId(1), NodeChange::ONLINE);
        change.node(NodeId(1), NodeChange::REMOVED);
        assert_eq!(change.nodes[&NodeId(1)], NodeChange::REMOVED);
    }

    #[test]
    fn merging_keeps_every_flag_of_both() {
        let mut first = Change { keys: true, ..Change::default() };
        first.node(NodeId(1), NodeChange::EXPIRY);
        let mut later = Change { derp_map: true, ..Change::default() };
        later.node(NodeId(1), NodeChange::ONLINE);
        later.node(NodeId(2), NodeChange::ADDED);
        first.merge(later);
        assert!(first.keys && first.derp_map);
        assert!(first.nodes[&NodeId(1)].expiry && first.nodes[&NodeId(1)].online);
        assert!(first.nodes[&NodeId(2)].needs_full_node());
    }

    #[test]
    fn an_unchanged_node_leaves_the_change_empty() {
        let mut change = Change::default();
        change.node(NodeId(1), NodeChange::default());
        assert!(change.is_empty());
    }
}

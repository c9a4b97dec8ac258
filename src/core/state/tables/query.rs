//! Read access to the state.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use hydrascale_proto::state::v1::{AlarmRow, ReserveNames, TokenKeysRow};
use hydrascale_types::tailcfg::DnsRecord;
use hydrascale_types::{MachineKey, NodeId, NodeKey, RegionId, ReplicaId, Timestamp, UserId};
use imbl::OrdMap;

use super::difference::changed_keys;
use crate::dns::extra_records::record_to_proto;
use crate::nodes::hostinfo;
use crate::{
    ApiKey, Directories, ExtraRecords, MapStream, Name, Node, PendingLogin, PolicyVersion,
    PreAuthKey, Replica, SshCheck, SshLogin, State, Tailnet, User, UserKey, Users, names,
};

/// Maximum number of pending interactive logins in the tailnet; a new login replaces the oldest.
/// Every client that reaches the server can start a login, so their memory is limited (headscale
/// has the same limit).
pub const MAX_PENDING_LOGINS: usize = 1024;

/// Maximum number of SSH logins in the tailnet that are pending or were decided recently; a new
/// login replaces the oldest decided one. Equal to the limit of interactive logins.
pub(crate) const MAX_SSH_CHECKS: usize = 1024;
/// Maximum time for which an approval of SSH logins is stored; no policy can set a longer one.
pub(crate) const SSH_APPROVAL_LIFE: Duration = Duration::from_hours(168);

impl State {
    /// Returns the nodes whose stream records differ in an earlier state; `None` if a replica may have
    /// changed, which concerns all of its records. It does not read the records that both share.
    pub fn map_streams_changed_since(&self, earlier: &Self) -> Option<Vec<NodeId>> {
        let changed = changed_keys(&earlier.map_streams, &self.map_streams);
        self.replicas.ptr_eq(&earlier.replicas).then(|| changed.collect())
    }

    /// Returns the users and groups that identity providers have provisioned.
    pub const fn scim(&self) -> &Directories {
        &self.scim
    }

    /// Returns the state of Tailnet Lock.
    pub const fn lock(&self) -> &crate::Lock {
        &self.lock
    }

    /// Returns the subjects and texts of the raised alarms, sorted by subject.
    pub fn alarms(&self) -> impl Iterator<Item = (&str, &str)> {
        self.alarm_rows().map(|alarm| (&*alarm.subject, &*alarm.text))
    }

    /// Returns the raised alarms, sorted by subject.
    pub fn alarm_rows(&self) -> impl Iterator<Item = &AlarmRow> {
        self.alarms.values().map(|row| &**row)
    }

    /// Returns the tailnet; `None` before the first command of the cluster.
    pub fn tailnet(&self) -> Option<&Tailnet> {
        self.tailnet.as_deref()
    }

    /// Returns true if a node has this ID, or may have had it.
    pub fn has_assigned(&self, id: NodeId) -> bool {
        self.tailnet().is_some_and(|tailnet| id.0 <= tailnet.last_node_id)
    }

    /// Returns the current time for expiry checks: the later of the local clock and the time up to
    /// which key expiries were announced. A replica with a slow clock must not treat a key as valid
    /// that has expired for the cluster.
    pub fn effective_now(&self, clock: Timestamp) -> Timestamp {
        let announced = self.tailnet().map(|tailnet| tailnet.announced_until);
        announced.map_or(clock, |announced| announced.max(clock))
    }

    /// Returns the Noise private key of the control plane as stored: 32 raw bytes, or the sealed
    /// key.
    pub fn noise_private_key(&self) -> Option<&[u8]> {
        let of_cluster = self.cluster_rows.as_ref().map(|rows| &rows.noise_private_key);
        let own = self.tailnet().map(|tailnet| &tailnet.noise_private_key);
        of_cluster.or(own).map(AsRef::as_ref)
    }

    /// Returns the key for [`crate::secret::hash_secret`].
    pub fn secret_pepper(&self) -> Option<&[u8; 32]> {
        self.tailnet().map(|tailnet| &tailnet.secret_pepper)
    }

    /// Returns the public ID of the tailnet. It is a hash of the pepper, the only random value
    /// that neither a restore nor a sealing key changes.
    pub fn stable_tailnet_id(&self) -> Option<String> {
        let hash = blake3::derive_key("hydrascale stable tailnet id", self.secret_pepper()?);
        Some(format!("T{}", data_encoding::HEXLOWER.encode(&hash[..12])))
    }

    /// Returns the keys of identity tokens; `None` before their first use.
    pub fn token_keys(&self) -> Option<&TokenKeysRow> {
        self.token_keys.as_deref()
    }

    /// Returns all users in ID order.
    pub fn users(&self) -> impl Iterator<Item = &Arc<User>> {
        self.users.rows.values()
    }

    /// Returns all users with their index.
    pub const fn indexed_users(&self) -> &Users {
        &self.users
    }

    /// Returns the user with this ID.
    pub fn user(&self, id: UserId) -> Option<&Arc<User>> {
        self.users.get(id)
    }

    /// Returns the users with this name in ID order: at most one local user, and any number from
    /// identity providers.
    pub fn users_by_name(&self, name: &str) -> impl Iterator<Item = &Arc<User>> {
        let found = self.users.find(UserKey::Name(name.to_owned()));
        let name = name.to_owned();
        found.filter(move |user| user.name == name)
    }

    /// Returns the user with this name: the local one, else the one of an identity provider if it
    /// is the only one.
    pub fn user_by_name(&self, name: &str) -> Option<&Arc<User>> {
        if let Some(local) = self.users_by_name(name).find(|user| user.provider.is_empty()) {
            return Some(local);
        }
        let mut users = self.users_by_name(name);
        users.next().filter(|_| users.next().is_none())
    }

    /// Returns the user with this `<issuer>/<subject>` at an identity provider.
    pub fn user_by_provider_id(&self, provider_id: &str) -> Option<&Arc<User>> {
        let key = UserKey::Identity(provider_id.to_owned());
        self.users.find(key).next()
    }

    /// Returns the nodes that advertise routes, or are or were app connectors, in ID order.
    pub fn nodes_offering_routes(&self) -> impl Iterator<Item = &Arc<Node>> {
        let ids = self.index.offering_routes.iter();
        ids.filter_map(|id| self.nodes.get(id))
    }

    /// Returns all nodes in ID order.
    pub fn nodes(&self) -> impl DoubleEndedIterator<Item = &Arc<Node>> {
        self.nodes.values()
    }

    /// Returns the number of nodes.
    pub fn node_count(&self) -> usize {
        self.nodes.len()
    }

    /// Returns the number of rows of the tables that grow with use, other than the nodes.
    pub fn row_counts(&self) -> [(&'static str, usize); 5] {
        [
            ("pre_auth_keys", self.pre_auth_keys.len()),
            ("api_keys", self.api_keys.len()),
            ("pending_logins", self.pending_logins.len()),
            ("policy_versions", self.policies.len()),
            ("audit_records", self.audit.records.len()),
        ]
    }

    /// Returns the node with this ID.
    pub fn node(&self, id: NodeId) -> Option<&Arc<Node>> {
        self.nodes.get(&id)
    }

    /// Returns the nodes with this machine key in ID order: one per owner.
    pub fn nodes_by_machine(&self, key: MachineKey) -> impl Iterator<Item = &Arc<Node>> {
        self.index.nodes_by_machine.get(key).filter_map(|id| self.nodes.get(id))
    }

    /// Returns the node with this machine key and owner; `None` as owner means the tagged node.
    pub fn node_by_machine_and_user(
        &self,
        key: MachineKey,
        user: Option<UserId>,
    ) -> Option<&Arc<Node>> {
        self.nodes_by_machine(key).find(|node| node.user_id == user)
    }

    /// Returns the nodes of this user in ID order.
    pub fn nodes_by_user(&self, user: UserId) -> impl Iterator<Item = &Arc<Node>> {
        self.index.nodes_by_user.get(user).filter_map(|id| self.nodes.get(id))
    }

    /// Returns the node with this node key.
    pub fn node_by_node_key(&self, key: &NodeKey) -> Option<&Arc<Node>> {
        self.index.node_by_key.get(key).and_then(|id| self.nodes.get(id))
    }

    /// Returns the node with this DNS label.
    pub fn node_by_given_name(&self, name: &str) -> Option<&Arc<Node>> {
        self.index.node_by_name.get(name).and_then(|id| self.nodes.get(id))
    }

    /// Returns the node with this tailnet address.
    pub fn node_by_ip(&self, ip: IpAddr) -> Option<&Arc<Node>> {
        self.index.node_by_ip.get(&ip).and_then(|id| self.nodes.get(id))
    }

    /// Returns the addresses of all nodes with their node IDs.
    pub const fn addresses(&self) -> &OrdMap<IpAddr, NodeId> {
        &self.index.node_by_ip
    }

    /// Returns all pre-auth keys in ID order.
    pub fn pre_auth_keys(&self) -> impl Iterator<Item = &Arc<PreAuthKey>> {
        self.pre_auth_keys.values()
    }

    /// Returns the pre-auth key with this ID.
    pub fn pre_auth_key(&self, id: u64) -> Option<&Arc<PreAuthKey>> {
        self.pre_auth_keys.get(&id)
    }

    /// Returns the pre-auth key with this public part.
    pub fn pre_auth_key_by_prefix(&self, prefix: &str) -> Option<&Arc<PreAuthKey>> {
        let id = self.index.pre_auth_key_by_prefix.get(prefix)?;
        self.pre_auth_keys.get(id)
    }

    /// Returns all API keys in ID order.
    pub fn api_keys(&self) -> impl Iterator<Item = &Arc<ApiKey>> {
        self.api_keys.values()
    }

    /// Returns the audit log. New records are not part of a [`crate::Change`].
    pub fn audit_log(&self) -> &crate::AuditLog {
        &self.audit
    }

    /// Returns the API key with this ID.
    pub fn api_key(&self, id: u64) -> Option<&Arc<ApiKey>> {
        self.api_keys.get(&id)
    }

    /// Returns the API key with this public part.
    pub fn api_key_by_prefix(&self, prefix: &str) -> Option<&Arc<ApiKey>> {
        self.index.api_key_by_prefix.get(prefix).and_then(|id| self.api_keys.get(id))
    }

    /// Returns all interactive logins that are pending or were decided recently, ordered by auth
    /// ID.
    pub fn pending_logins(&self) -> impl Iterator<Item = &Arc<PendingLogin>> {
        self.pending_logins.values()
    }

    /// Returns true if a new interactive login replaces the oldest one.
    pub fn has_max_pending_logins(&self) -> bool {
        self.index.logins_by_age.len() >= MAX_PENDING_LOGINS
    }

    /// Returns the interactive login with this auth ID.
    pub fn pending_login(&self, auth_id: &str) -> Option<&Arc<PendingLogin>> {
        self.pending_logins.get(auth_id)
    }

    /// Returns all SSH logins that are pending or were decided recently, ordered by auth ID.
    pub fn ssh_checks(&self) -> impl Iterator<Item = &Arc<SshCheck>> {
        self.ssh_checks.values()
    }

    /// Returns the SSH login with this auth ID.
    pub fn ssh_check(&self, auth_id: &str) -> Option<&Arc<SshCheck>> {
        self.ssh_checks.get(auth_id)
    }

    /// Returns all approvals of SSH logins, also those of former policy versions.
    pub fn ssh_approvals(&self) -> impl Iterator<Item = &crate::SshApproval> {
        self.ssh_approvals.values()
    }

    /// Returns the time at which this login was approved under the current policy version.
    pub fn ssh_approved_at(&self, login: &SshLogin) -> Option<Timestamp> {
        let approval = self.ssh_approvals.get(login)?;
        let counts = approval.policy_version == self.current_policy_version();
        counts.then_some(approval.approved_at)
    }

    /// Returns the newest map stream of each online node, ordered by node ID.
    pub fn map_streams(&self) -> impl Iterator<Item = &MapStream> {
        self.map_streams.values()
    }

    /// Returns the newest map stream of a node, if the node is online.
    pub fn map_stream(&self, id: NodeId) -> Option<&MapStream> {
        self.map_streams.get(&id)
    }

    /// Returns the online nodes whose newest map stream is or was on this replica, in ID order.
    pub fn nodes_on(&self, replica: ReplicaId) -> impl Iterator<Item = NodeId> + '_ {
        self.index.map_streams_by_replica.get(replica).copied()
    }

    /// Returns true if the node's newest map stream is open, or its grace period is not yet over.
    pub fn is_online(&self, id: NodeId) -> bool {
        self.map_streams.contains_key(&id)
    }

    /// Returns true if the node is online and the expiry of its key has not been announced. This is
    /// what administrators see: an expired node keeps its map stream, but has no peers.
    pub fn is_connected(&self, node: &Node) -> bool {
        self.is_online(node.id) && !node.is_expired(self.effective_now(Timestamp::default()))
    }

    /// Returns the time at which a node was last connected; `None` while it is connected.
    pub fn disconnected_since(&self, node: &Node) -> Option<Timestamp> {
        if self.is_connected(node) {
            return None;
        }
        let expired = node.expires_at.filter(|_| self.is_online(node.id));
        let last_seen = node.last_seen.unwrap_or(node.created_at);
        Some(expired.map_or(last_seen, |expired| expired.max(last_seen)))
    }

    /// Returns the current policy; `None` until one is set.
    pub fn policy(&self) -> Option<&Arc<PolicyVersion>> {
        self.policies.get_max().map(|(_, policy)| policy)
    }

    /// Returns the version of the current policy; 0 if there is none.
    pub fn current_policy_version(&self) -> u64 {
        self.policy().map_or(0, |policy| policy.version)
    }

    /// Returns the stored versions of the policy, oldest first.
    pub fn policy_versions(&self) -> impl DoubleEndedIterator<Item = &Arc<PolicyVersion>> {
        self.policies.values()
    }

    /// Returns this version of the policy, if it is stored.
    pub fn policy_version(&self, version: u64) -> Option<&Arc<PolicyVersion>> {
        self.policies.get(&version)
    }

    /// Returns the additional DNS records; `None` until a replica sets them from its file.
    pub fn extra_records(&self) -> Option<&ExtraRecords> {
        self.extra_records.as_deref().filter(|extra| extra.version > 0)
    }

    /// Returns the DNS records that administrators added, oldest first.
    pub fn added_dns_records(&self) -> &[DnsRecord] {
        self.extra_records.as_ref().map_or(&[], |extra| &extra.added)
    }

    /// Returns the names to which the configuration refers, as the leader has reported them.
    pub fn configured_names(&self) -> ReserveNames {
        let extra = self.extra_records.as_deref();
        extra.map_or_else(ReserveNames::default, |extra| ReserveNames {
            labels: extra.reserved_labels.iter().cloned().collect(),
            addresses: extra.reserved_addresses.iter().cloned().collect(),
            base_domain: extra.base_domain.clone(),
            aliases: Vec::from_iter(extra.configured_aliases.iter().map(record_to_proto)),
        })
    }

    /// Returns the reason for which no node can get this label, which is in lower case.
    pub fn reserved_because(&self, label: &str) -> Option<names::Reserved> {
        let is_published = self.references_to(&Name::Host(label.to_owned())).dns;
        let published = is_published.then_some(names::Reserved::Record);
        let service = self.services.with_label(label).map(|_| names::Reserved::Service);
        names::reserved_because(label).or(published).or(service)
    }

    /// Returns the replicas of the cluster in ID order, without removed ones.
    pub fn replicas(&self) -> impl Iterator<Item = &Arc<Replica>> {
        self.replicas.values().filter(|replica| replica.removed_at.is_none())
    }

    /// Returns the replica with this ID, unless it was removed.
    pub fn replica(&self, id: ReplicaId) -> Option<&Arc<Replica>> {
        self.replicas.get(&id).filter(|replica| replica.removed_at.is_none())
    }

    /// Returns the nodes with this home region, in ID order.
    pub fn nodes_by_home(&self, region: RegionId) -> impl Iterator<Item = &Arc<Node>> {
        self.index.nodes_by_home.get(region).filter_map(|id| self.nodes.get(id))
    }

    /// Returns the webhooks and their queues.
    pub const fn webhooks(&self) -> &crate::Webhooks {
        &self.webhooks
    }

    /// Returns the earliest deadline, at which the leader proposes a `Tick`; `None` if there is
    /// none.
    pub fn next_deadline(&self) -> Option<Timestamp> {
        if self.pending_nodes.is_empty() {
            self.index.deadlines.next()
        } else {
            Some(Timestamp::default())
        }
    }
}

impl Node {
    /// Returns true if the node is owned by its tags.
    pub fn is_tagged(&self) -> bool {
        !self.tags.is_empty()
    }

    /// Returns the time since which the node has been offline, if it is offline.
    pub fn last_contact(&self) -> Timestamp {
        let created_at = self.created_at;
        self.last_seen.map_or(created_at, |at| at.max(created_at))
    }

    /// Returns true if the node key has expired at this time.
    pub fn is_expired(&self, now: Timestamp) -> bool {
        self.expired_on_request || self.expires_at.is_some_and(|at| at <= now)
    }
}

impl PreAuthKey {
    /// Returns the time from which the retention of a key that was not revoked counts.
    pub fn ends_at(&self) -> Timestamp {
        let at = self.ended_at.or(self.expires_at);
        at.unwrap_or(self.created_at).max(self.created_at)
    }

    /// Returns true if nodes that register with the key are owned by its tags.
    pub fn is_tagged(&self) -> bool {
        !self.tags.is_empty()
    }

    /// Returns true if the key has expired; a key without an expiry is never valid.
    pub fn is_expired(&self, now: Timestamp) -> bool {
        self.expired_on_request || self.expires_at.is_none_or(|at| at <= now)
    }
}

impl PendingLogin {
    /// Returns the client's description of itself.
    pub fn hostinfo(&self) -> hydrascale_types::tailcfg::Hostinfo {
        hostinfo::decode_or_default(&self.hostinfo_json)
    }

    /// Returns the tags that the client requests (`tailcfg.Hostinfo.RequestTags`).
    pub fn requested_tags(&self) -> Vec<String> {
        self.hostinfo().request_tags
    }
}

impl ApiKey {
    /// Returns true if the key has expired.
    pub fn is_expired(&self, now: Timestamp) -> bool {
        self.expired_on_request || self.expires_at.is_some_and(|at| at <= now)
    }
}

//! Effects of an accepted login: a new node, or an existing one with a new node key and owner.

use std::sync::Arc;

use hydrascale_proto::state::v1::{Refusal, RefusalCode};
use hydrascale_types::{NodeId, Timestamp, UserId};

use super::admit::{Credential, Registration};
use crate::apply::result::refuse;
use crate::apply::txn::Txn;
use crate::nodes::hostinfo::{self, ParsedHostinfo};
use crate::{Entity, Node, PathsVersion, PreAuthKey, names, reason};

/// Login that the rules accept.
pub(crate) struct Admission<'a> {
    pub(crate) registration: &'a Registration<'a>,
    pub(crate) credential: &'a Credential<'a>,
    /// Owner of the node: a user, or else the tags.
    pub(crate) user_id: Option<UserId>,
    pub(crate) tags: Vec<String>,
}

impl Admission<'_> {
    fn is_ephemeral(&self) -> bool {
        self.registration.ephemeral || self.credential.key.is_some_and(|key| key.ephemeral)
    }
}

impl Txn<'_> {
    /// Renews the node, or adds one if there is none.
    pub(crate) fn store_login(
        &mut self,
        node: Option<&Node>,
        admission: &Admission<'_>,
        hostinfo: ParsedHostinfo,
    ) -> Result<NodeId, Refusal> {
        self.check_node_limits(node, admission.user_id, admission.credential.key)?;
        let is_gained = |tag: &&String| node.is_none_or(|node| !node.tags.contains(tag));
        self.work.add(admission.tags.len() * self.state.retired_tags().len());
        let mut gained = admission.tags.iter().filter(is_gained);
        if let Some(tag) = gained.find(|tag| self.state.retired_tags().contains(tag)) {
            return Err(refuse(RefusalCode::Precondition, reason::tag_retired(tag)));
        }
        self.use_key(admission.credential.key);
        self.close_logins_of(admission.registration.machine_key);
        match node {
            Some(node) => self.renew_node(node, admission),
            None => self.add_node(admission, hostinfo),
        }
    }

    /// Records the key, the caller or the user that has admitted a node.
    fn record_admission(&mut self, id: NodeId, credential: &Credential<'_>) {
        let key = credential.key.map(|key| Entity::AuthKey(key.id));
        let user =
            credential.user.filter(|_| credential.key.is_none_or(|auth_key| !auth_key.is_tagged()));
        let person = user.or_else(|| self.state.person_of(key.as_ref()?));
        let signed_in = user.filter(|_| self.caller.is_none()).map(Entity::User);
        let creator = key.or_else(|| self.caller_entity().cloned()).or(signed_in);
        self.record_creator(&Entity::Node(id), creator.as_ref(), person);
    }

    /// Refuses to count a node towards a user or a key that has reached its limit.
    pub(crate) fn check_node_limits(
        &self,
        node: Option<&Node>,
        user: Option<UserId>,
        key: Option<&PreAuthKey>,
    ) -> Result<(), Refusal> {
        let Some(settings) = self.state.settings() else {
            return Ok(());
        };
        let is_full = |max: u32, count: &dyn Fn() -> usize| max != 0 && count() >= max as usize;
        let full = |reason| Err(refuse(RefusalCode::NodeLimit, reason));
        let max = settings.nodes_per_user_max;
        if let Some(user) = user.filter(|id| node.is_none_or(|node| node.user_id != Some(*id)))
            && is_full(max, &|| self.state.nodes_by_user(user).count())
        {
            return full(reason::user_node_limit(max));
        }
        let max = settings.nodes_per_key_max;
        if max != 0 {
            self.work.add(self.state.nodes.len());
        }
        let has_key = |node: &Node| node.pre_auth_key_id == key.map(|key| key.id);
        if key.is_some()
            && !node.is_some_and(has_key)
            && is_full(max, &|| self.state.nodes().filter(|other| has_key(other)).count())
        {
            return full(reason::auth_key_node_limit(max));
        }
        Ok(())
    }

    fn use_key(&mut self, key: Option<&PreAuthKey>) {
        if let Some(key) = key.filter(|key| !key.reusable && !key.used) {
            self.put(PreAuthKey { used: true, ended_at: Some(self.now()), ..key.clone() });
        }
    }

    /// Handles a restart. A valid key that the node has not sent before counts as its key from now on,
    /// so that it is still a restart after the key has ended or the node got other tags.
    ///
    /// A single-use key that would change the owner stays unused: a forced login can begin like a
    /// restart, and needs the key for its second request.
    pub(crate) fn restart_node(
        &mut self,
        node: &Node,
        registration: &Registration<'_>,
        valid_key: Option<&PreAuthKey>,
        wanted: &[String],
    ) -> Result<NodeId, Refusal> {
        let key =
            valid_key.filter(|key| self.check_node_limits(Some(node), None, Some(key)).is_ok());
        self.use_key(key.filter(|key| !self.would_change_owner(node, key, wanted)));
        let node = Node {
            pre_auth_key_id: key.map(|key| key.id).or(node.pre_auth_key_id),
            ..node.clone()
        };
        self.update_known(node, registration)
    }

    /// Updates an existing node in place: it keeps its ID, and gets the new node key and the owner of
    /// the admission.
    fn renew_node(&mut self, old: &Node, admission: &Admission<'_>) -> Result<NodeId, Refusal> {
        let (registration, credential) = (admission.registration, admission.credential);
        let stays_tagged = old.is_tagged() && admission.user_id.is_none();
        let mut node = Node {
            node_key: registration.node_key,
            capver: registration.capver,
            register_method: credential.method,
            pre_auth_key_id: credential.key.map(|key| key.id).or(old.pre_auth_key_id),
            user_id: admission.user_id,
            tags: admission.tags.clone(),
            ephemeral: admission.is_ephemeral() || old.ephemeral && credential.key.is_none(),
            expires_at: match stays_tagged && !old.is_expired(self.now()) {
                true => old.expires_at,
                false => self.expiry(Some(old), admission),
            },
            ..old.clone()
        };
        self.record_admission(node.id, credential);
        self.replace_hostinfo(&mut node, registration.hostinfo_json)?;
        self.replace_localhost(&mut node);
        if !node.has_owner_of(old) {
            self.leave_owner(old, &mut node, admission)?;
        }
        node.awaits_approval &= !credential.approves(old);
        Ok(self.put_registered(node))
    }

    /// Removes what the node had under its former owner. If it has lost its access, it cannot hand
    /// its addresses and its name to another owner either: policies and certificates refer to them.
    fn leave_owner(
        &mut self,
        old: &Node,
        node: &mut Node,
        admission: &Admission<'_>,
    ) -> Result<(), Refusal> {
        node.revoke_grants();
        node.awaits_approval |= self.state.requires_device_approval();
        let was_cut_off = old.approval_revoked || old.is_expired(self.now()) && !old.logged_out;
        let is_same_user = !old.is_tagged() && old.user_id == admission.credential.user;
        if was_cut_off && !is_same_user {
            let registration = admission.registration;
            node.ipv4 = self.ipv4_of_pools(registration.address_pools, registration.entropy)?;
            node.ipv6 = self.next_ipv6(registration.entropy)?;
            let model = &node.hostinfo.device_model;
            node.given_name = self.free_label(&node.hostname, model, node);
            node.name_is_chosen = false;
        }
        Ok(())
    }

    fn add_node(
        &mut self,
        admission: &Admission<'_>,
        reported: ParsedHostinfo,
    ) -> Result<NodeId, Refusal> {
        let (registration, credential) = (admission.registration, admission.credential);
        let sibling = self.state.nodes_by_machine(registration.machine_key).next().cloned();
        let parsed = match &sibling {
            Some(sibling) => hostinfo::parse_replacement(registration.hostinfo_json, sibling)?,
            None => reported,
        };
        let home_derp = parsed.decoded.net_info.as_ref().and_then(|net| net.home_derp());
        let hostname = names::stored_hostname(&parsed.decoded.hostname);
        let mut node = Node {
            id: self.next_node_id()?,
            machine_key: registration.machine_key,
            node_key: registration.node_key,
            disco_key: None,
            user_id: admission.user_id,
            register_method: credential.method,
            given_name: String::new(),
            name_is_chosen: false,
            funnel_name: Box::default(),
            paths_version: PathsVersion::default(),
            has_predecessor: false,
            serial_numbers: None,
            scheduled_expiry: None,
            expiry_is_chosen: false,
            hostname,
            ipv4: self.ipv4_of_pools(registration.address_pools, registration.entropy)?,
            ipv6: self.next_ipv6(registration.entropy)?,
            hostinfo_json: parsed.json,
            hostinfo: Arc::new(parsed.decoded.into()),
            endpoints: Arc::new([]),
            home_derp,
            capver: registration.capver,
            tags: admission.tags.clone(),
            approved_routes: Vec::new(),
            routes_as_written: Vec::new(),
            routes_set_under: 0,
            auto_approved: Default::default(),
            withdrawn_routes: Vec::new(),
            declined_routes: Vec::new(),
            learned: None,
            awaits_approval: self.state.requires_device_approval() && !credential.is_preapproved(),
            approval_revoked: false,
            logged_out: false,
            owner_suspended: false,
            is_pending: false,
            expired_on_request: false,
            attributes: Default::default(),
            pre_auth_key_id: credential.key.map(|key| key.id),
            ephemeral: admission.is_ephemeral(),
            expires_at: self.expiry(None, admission),
            created_at: self.now(),
            last_seen: None,
        };
        let id = node.id;
        self.record_admission(id, credential);
        node.given_name = self.free_label(&node.hostname, &node.hostinfo.device_model, &node);
        node.has_predecessor = self.state.has_predecessor_of(&node);
        self.put_node(node);
        Ok(id)
    }

    /// Stores a node that just registered. The inactivity period of an ephemeral node starts again,
    /// so that the node is not deleted between its registration and its first map stream.
    pub(crate) fn put_registered(&mut self, mut node: Node) -> NodeId {
        let id = node.id;
        if node.ephemeral && !self.state.is_online(id) {
            node.last_seen = node.last_seen.max(Some(self.now()));
        }
        self.put_node(node);
        id
    }

    /// Returns the expiry of a login: the one that an administrator has chosen for the node, else
    /// the approver's, else that of the settings. The client can shorten all but the approver's.
    /// Tagged nodes do not expire.
    fn expiry(&self, old: Option<&Node>, admission: &Admission<'_>) -> Option<Timestamp> {
        admission.user_id?;
        let now = self.now();
        let chosen = old.filter(|node| {
            node.expiry_is_chosen
                && node.user_id == admission.user_id
                && node.scheduled_expiry.is_none_or(|at| at > now)
        });
        let lifetime = self.state.key_lifetime(admission.credential.method);
        let latest = match (chosen, admission.credential.expires_at) {
            (Some(node), _) => node.scheduled_expiry,
            (None, Some(at)) => return Some(at),
            (None, None) => lifetime.map(|life| now.saturating_add(life)),
        };
        let wanted = admission.registration.requested_expiry.filter(|at| *at > now);
        match (wanted, latest) {
            (Some(wanted), Some(latest)) => Some(wanted.min(latest)),
            (wanted, latest) => wanted.or(latest),
        }
    }

    fn next_node_id(&mut self) -> Result<NodeId, Refusal> {
        let id = self.with_tailnet(|tailnet| {
            tailnet.last_node_id += 1;
            NodeId(tailnet.last_node_id)
        })?;
        if id > NodeId::MAX {
            return Err(refuse(RefusalCode::Precondition, reason::node_ids_exhausted()));
        }
        Ok(id)
    }
}

//! Admission of clients, for all registration methods: creates a new node, or updates the existing
//! node with its new node key.

use std::sync::Arc;

use hydrascale_proto::state::v1::{Refusal, RefusalCode, RegisterMethod, TagGrant};

use super::result::{invalid, refuse};
use super::txn::Txn;
use crate::state::{Node, hostinfo, names};
use crate::types::{MachineKey, NodeId, NodeKey, Timestamp, UserId};

/// Registration data of a client, equal for all registration methods.
#[derive(Clone, Copy, Debug)]
pub(super) struct Registration<'a> {
    pub(super) machine_key: MachineKey,
    pub(super) node_key: NodeKey,
    pub(super) hostinfo_json: &'a [u8],
    pub(super) capver: u16,
    pub(super) ephemeral: bool,
    pub(super) requested_expiry: Option<Timestamp>,
    pub(super) entropy: u64,
    /// Requested tags that the policy allows.
    pub(super) tag_grant: Option<&'a TagGrant>,
}

/// Conditions under which a client is admitted.
#[derive(Clone, Debug)]
pub(super) struct Admission {
    pub(super) owner: Owner,
    pub(super) method: RegisterMethod,
    pub(super) pre_auth_key_id: Option<u64>,
    /// True if the node needs no device approval.
    pub(super) preapproved: bool,
    pub(super) ephemeral: bool,
    /// Expiry set by the approver. If absent, the client's request and the settings determine it.
    pub(super) expires_at: Option<Timestamp>,
}

/// Owner of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    User(UserId),
    Tags(Vec<String>),
}

/// Validates the keys and the capability version of a registration.
pub(super) fn read_keys(
    machine: &[u8],
    node: &[u8],
    capver: u32,
) -> Result<(MachineKey, NodeKey, u16), Refusal> {
    let machine = MachineKey::from_slice(machine).filter(|key| !key.is_zero());
    let node = NodeKey::from_slice(node).filter(|key| !key.is_zero());
    let machine = machine.ok_or_else(|| invalid("machine key is not 32 bytes, or zero"))?;
    let node = node.ok_or_else(|| invalid("node key is not 32 bytes, or zero"))?;
    let capver =
        u16::try_from(capver).map_err(|_| invalid(format!("capver {capver} is no u16")))?;
    Ok((machine, node, capver))
}

impl Txn<'_> {
    /// Checks that the node key belongs to no other node. A key in use by another machine is
    /// refused. A key that the same machine uses under another owner is treated as expired, so that
    /// the client generates a new one.
    pub(super) fn check_node_key(
        &self,
        registration: &Registration<'_>,
        existing: Option<&Node>,
    ) -> Result<(), Refusal> {
        match self.state.node_by_node_key(&registration.node_key) {
            Some(holder) if holder.machine_key != registration.machine_key => {
                Err(machine_mismatch())
            }
            Some(holder) if Some(holder.id) != existing.map(|node| node.id) => Err(refuse(
                RefusalCode::NodeExpired,
                format!(
                    "node key belongs to node {} of another owner: register with a new node key",
                    holder.id
                ),
            )),
            Some(_) | None => Ok(()),
        }
    }

    /// Returns the tags that the client requests, sorted and without duplicates. Each must be in
    /// `allowed` (the tags of the existing node and of the pre-auth key) or allowed by the policy.
    pub(super) fn requested_tags(
        &self,
        registration: &Registration<'_>,
        allowed: &[String],
    ) -> Result<Vec<String>, Refusal> {
        let parsed = hostinfo::parse(registration.hostinfo_json)?;
        let wanted = &parsed.decoded.request_tags;
        let granted = registration.tag_grant.map_or(&[][..], |grant| &grant.tags);
        let beyond: Vec<&str> = wanted
            .iter()
            .filter(|tag| !allowed.contains(tag))
            .map(String::as_str)
            .collect();
        if let Some(grant) = registration.tag_grant
            && !beyond.is_empty()
            && grant.policy_version != self.state.current_policy_version()
        {
            return Err(refuse(
                RefusalCode::Precondition,
                "the policy was changed in the meantime: try again",
            ));
        }
        let refused: Vec<&str> = beyond
            .into_iter()
            .filter(|tag| !granted.iter().any(|granted| granted == tag))
            .collect();
        if !refused.is_empty() {
            let message = names::tags_not_permitted(&refused);
            return Err(refuse(RefusalCode::Precondition, message));
        }
        Ok(names::checked_tags(wanted)?)
    }

    /// Updates an existing node in place: it keeps its ID and addresses, and gets the new node key.
    /// `untags` is true if the admission can replace the owner or the tags of a tagged node.
    pub(super) fn renew_node(
        &mut self,
        node: Node,
        registration: &Registration<'_>,
        admission: &Admission,
        untags: bool,
    ) -> Result<NodeId, Refusal> {
        let mut node = Node {
            node_key: registration.node_key,
            capver: registration.capver,
            register_method: admission.method,
            pre_auth_key_id: admission.pre_auth_key_id.or(node.pre_auth_key_id),
            awaits_approval: node.awaits_approval && !admission.preapproved,
            ephemeral: admission.ephemeral,
            ..node
        };
        let was_tagged = node.is_tagged();
        match &admission.owner {
            Owner::Tags(tags) if !was_tagged || untags => {
                node.tags.clone_from(tags);
                node.user_id = None;
                node.expires_at = None;
            }
            Owner::User(user) if !was_tagged || untags => {
                node.tags.clear();
                node.user_id = Some(*user);
                node.expires_at = self.expiry(registration, admission);
            }
            Owner::Tags(_) | Owner::User(_) => {}
        }
        if was_tagged && node.is_tagged() && node.is_expired(self.now()) {
            node.expires_at = None;
        }
        self.replace_hostinfo(&mut node, registration.hostinfo_json)?;
        self.replace_localhost(&mut node);
        Ok(self.put_registered(node))
    }

    pub(super) fn add_node(
        &mut self,
        registration: &Registration<'_>,
        admission: &Admission,
    ) -> Result<NodeId, Refusal> {
        let sibling = self
            .state
            .nodes_by_machine(registration.machine_key)
            .next()
            .cloned();
        let parsed = match &sibling {
            Some(sibling) => hostinfo::parse_replacement(registration.hostinfo_json, sibling)?,
            None => hostinfo::parse(registration.hostinfo_json)?,
        };
        let home_derp = parsed
            .decoded
            .net_info
            .as_ref()
            .and_then(|net| net.home_derp());
        let (user_id, tags) = match &admission.owner {
            Owner::User(user) => (Some(*user), Vec::new()),
            Owner::Tags(tags) => (None, tags.clone()),
        };
        let hostname = names::stored_hostname(&parsed.decoded.hostname);
        let node = Node {
            id: self.next_node_id()?,
            machine_key: registration.machine_key,
            node_key: registration.node_key,
            disco_key: None,
            user_id,
            register_method: admission.method,
            given_name: self.free_label(&hostname, &parsed.decoded.device_model, None),
            hostname,
            ipv4: self.next_ipv4(registration.entropy)?,
            ipv6: self.next_ipv6(registration.entropy)?,
            hostinfo_json: parsed.json,
            hostinfo: Arc::new(parsed.decoded.into()),
            endpoints: Arc::new([]),
            home_derp,
            capver: registration.capver,
            tags,
            approved_routes: Vec::new(),
            routes_set_under: 0,
            awaits_approval: self.state.requires_device_approval() && !admission.preapproved,
            owner_suspended: false,
            expired_on_request: false,
            attributes: Default::default(),
            pre_auth_key_id: admission.pre_auth_key_id,
            ephemeral: admission.ephemeral,
            expires_at: self.expiry(registration, admission),
            created_at: self.now(),
            last_seen: None,
        };
        let id = node.id;
        self.put_node(node);
        Ok(id)
    }

    /// Stores a node that just registered. The inactivity period of an ephemeral node starts again,
    /// so that the node is not deleted between its registration and its first map stream.
    pub(super) fn put_registered(&mut self, mut node: Node) -> NodeId {
        let id = node.id;
        if node.ephemeral && !self.state.is_online(id) {
            node.last_seen = node.last_seen.max(Some(self.now()));
        }
        self.put_node(node);
        id
    }

    /// Returns the expiry of a login: the one set by the approver, else the default of the settings
    /// or an earlier time requested by the client. Tagged nodes do not expire.
    fn expiry(&self, registration: &Registration<'_>, admission: &Admission) -> Option<Timestamp> {
        if matches!(admission.owner, Owner::Tags(_)) || admission.expires_at.is_some() {
            return admission.expires_at;
        }
        let now = self.now();
        let latest = self
            .state
            .node_expiry()
            .map(|life| now.saturating_add(life));
        let wanted = registration.requested_expiry.filter(|at| *at > now);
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
            return Err(refuse(RefusalCode::Precondition, "node ids are used up"));
        }
        Ok(id)
    }
}

pub(super) fn machine_mismatch() -> Refusal {
    refuse(
        RefusalCode::MachineMismatch,
        "node exists with a different machine key",
    )
}

//! A node and its stored form.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use bytes::Bytes;
use hydrascale_proto::state::v1::{self, RegisterMethod};
use hydrascale_types::{DiscoKey, MachineKey, NodeId, NodeKey, RegionId, Timestamp, UserId};
use ipnet::IpNet;

use super::hostinfo;
use crate::tables::Codec;
use crate::tables::codec::{array, encode, optional, region};
use crate::tables::convert::{endpoints_from_proto, endpoints_to_proto, timestamp};
use crate::tables::load_error::RowError;
use crate::{
    Change, HostinfoSummary, LearnedRoutes, NodeAttributes, NodeChange, PathsVersion, State,
};

/// Node of the tailnet (`tailcfg.Node`).
#[derive(Clone, Debug, PartialEq)]
pub struct Node {
    /// Unique ID, never reused.
    pub id: NodeId,
    /// Noise key of the client; never changes for a node.
    pub machine_key: MachineKey,
    /// WireGuard key of the current login.
    pub node_key: NodeKey,
    /// Path discovery key, once known.
    pub disco_key: Option<DiscoKey>,
    /// Owner; `None` for a tagged node.
    pub user_id: Option<UserId>,
    /// Method by which the node was registered.
    pub register_method: RegisterMethod,
    /// Host name reported by the client.
    pub hostname: String,
    /// DNS label, unique in the tailnet.
    pub given_name: String,
    /// True if an administrator chose the label, which then does not follow the host name.
    pub name_is_chosen: bool,
    /// Label and base domain that the node had when it turned Funnel on; empty while Funnel is off.
    pub funnel_name: Box<str>,
    /// True if the label got its number because of a node that this one may replace. The node can
    /// then get the label without the number also after that node is deleted.
    pub has_predecessor: bool,
    /// IPv4 address; absent if the tailnet has no IPv4 prefix.
    pub ipv4: Option<Ipv4Addr>,
    /// IPv6 address; absent if the tailnet has no IPv6 prefix.
    pub ipv6: Option<Ipv6Addr>,
    /// `tailcfg.Hostinfo` as stored: JSON with Go's field names.
    pub hostinfo_json: Arc<[u8]>,
    /// Decoded part of `hostinfo_json`; empty if the JSON is invalid.
    pub hostinfo: Arc<HostinfoSummary>,
    /// Endpoints reported by the client.
    pub endpoints: Arc<[Endpoint]>,
    /// Home region, once chosen.
    pub home_derp: Option<RegionId>,
    /// Version of the report that set the endpoints, the home region and the disco key.
    pub paths_version: PathsVersion,
    /// Capability version of the client.
    pub capver: u16,
    /// Tags in the form `tag:…`, sorted and unique.
    pub tags: Vec<String>,
    /// Routes approved by an administrator or by the policy, sorted and unique.
    pub approved_routes: Vec<IpNet>,
    /// [`Self::approved_routes`] as an administrator wrote them, only to show them again. Empty if
    /// the two lists are equal, or if the routes have changed in another way since.
    pub routes_as_written: Vec<String>,
    /// Version of the policy under which an administrator set [`Self::approved_routes`]; that
    /// version then approves no routes automatically. 0 if no administrator set the routes since
    /// the owner or the advertised routes last changed.
    pub routes_set_under: u64,
    /// Approved routes that no administrator has chosen, with the policy version that approved each.
    pub auto_approved: BTreeMap<IpNet, u64>,
    /// Routes that an administrator has withdrawn and not approved again, sorted and unique.
    pub withdrawn_routes: Vec<IpNet>,
    /// Like [`Self::withdrawn_routes`], for limited credentials. Only the policy is bound by them.
    pub declined_routes: Vec<IpNet>,
    /// Routes that it advertises as an app connector; `None` if it has no such routes and no domains.
    pub learned: Option<Arc<LearnedRoutes>>,
    /// Posture attributes and capabilities that were set for this node alone.
    pub attributes: NodeAttributes,
    /// Answer of the client to the request for its serial numbers.
    pub serial_numbers: Option<Arc<v1::SerialNumbers>>,
    /// True while the node waits for device approval.
    pub awaits_approval: bool,
    /// True while the node waits because an administrator took its approval away. Only an
    /// administrator can approve it again.
    pub approval_revoked: bool,
    /// True while the owner is suspended. Apply copies it from the user whenever it stores a node.
    pub owner_suspended: bool,
    /// True while a change to many nodes has not reached this one, which has no access until then.
    /// It is not part of the stored row.
    pub is_pending: bool,
    /// Pre-auth key with which the node registered.
    pub pre_auth_key_id: Option<u64>,
    /// True if the node is deleted some time after it went offline, or at once when it logs out.
    pub ephemeral: bool,
    /// Time at which the node key expires; `None` means never.
    pub expires_at: Option<Timestamp>,
    /// Expiry that an administrator has set. Until that time, no login extends the key beyond it.
    pub scheduled_expiry: Option<Timestamp>,
    /// True if an administrator has chosen the expiry under the current owner. Logins then get
    /// [`Self::scheduled_expiry`] until that time, or no expiry if there is no schedule.
    pub expiry_is_chosen: bool,
    /// True if an administrator or a logout expired the node key: no clock makes it valid again.
    pub expired_on_request: bool,
    /// True if the node key has expired only because the node logged out.
    pub logged_out: bool,
    /// Time of the first registration.
    pub created_at: Timestamp,
    /// Time at which the last map stream ended; `None` before the first one ended.
    pub last_seen: Option<Timestamp>,
}

/// Endpoint of a node, and how it was discovered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Endpoint {
    /// Address and port.
    pub addr: SocketAddr,
    /// `tailcfg.EndpointType`: 0 unknown, 1 local, 2 STUN, 3 port-mapped, 4 STUN with local port,
    /// 5 explicit.
    pub kind: u8,
}

impl Codec for Node {
    type Message = v1::NodeRow;

    fn to_bytes(&self) -> Bytes {
        encode(&v1::NodeRow {
            id: self.id.0,
            machine_key: self.machine_key.as_bytes().to_vec().into(),
            node_key: self.node_key.as_bytes().to_vec().into(),
            disco_key: self.disco_key.map(|key| key.as_bytes().to_vec()).unwrap_or_default().into(),
            user_id: self.user_id.map(|id| id.0),
            register_method: self.register_method.into(),
            hostname: self.hostname.clone(),
            given_name: self.given_name.clone(),
            name_is_chosen: self.name_is_chosen,
            funnel_name: self.funnel_name.to_string(),
            has_predecessor: self.has_predecessor,
            expiry_is_chosen: self.expiry_is_chosen,
            scheduled_expiry_ms: self.scheduled_expiry.map(|at| at.unix_ms()),
            ipv4: self.ipv4.map(|ip| ip.to_string()).unwrap_or_default(),
            ipv6: self.ipv6.map(|ip| ip.to_string()).unwrap_or_default(),
            hostinfo_json: self.hostinfo_json.to_vec().into(),
            endpoints: Some(endpoints_to_proto(&self.endpoints)),
            home_derp: self.home_derp.map_or(0, |id| u32::from(id.0)),
            paths_version: self.paths_version.is_set().then(|| self.paths_version.into()),
            capver: u32::from(self.capver),
            tags: self.tags.clone(),
            approved_routes: self.approved_routes.iter().map(ToString::to_string).collect(),
            pre_auth_key_id: self.pre_auth_key_id,
            ephemeral: self.ephemeral,
            expires_at_ms: self.expires_at.map(|at| at.unix_ms()),
            expired_on_request: self.expired_on_request,
            approval_revoked: self.approval_revoked,
            logged_out: self.logged_out,
            created_at_ms: self.created_at.unix_ms(),
            last_seen_ms: self.last_seen.map(|at| at.unix_ms()),
            routes_as_written: self.routes_as_written.clone(),
            routes_set_under: self.routes_set_under,
            auto_approved: Vec::from_iter(self.auto_approved.iter().map(|(route, version)| {
                v1::AutoApproval { route: route.to_string(), policy_version: *version }
            })),
            withdrawn_routes: Vec::from_iter(self.withdrawn_routes.iter().map(ToString::to_string)),
            declined_routes: Vec::from_iter(self.declined_routes.iter().map(ToString::to_string)),
            learned: self.learned.as_deref().map(Into::into),
            attributes: self.attributes.0.to_vec(),
            serial_numbers: self.serial_numbers.as_deref().cloned(),
            awaits_approval: self.awaits_approval,
            owner_suspended: self.owner_suspended,
        })
    }

    fn from_message(row: v1::NodeRow) -> Result<Self, RowError> {
        let none = v1::Endpoints::default();
        let endpoints = endpoints_from_proto(row.endpoints.as_ref().unwrap_or(&none));
        let routes = |texts: &[String]| {
            let routes: Result<Vec<_>, _> = texts.iter().map(|route| route.parse()).collect();
            routes.map_err(|_| RowError::Field("routes"))
        };
        let auto_approved = row
            .auto_approved
            .iter()
            .map(|approval| Some((approval.route.parse().ok()?, approval.policy_version)))
            .collect::<Option<BTreeMap<IpNet, u64>>>();
        let learned = row.learned.as_ref().map(LearnedRoutes::try_from).transpose();
        Ok(Self {
            id: NodeId(row.id),
            machine_key: MachineKey::from_bytes(array("machine_key", &row.machine_key)?),
            node_key: NodeKey::from_bytes(array("node_key", &row.node_key)?),
            disco_key: optional(&row.disco_key, |key| {
                array("disco_key", key).map(DiscoKey::from_bytes)
            })?,
            user_id: row.user_id.map(UserId),
            register_method: row.register_method(),
            ipv4: address("ipv4", &row.ipv4)?,
            ipv6: address("ipv6", &row.ipv6)?,
            hostinfo: Arc::new(hostinfo::decode_or_default(&row.hostinfo_json).into()),
            hostinfo_json: row.hostinfo_json.as_ref().into(),
            endpoints: endpoints.map_err(|_| RowError::Field("endpoints"))?,
            home_derp: region("home_derp", row.home_derp)?,
            paths_version: row.paths_version.unwrap_or_default().into(),
            capver: u16::try_from(row.capver).map_err(|_| RowError::Field("capver"))?,
            approved_routes: routes(&row.approved_routes)?,
            withdrawn_routes: routes(&row.withdrawn_routes)?,
            declined_routes: routes(&row.declined_routes)?,
            routes_as_written: row.routes_as_written,
            routes_set_under: row.routes_set_under,
            auto_approved: auto_approved.ok_or(RowError::Field("auto_approved"))?,
            learned: learned.map_err(|_| RowError::Field("learned"))?.map(Arc::new),
            attributes: NodeAttributes(row.attributes.into()),
            serial_numbers: row.serial_numbers.map(Arc::new),
            awaits_approval: row.awaits_approval,
            approval_revoked: row.approval_revoked,
            logged_out: row.logged_out,
            owner_suspended: row.owner_suspended,
            is_pending: false,
            hostname: row.hostname,
            given_name: row.given_name,
            name_is_chosen: row.name_is_chosen,
            funnel_name: row.funnel_name.into(),
            has_predecessor: row.has_predecessor,
            expiry_is_chosen: row.expiry_is_chosen,
            scheduled_expiry: timestamp(row.scheduled_expiry_ms),
            tags: row.tags,
            pre_auth_key_id: row.pre_auth_key_id,
            ephemeral: row.ephemeral,
            expires_at: timestamp(row.expires_at_ms),
            expired_on_request: row.expired_on_request,
            created_at: Timestamp::from_unix_ms(row.created_at_ms),
            last_seen: timestamp(row.last_seen_ms),
        })
    }
}

impl State {
    pub(crate) fn index_node(&mut self, id: &NodeId, old: Option<&Node>, new: Option<&Node>) {
        self.index.move_node(*id, old, new);
        self.count_node_for_owner(*id, old, new);
        self.index_synced_attributes(*id, old, new);
        self.refresh_node_deadlines(*id);
    }

    pub(crate) fn validate_node(&self, node: &Node) -> Result<(), RowError> {
        if let Some((field, _)) = self.index.conflict(node) {
            return Err(RowError::Conflict(field));
        }
        node.user_id.map_or(Ok(()), |id| self.require_user(id))
    }

    /// Fails if a stored row refers to a node that does not exist.
    pub(crate) fn require_node(&self, id: NodeId) -> Result<(), RowError> {
        self.node(id).map(|_| ()).ok_or(RowError::Missing("node_id"))
    }
}

impl Change {
    pub(crate) fn mark_node(&mut self, before: &State, id: &NodeId, new: Option<&Node>) {
        match (before.node(*id), new) {
            (None, Some(_)) => self.node(*id, NodeChange::ADDED),
            (Some(old), Some(new)) => {
                self.node(*id, NodeChange::between(old, new));
                if old.node_key != new.node_key {
                    self.retired_node_keys.insert(old.node_key);
                }
            }
            (old, None) => {
                self.node(*id, NodeChange::REMOVED);
                self.retired_node_keys.extend(old.map(|node| node.node_key));
            }
        }
    }
}

fn address<T: std::str::FromStr>(field: &'static str, text: &str) -> Result<Option<T>, RowError> {
    if text.is_empty() {
        return Ok(None);
    }
    text.parse().map(Some).map_err(|_| RowError::Field(field))
}

//! A node and its stored form.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use hydrascale_proto::state::v1::RegisterMethod;
use hydrascale_types::{DiscoKey, MachineKey, NodeId, NodeKey, RegionId, Timestamp, UserId};
use ipnet::IpNet;

use crate::{HostinfoSummary, LearnedRoutes, NodeAttributes};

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
    /// Routes that an administrator has withdrawn and not approved again, sorted and unique.
    pub withdrawn_routes: Vec<IpNet>,
    /// Routes that it advertises as an app connector; `None` if it has no such routes and no domains.
    pub learned: Option<Arc<LearnedRoutes>>,
    /// Posture attributes and capabilities that were set for this node alone.
    pub attributes: NodeAttributes,
    /// True while the node waits for device approval.
    pub awaits_approval: bool,
    /// True while the node waits because an administrator took its approval away. Only an
    /// administrator can approve it again.
    pub approval_revoked: bool,
    /// True while the owner is suspended. Apply copies it from the user whenever it stores a node.
    pub owner_suspended: bool,
    /// Pre-auth key with which the node registered.
    pub pre_auth_key_id: Option<u64>,
    /// True if the node is deleted some time after it went offline, or at once when it logs out.
    pub ephemeral: bool,
    /// Time at which the node key expires; `None` means never.
    pub expires_at: Option<Timestamp>,
    /// Expiry that an administrator has set. Until that time, no login extends the key beyond it.
    pub scheduled_expiry: Option<Timestamp>,
    /// True if an administrator or a logout ended the node key: it is expired at any time.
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

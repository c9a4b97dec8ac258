//! Decoded rows, as [`super::State`] stores them in memory and readers get them.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use hydrascale_proto::state::v1::{AccessRequest, ConfigSummary};
pub use hydrascale_proto::state::v1::{RefreshDenial, RegisterMethod, SuspendedBy, UserRole};
use hydrascale_types::tailcfg::DnsRecord;
use hydrascale_types::{
    DiscoKey, MachineKey, NodeId, NodeKey, RegionId, ReplicaId, Timestamp, UserId,
};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};

use super::attributes::NodeAttributes;
use super::duplicates::Processes;
use super::hostinfo::HostinfoSummary;
use super::learned_routes::LearnedRoutes;
use super::lifetimes::MaxLifetimes;

/// Person or service account that owns nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct User {
    /// Unique ID, never reused.
    pub id: UserId,
    /// Name, unique among local users.
    pub name: String,
    /// Name shown in user interfaces; may be empty.
    pub display_name: String,
    /// E-mail address; may be empty.
    pub email: String,
    /// URL of the profile picture; may be empty.
    pub picture_url: String,
    /// `""` for local users, `"oidc"` for users of an identity provider.
    pub provider: String,
    /// `<issuer>/<subject>` at the identity provider; empty for local users.
    pub provider_id: String,
    /// Time at which the user was created.
    pub created_at: Timestamp,
    /// Role, matched by `autogroup:admin` and similar groups of the policy.
    pub role: UserRole,
    /// Groups at the identity provider, each as `NAME@PROVIDER`.
    pub groups: BTreeSet<String>,
    /// Sources that have suspended the user.
    pub suspended_by: BTreeSet<SuspendedBy>,
    /// Cause of the suspension by the provider.
    pub denial: RefreshDenial,
    /// End of the grace period that the user got. It stays while the user is suspended by that end.
    pub grace_until: Option<Timestamp>,
    /// True from the import of a provider's user until the first login: `provider_id` is headscale's.
    pub imported: bool,
    /// Requests for access, and the access that they give, the oldest first.
    pub access: Vec<AccessRequest>,
    /// Name that the provider has sent, if the user could not get it.
    pub claimed_name: String,
    /// Trusted e-mail address that the provider has sent, if the user could not get it.
    pub claimed_email: String,
    /// Issuer whose first account with the user's e-mail address gets this user; may be empty.
    pub awaited_issuer: String,
    /// True if an administrator has joined the user to its account.
    pub is_linked: bool,
}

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

/// Key with which nodes register without interaction of a user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PreAuthKey {
    /// Unique ID, never reused.
    pub id: u64,
    /// Public part, 12 hex digits unless the key was imported.
    pub prefix: String,
    /// Hash of the secret part, or [`super::secret::UNVERIFIED`].
    pub secret_hash: [u8; 32],
    /// headscale's hash of an imported key; empty for other keys.
    pub imported_hash: String,
    /// Owner of the nodes that register with the key. For a tagged key, the user who created it, if
    /// any.
    pub user_id: Option<UserId>,
    /// True if more than one node can register with the key.
    pub reusable: bool,
    /// True if nodes that register with the key are ephemeral.
    pub ephemeral: bool,
    /// True if nodes that register with the key need no device approval.
    pub preapproved: bool,
    /// True if its nodes cannot request the tags that its user owns, because its creator may not
    /// give them.
    pub requests_no_tags: bool,
    /// True if a node registered with the key; always false for reusable keys.
    pub used: bool,
    /// Time of that registration, or of the import of a key that was already used or expired.
    pub ended_at: Option<Timestamp>,
    /// True if an administrator revoked the key.
    pub revoked: bool,
    /// Time of the revocation; `None` if it is not known.
    pub revoked_at: Option<Timestamp>,
    /// Text for administrators; may be empty.
    pub description: String,
    /// Encrypted text of a key that headscale stored as plaintext, for the export; otherwise empty.
    pub encrypted_key: Vec<u8>,
    /// Time at which the key expires; `None` means at once, as in headscale's API.
    pub expires_at: Option<Timestamp>,
    /// True if an administrator ended the key: it is expired at any time.
    pub expired_on_request: bool,
    /// Time at which the key was created.
    pub created_at: Timestamp,
    /// Tags of the nodes that register with the key.
    pub tags: Vec<String>,
    /// Caller that created the key; empty if it is unknown.
    pub creator: String,
}

/// Key for the REST API.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ApiKey {
    /// Unique ID, never reused.
    pub id: u64,
    /// Public part, 12 hex digits unless the key was imported.
    pub prefix: String,
    /// Hash of the secret part, or [`super::secret::UNVERIFIED`].
    pub secret_hash: [u8; 32],
    /// headscale's hash of an imported key; empty for other keys.
    pub imported_hash: String,
    /// Time at which the key expires; `None` means never.
    pub expires_at: Option<Timestamp>,
    /// True if an administrator ended the key: it is expired at any time.
    pub expired_on_request: bool,
    /// Time at which the key was created.
    pub created_at: Timestamp,
    /// Time of the last recorded request with the key.
    pub last_used_at: Option<Timestamp>,
    /// Scopes that limit the key; empty means all rights except those on secrets.
    pub scopes: Vec<String>,
    /// User of an imported key, who owns the untagged pre-auth keys that it creates in API v2.
    pub owner_id: Option<UserId>,
    /// User whose current role limits the key.
    pub user_id: Option<UserId>,
    /// Purpose of the key; for a session, the address and host that signed in.
    pub description: String,
    /// Caller that created the key; empty if it is unknown.
    pub creator: String,
    /// True if a sign-in issued the key.
    pub is_session: bool,
    /// True if the key is a sign-in link: it works once, to get a session with its rights.
    pub is_link: bool,
}

/// Interactive login that is pending approval or was decided recently.
#[derive(Clone, Debug, PartialEq)]
pub struct PendingLogin {
    /// `hskey-authreq-` and 24 hex digits.
    pub auth_id: String,
    /// Noise key of the client.
    pub machine_key: MachineKey,
    /// Node key that the node gets on approval.
    pub node_key: NodeKey,
    /// `tailcfg.Hostinfo` as JSON.
    pub hostinfo_json: Arc<[u8]>,
    /// Capability version of the client.
    pub capver: u16,
    /// True if the client requested an ephemeral node.
    pub ephemeral: bool,
    /// Key expiry requested by the client.
    pub requested_expiry: Option<Timestamp>,
    /// Time at which the login started; it expires after [`Settings::login_ttl`].
    pub created_at: Timestamp,
    /// Node that was created or updated by the approval.
    pub approved_node: Option<NodeId>,
    /// True if an administrator rejected the login.
    pub rejected: bool,
    /// Address from which the client started the login.
    pub source: Option<IpAddr>,
}

/// SSH login that is pending approval or was decided recently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SshCheck {
    /// `hskey-authreq-` and 24 hex digits; different from the ID of every interactive login.
    pub auth_id: String,
    /// Node from which the user logs in.
    pub src: NodeId,
    /// Node to which the user logs in.
    pub dst: NodeId,
    /// Local user at the destination; empty for a sign-in to its web client.
    pub local_user: String,
    /// Time at which the login started; it expires after [`Settings::login_ttl`].
    pub created_at: Timestamp,
    /// Decision: true if approved, false if rejected, `None` while pending.
    pub approved: Option<bool>,
}

impl SshCheck {
    /// Returns true if this is a sign-in to the web client of the destination.
    pub fn is_for_web_client(&self) -> bool {
        self.local_user.is_empty()
    }

    /// Returns the key under which an approval is stored.
    pub fn login(&self) -> SshLogin {
        SshLogin { src: self.src, dst: self.dst, local_user: self.local_user.clone() }
    }
}

/// Source, destination and local user of an SSH login. One approval is valid for all logins with
/// equal values.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SshLogin {
    /// Node from which the user logs in.
    pub src: NodeId,
    /// Node to which the user logs in.
    pub dst: NodeId,
    /// Local user at the destination.
    pub local_user: String,
}

/// Approval of SSH logins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SshApproval {
    /// Approved login. The row of the destination may have been deleted.
    pub login: SshLogin,
    /// Time of the approval.
    pub approved_at: Timestamp,
    /// Version of the policy at that time; the approval is not valid under another version.
    pub policy_version: u64,
}

/// Number that orders the map streams of all nodes: log position of the command that opened the
/// stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MapStreamNo {
    /// Log index.
    pub index: u64,
    /// Position inside a batch.
    pub position: u32,
}

/// Newest map stream of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MapStream {
    /// Node that opened the stream.
    pub node_id: NodeId,
    /// Number of the stream; later streams have greater numbers.
    pub no: MapStreamNo,
    /// Replica that serves the stream.
    pub replica: ReplicaId,
    /// Incarnation of that replica when the stream opened.
    pub incarnation: u64,
    /// Time at which the stream opened.
    pub opened_at: Timestamp,
    /// Time at which the stream closed; the node stays online for a grace period after it.
    pub closed_at: Option<Timestamp>,
    /// Client processes of this stream and of those before it.
    pub processes: Processes,
}

/// Version of the policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyVersion {
    /// Version number, counting from 1; the greatest is in force.
    pub version: u64,
    /// Text as written, including comments.
    pub text: String,
    /// User or program that set the policy.
    pub author: String,
    /// Time at which the version was set.
    pub created_at: Timestamp,
    /// Reason for the change; may be empty.
    pub comment: String,
}

/// DNS records that clients get in addition to the names of the nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExtraRecords {
    /// Number of changes of the records so far.
    pub version: u64,
    /// Records in the order in which they were set.
    pub records: Vec<DnsRecord>,
    /// Records that administrators added, oldest first. They do not count for the version.
    pub added: Vec<DnsRecord>,
    /// Aliases of the configuration or its file of records, as the leader has reported them.
    pub configured_aliases: Vec<DnsRecord>,
    /// Labels of the base domain to which the configuration refers.
    pub reserved_labels: BTreeSet<String>,
    /// Addresses of the records and name servers in the configuration.
    pub reserved_addresses: BTreeSet<String>,
    /// Domain of the nodes' names.
    pub base_domain: String,
}

/// Replica, as it announced itself.
#[derive(Clone, Debug, PartialEq)]
pub struct Replica {
    /// Unique ID, never reused.
    pub id: ReplicaId,
    /// Boot counter, stored durably by the replica.
    pub incarnation: u64,
    /// Configured name.
    pub name: String,
    /// Version of the program.
    pub version: String,
    /// Lowest and highest feature level that the program supports.
    pub levels: (u32, u32),
    /// Digest of the configuration that must be equal on all replicas.
    pub config_digest: String,
    /// Summary of its configuration, if it has announced one.
    pub config: Option<ConfigSummary>,
    /// Relay of the replica, if it runs one.
    pub relay: Option<Relay>,
    /// DERP region assigned to the relay; never changes.
    pub region_id: Option<RegionId>,
    /// Time since which the leader considers the replica dead; `None` if it is alive.
    pub down_since: Option<Timestamp>,
    /// Time since which the replica is drained: it has no clients and must not lead.
    pub drained_since: Option<Timestamp>,
    /// True if the replica announced that it is about to stop, and has not started again.
    pub stopping: bool,
    /// True from a short silence of the replica until it has answered steadily again. Clients
    /// meanwhile dial other relays before its relay.
    pub relay_silent: bool,
    /// Last configuration of a relay that no longer runs, for nodes that still have it as home
    /// region.
    pub retired_relay: Option<Relay>,
    /// Time at which the replica was removed from the cluster. The row stays, because IDs are never
    /// reused.
    pub removed_at: Option<Timestamp>,
    /// Earlier incarnations with their end times, while nodes with map streams of theirs are
    /// online.
    pub ended: Vec<(u64, Timestamp)>,
}

/// Public address data of a replica's relay (`tailcfg.DERPNode`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Relay {
    /// Region code; empty means derived from the replica's name.
    pub region_code: String,
    /// Region name; empty means derived from the replica's name.
    pub region_name: String,
    /// DNS name or address that clients connect to.
    pub hostname: String,
    /// IPv4 address; `""` means DNS lookup, `"none"` disables IPv4.
    pub ipv4: String,
    /// IPv6 address; `""` means DNS lookup, `"none"` disables IPv6.
    pub ipv6: String,
    /// TCP port of DERP.
    pub derp_port: u16,
    /// UDP port of STUN; -1 disables it.
    pub stun_port: i32,
    /// `sha256-raw:<hex>` pins a self-signed certificate.
    pub cert_name: String,
    /// True if clients skip certificate checks: for demo and tests only.
    pub insecure_for_tests: bool,
    /// True if `/generate_204` is served on port 80.
    pub can_port_80: bool,
    /// Curve25519 key of the relay.
    pub public_key: [u8; 32],
}

/// Part of the configuration that apply needs, replicated through the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Prefix from which nodes get IPv4 addresses.
    pub ipv4_prefix: Option<Ipv4Net>,
    /// Prefix from which nodes get IPv6 addresses.
    pub ipv6_prefix: Option<Ipv6Net>,
    /// True if addresses are allocated at random instead of sequentially.
    pub random_allocation: bool,
    /// Time offline after which an ephemeral node is deleted.
    pub ephemeral_inactivity: Duration,
    /// Default lifetime of a node key; `None` means unlimited.
    pub node_expiry: Option<Duration>,
    /// Time for which an interactive login or an SSH login can be pending.
    pub login_ttl: Duration,
    /// Time for which a node stays online after its map stream closed.
    pub stream_grace: Duration,
    /// Time for which a node stays online after its replica died.
    pub replica_grace: Duration,
    /// Number of nodes above which a login adds no node to a user; 0 means unlimited.
    pub nodes_per_user_max: u32,
    /// The same for the nodes that registered with one pre-auth key.
    pub nodes_per_key_max: u32,
    /// Maximum lifetimes of credentials.
    pub max_lifetimes: MaxLifetimes,
    /// Absence after which the cluster deletes a node; `None` means never.
    pub prune_after: Option<Duration>,
    /// True if an ephemeral node gets the label of the node that it replaces.
    pub reuses_names: bool,
}

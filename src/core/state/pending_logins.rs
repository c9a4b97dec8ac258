//! Interactive logins of nodes.

use std::net::IpAddr;
use std::sync::Arc;

use hydrascale_types::{MachineKey, NodeId, NodeKey, Timestamp};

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
    /// Time at which the login started; it expires after [`crate::Settings::login_ttl`].
    pub created_at: Timestamp,
    /// Node that was created or updated by the approval.
    pub approved_node: Option<NodeId>,
    /// True if an administrator rejected the login.
    pub rejected: bool,
    /// Address from which the client started the login.
    pub source: Option<IpAddr>,
}

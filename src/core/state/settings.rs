//! Settings of a tailnet.

use std::time::Duration;

use ipnet::{Ipv4Net, Ipv6Net};

use crate::MaxLifetimes;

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

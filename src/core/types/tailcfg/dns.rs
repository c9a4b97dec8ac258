//! DNS configuration in a netmap: `tailcfg.DNSConfig` and `dnstype.Resolver`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::is_default;

/// `tailcfg.DNSConfig`. Replaces the whole DNS configuration of the client.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DnsConfig {
    /// Resolvers for all names without a route; they replace the resolvers of the host.
    #[serde(skip_serializing_if = "is_default")]
    pub resolvers: Vec<Resolver>,
    /// Domain suffix without leading dot to its resolvers. With an empty list, the client answers
    /// from node names and `extra_records`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub routes: Option<BTreeMap<String, Vec<Resolver>>>,
    /// Resolvers for when the exit node in use cannot answer DNS queries.
    #[serde(skip_serializing_if = "is_default")]
    pub fallback_resolvers: Vec<Resolver>,
    /// Search list, without trailing dots.
    #[serde(skip_serializing_if = "is_default")]
    pub domains: Vec<String>,
    /// True if MagicDNS is on.
    #[serde(skip_serializing_if = "is_default")]
    pub proxied: bool,
    /// Names for which the node can request TLS certificates.
    #[serde(skip_serializing_if = "is_default")]
    pub cert_domains: Vec<String>,
    /// Additional DNS records.
    #[serde(skip_serializing_if = "is_default")]
    pub extra_records: Vec<DnsRecord>,
    /// Names that the node does not resolve for clients that use it as exit node.
    #[serde(skip_serializing_if = "is_default")]
    pub exit_node_filtered_set: Vec<String>,
}

/// `dnstype.Resolver`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Resolver {
    /// Address, address and port, or URL.
    #[serde(skip_serializing_if = "is_default")]
    pub addr: String,
    /// Addresses of the resolver's own host name.
    #[serde(skip_serializing_if = "is_default")]
    pub bootstrap_resolution: Vec<String>,
    /// True if the resolver stays in use with an exit node (capver 125).
    #[serde(skip_serializing_if = "is_default")]
    pub use_with_exit_node: bool,
}

/// `tailcfg.DNSRecord`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DnsRecord {
    /// Fully qualified name.
    pub name: String,
    /// `A` or `AAAA`; empty means that the type follows from the value.
    #[serde(skip_serializing_if = "is_default")]
    pub r#type: String,
    /// Address as text.
    pub value: String,
}

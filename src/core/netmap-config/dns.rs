//! Configured name resolution.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use serde::Serialize;

/// Start of the name of an ACME DNS-01 challenge; the name of the certificate follows.
pub const CHALLENGE_PREFIX: &str = "_acme-challenge.";

/// Section `dns` of the configuration file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct DnsConfig {
    /// True if clients resolve names of the tailnet (`dns.magic_dns`).
    pub magic_dns: bool,
    /// Domain of the nodes' names, in lower case, without a dot at either end; empty means none.
    pub base_domain: String,
    /// True if clients use `global` instead of their local resolvers (`dns.override_local_dns`).
    pub override_local_dns: bool,
    /// Resolvers for all domains: addresses or https URLs.
    pub global: Vec<String>,
    /// Resolvers for specific domains, by domain.
    pub split: BTreeMap<String, Vec<String>>,
    /// Search domains after the base domain.
    pub search_domains: Vec<String>,
    /// Additional records, which clients answer locally (`dns.extra_records`).
    pub extra_records: Vec<ExtraRecord>,
    /// True if the additional records come from the state, which replicas read from their files
    /// (`dns.extra_records_path`).
    pub extra_records_in_state: bool,
    /// True if nodes can get certificates for their names (`dns.certificates.provider`).
    pub certificates: bool,
}

/// Additional DNS record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ExtraRecord {
    /// Fully qualified name, in lower case, without a dot at either end.
    pub name: String,
    /// Record type: `A`, `AAAA` or `ALIAS`.
    #[serde(rename = "type")]
    pub kind: String,
    /// Address as text, or the target of an alias.
    pub value: String,
}

/// Returns true if Tailscale's Rust client accepts the address of a name server.
pub fn rust_client_takes_resolver(address: &str) -> bool {
    address.contains("://")
        || address.parse::<IpAddr>().is_ok()
        || address.parse::<SocketAddr>().is_ok()
}

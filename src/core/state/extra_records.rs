//! DNS records other than the names of nodes.

use std::collections::BTreeSet;

use hydrascale_types::tailcfg::DnsRecord;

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

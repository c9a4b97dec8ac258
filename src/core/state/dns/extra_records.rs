//! DNS records other than the names of nodes.

pub(crate) mod apply;

use std::collections::BTreeSet;

use bytes::Bytes;
use hydrascale_proto::state::v1;
use hydrascale_types::tailcfg::DnsRecord;

use crate::tables::Codec;
use crate::tables::codec::encode;
use crate::tables::load_error::RowError;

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

impl Codec for ExtraRecords {
    type Message = v1::ExtraRecordsRow;

    fn to_bytes(&self) -> Bytes {
        encode(&v1::ExtraRecordsRow {
            version: self.version,
            records: self.records.iter().map(record_to_proto).collect(),
            reserved_labels: self.reserved_labels.iter().cloned().collect(),
            reserved_addresses: self.reserved_addresses.iter().cloned().collect(),
            base_domain: self.base_domain.clone(),
            configured_aliases: self.configured_aliases.iter().map(record_to_proto).collect(),
            added: self.added.iter().map(record_to_proto).collect(),
        })
    }

    fn from_message(row: v1::ExtraRecordsRow) -> Result<Self, RowError> {
        Ok(Self {
            version: row.version,
            records: row.records.into_iter().map(record_from_proto).collect(),
            reserved_labels: row.reserved_labels.into_iter().collect(),
            reserved_addresses: row.reserved_addresses.into_iter().collect(),
            base_domain: row.base_domain,
            configured_aliases: Vec::from_iter(
                row.configured_aliases.into_iter().map(record_from_proto),
            ),
            added: row.added.into_iter().map(record_from_proto).collect(),
        })
    }
}

pub(crate) fn record_to_proto(record: &DnsRecord) -> v1::ExtraRecord {
    v1::ExtraRecord {
        name: record.name.clone(),
        kind: record.r#type.clone(),
        value: record.value.clone(),
    }
}

pub(crate) fn record_from_proto(record: v1::ExtraRecord) -> DnsRecord {
    DnsRecord { name: record.name, r#type: record.kind, value: record.value }
}

//! Public DNS records of the names that use Funnel.

mod apply;

use std::collections::BTreeSet;
use std::net::IpAddr;

use bytes::Bytes;
use hydrascale_proto::state::v1::FunnelRecordsRow;

use crate::State;
use crate::tables::Codec;
use crate::tables::codec::encode;
use crate::tables::load_error::RowError;

/// Addresses that the DNS provider may have for a name.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FunnelRecords {
    pub(crate) name: String,
    /// Never empty.
    pub(crate) addresses: BTreeSet<IpAddr>,
}

impl Codec for FunnelRecords {
    type Message = FunnelRecordsRow;

    fn to_bytes(&self) -> Bytes {
        let addresses = self.addresses.iter().map(ToString::to_string).collect();
        encode(&FunnelRecordsRow { name: self.name.clone(), addresses })
    }

    fn from_message(row: FunnelRecordsRow) -> Result<Self, RowError> {
        let addresses: Result<_, _> = row.addresses.iter().map(|text| text.parse()).collect();
        Ok(Self { name: row.name, addresses: addresses.map_err(|_| RowError::Field("addresses"))? })
    }
}

impl State {
    /// Returns the names with Funnel that the DNS provider may have, in ascending order.
    pub fn funnel_record_names(&self) -> impl Iterator<Item = &String> {
        self.funnel_records.keys()
    }

    /// Returns the addresses that the DNS provider may have for a name with Funnel.
    pub fn funnel_records(&self, name: &str) -> &BTreeSet<IpAddr> {
        static NONE: BTreeSet<IpAddr> = BTreeSet::new();
        self.funnel_records.get(name).map_or(&NONE, |row| &row.addresses)
    }
}

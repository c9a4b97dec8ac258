//! Records of the audit log by operation. A client sends the id of its operation as its address in
//! `X-Forwarded-For`, and the record has that address as its source.

use std::net::Ipv6Addr;

use anyhow::Result;
use hydrascale_kit::cluster::Cluster;

use super::request;
use crate::{
    history::{Fact, OpId},
    workload::api::ApiRequest,
};

/// Trusts the header, and keeps all records of a run.
pub(super) const CONFIGURATION: &str = "trusted_proxies: [10.0.0.0/8, 127.0.0.0/8]
audit: {max_size_mib: 256}
";
/// Private network of the addresses that name operations.
const NETWORK: u128 = 0xfd00 << 112;

/// Returns the address that names an operation.
pub(in crate::workload) fn address_of(operation: OpId) -> Ipv6Addr {
    Ipv6Addr::from_bits(NETWORK | u128::from(operation))
}

fn operation_of(source: &str) -> Option<OpId> {
    let address: Ipv6Addr = source.parse().ok()?;
    OpId::try_from(address.to_bits() ^ NETWORK).ok()
}

/// Reads the records of all changes.
pub(super) async fn read(cluster: &Cluster) -> Result<Fact> {
    let mut records = Vec::new();
    let mut after = Some("0".to_owned());
    while let Some(id) = after {
        let call = ApiRequest::get(format!("/audit?result=done&limit=1000&after={id}"));
        let page = request(cluster, &call).await?;
        let listed = page["records"].as_array().into_iter().flatten();
        records.extend(listed.filter_map(|record| operation_of(record["source"].as_str()?)));
        after = page["next"].as_str().map(str::to_owned);
    }
    Ok(Fact::AuditLog { records })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_address_of_an_operation_names_one() {
        assert_eq!(operation_of(&address_of(70_000).to_string()), Some(70_000));
        for other in ["", "10.99.0.11", "::1"] {
            assert_eq!(operation_of(other), None);
        }
    }
}

//! Records at the DNS provider for the names of nodes with Funnel. They outlive their nodes, so that
//! any leader can delete them.

use std::collections::BTreeSet;
use std::net::IpAddr;

use hydrascale_proto::state::v1::{RefusalCode, SetFunnelRecords};

use super::FunnelRecords;
use crate::apply::result::{OpResult, done, invalid, refuse};
use crate::apply::txn::Txn;
use crate::reason;

/// Maximum number of names: more than a tailnet has nodes.
const NAMES_MAX: usize = 16_384;
/// Maximum number of addresses of a name: the configured ones, and earlier ones to be deleted.
const ADDRESSES_MAX: usize = 64;
/// Maximum length of a DNS name.
const NAME_BYTES_MAX: usize = 253;

impl Txn<'_> {
    pub(crate) fn set_funnel_records(&mut self, op: &SetFunnelRecords) -> OpResult {
        let name = &op.name;
        let addresses: Option<BTreeSet<IpAddr>> =
            op.addresses.iter().map(|text| text.parse().ok()).collect();
        let has_name = (1..=NAME_BYTES_MAX).contains(&name.len());
        let Some(addresses) =
            addresses.filter(|address| has_name && address.len() <= ADDRESSES_MAX)
        else {
            return Err(invalid(reason::funnel_records_invalid(name, ADDRESSES_MAX)));
        };
        let stored = self.state.funnel_records(name);
        if *stored == addresses {
            return Ok(done(0));
        }
        if stored.is_empty() && self.state.funnel_records.len() >= NAMES_MAX {
            let reason = reason::too_many_funnel_names(NAMES_MAX);
            return Err(refuse(RefusalCode::Precondition, reason));
        }
        if addresses.is_empty() {
            self.delete::<FunnelRecords>(name.clone());
        } else {
            self.put(FunnelRecords { name: name.clone(), addresses });
        }
        Ok(done(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Tailnet, refusal};

    fn set(name: &str, addresses: &[&str]) -> SetFunnelRecords {
        SetFunnelRecords {
            name: name.into(),
            addresses: addresses.iter().map(ToString::to_string).collect(),
        }
    }

    #[test]
    fn addresses_are_validated_replaced_and_deleted() {
        let mut net = Tailnet::new();
        net.ok(set("web.example", &["2001:db8::1", "192.0.2.1"]));
        let same = set("web.example", &["192.0.2.1", "2001:DB8::1", "192.0.2.1"]);
        assert!(net.ok(same).writes.is_empty());
        for wrong in [set("web.example", &["web"]), set("", &["192.0.2.1"])] {
            assert_eq!(refusal(&net.apply(wrong)).0, RefusalCode::Invalid);
        }
        assert_eq!(net.state.funnel_records("web.example").len(), 2);
        net.ok(set("web.example", &[]));
        assert_eq!(net.state.funnel_record_names().count(), 0);
    }
}

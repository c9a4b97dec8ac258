//! Changes of the DNS settings that replace keys of the configuration file.

use std::collections::BTreeMap;

use hydrascale_proto::state::v1::{
    DnsOverrides, OverrideDns, OverridesRow, PatchSplitDns, SplitDns,
};
use prost::Message;

use crate::apply::result::{OpResult, done, invalid};
use crate::apply::txn::Txn;
use crate::{normal_domain, reason};

/// Maximum encoded size of the DNS overrides, about 1,000 domains: every full map contains them.
pub(crate) const DNS_BYTES_MAX: usize = 64 * 1024;

impl Txn<'_> {
    pub(crate) fn override_dns(&mut self, op: &OverrideDns) -> OpResult {
        let old = self.state.dns_overrides().cloned().unwrap_or_default();
        self.put_dns_overrides(op.set.clone().map(|set| DnsOverrides {
            global: set.global.or(old.global),
            split: set.split.or(old.split),
            search: set.search.or(old.search),
            magic_dns: set.magic_dns.or(old.magic_dns),
            override_local_dns: set.override_local_dns.or(old.override_local_dns),
        }))
    }

    pub(crate) fn patch_split_dns(&mut self, op: &PatchSplitDns) -> OpResult {
        let mut dns = self.state.dns_overrides().cloned().unwrap_or_default();
        let old = dns
            .split
            .as_ref()
            .map_or(&op.configured, |split| &split.domains)
            .iter()
            .map(|route| (normal_domain(&route.domain), route));
        let mut domains: BTreeMap<_, _> = old.collect();
        for update in &op.updates {
            if update.servers.is_empty() {
                domains.remove(&normal_domain(&update.domain));
            } else {
                domains.insert(normal_domain(&update.domain), update);
            }
        }
        let domains = domains.into_values().cloned().collect();
        dns.split = Some(SplitDns { domains });
        self.put_dns_overrides(Some(dns))
    }

    fn put_dns_overrides(&mut self, dns: Option<DnsOverrides>) -> OpResult {
        if dns.as_ref().map_or(0, Message::encoded_len) > DNS_BYTES_MAX {
            return Err(invalid(reason::dns_settings_too_long(DNS_BYTES_MAX)));
        }
        if dns != self.state.overrides.dns {
            self.put(OverridesRow { dns, ..(*self.state.overrides).clone() });
        }
        Ok(done(0))
    }
}

//! Changes of the settings that replace keys of the configuration file.

use std::collections::BTreeMap;

use hydrascale_proto::state::v1::{
    DnsOverrides, OverrideDns, OverrideSettings, OverridesRow, PatchSplitDns, SetDeviceApproval,
    SplitDns,
};
use prost::Message;

use super::result::{OpResult, done, invalid};
use super::txn::Txn;
use crate::{normal_domain, reason};

/// Maximum encoded size of the DNS overrides, about 1,000 domains: every full map contains them.
pub(super) const DNS_BYTES_MAX: usize = 64 * 1024;

impl Txn<'_> {
    pub(super) fn override_dns(&mut self, op: &OverrideDns) -> OpResult {
        let old = self.state.dns_overrides().cloned().unwrap_or_default();
        self.put_dns_overrides(op.set.clone().map(|set| DnsOverrides {
            global: set.global.or(old.global),
            split: set.split.or(old.split),
            search: set.search.or(old.search),
            magic_dns: set.magic_dns.or(old.magic_dns),
            override_local_dns: set.override_local_dns.or(old.override_local_dns),
        }))
    }

    pub(super) fn patch_split_dns(&mut self, op: &PatchSplitDns) -> OpResult {
        let mut dns = self.state.dns_overrides().cloned().unwrap_or_default();
        let old = dns.split.as_ref().map_or(&op.configured, |it| &it.domains);
        let old = old.iter().map(|it| (normal_domain(&it.domain), it));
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

    pub(super) fn override_settings(&mut self, op: &OverrideSettings) -> OpResult {
        if let Some(required) = op.device_approval {
            self.set_device_approval(&SetDeviceApproval { required })?;
        }
        let mut row = (*self.state.overrides).clone();
        if op.reset {
            (row.auto_update, row.node_expiry_ms) = (None, None);
        }
        row.auto_update = op.auto_update.or(row.auto_update);
        row.node_expiry_ms = op.node_expiry_ms.or(row.node_expiry_ms);
        if row != *self.state.overrides {
            self.put(row);
        }
        if let Some(is_on) = op.member_page {
            self.put(OverridesRow { member_page_off: !is_on, ..(*self.state.overrides).clone() });
            // Readers are notified even if the value stays the same.
            self.change.self_service = true;
        }
        Ok(done(0))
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

//! Changes of the DNS settings of groups and tags.

use hydrascale_proto::state::v1::{
    DeleteDnsProfile, DnsProfile, OverridesRow, PutDnsProfile, RefusalCode,
};
use prost::Message;

use crate::apply::result::{OpResult, done, invalid, refuse};
use crate::apply::txn::Txn;
use crate::reason;
use crate::settings::overrides::apply::DNS_BYTES_MAX;

/// Maximum number of profiles: every full map compares its viewer with each of them.
const PROFILES_MAX: usize = 256;

impl Txn<'_> {
    pub(crate) fn put_dns_profile(&mut self, op: &PutDnsProfile) -> OpResult {
        let profile = op
            .profile
            .as_ref()
            .filter(|profile| !profile.target.is_empty())
            .ok_or_else(|| invalid(reason::dns_profile_without_target()))?;
        let mut profiles = self.dns_profiles_without(&profile.target);
        profiles.push(profile.clone());
        if profiles.len() > PROFILES_MAX {
            return Err(invalid(reason::too_many_dns_profiles(PROFILES_MAX)));
        }
        if profiles.iter().map(Message::encoded_len).sum::<usize>() > DNS_BYTES_MAX {
            return Err(invalid(reason::dns_settings_too_long(DNS_BYTES_MAX)));
        }
        profiles.sort_by(|a, b| (a.priority, &a.target).cmp(&(b.priority, &b.target)));
        self.store_dns_profiles(profiles);
        Ok(done(0))
    }

    pub(crate) fn delete_dns_profile(&mut self, op: &DeleteDnsProfile) -> OpResult {
        let profiles = self.dns_profiles_without(&op.target);
        if profiles.len() == self.state.dns_profiles().len() {
            let reason = reason::dns_profile_not_found(format_args!("{:.80}", op.target));
            return Err(refuse(RefusalCode::NotFound, reason));
        }
        self.store_dns_profiles(profiles);
        Ok(done(0))
    }

    fn dns_profiles_without(&self, target: &str) -> Vec<DnsProfile> {
        let profiles = self.state.dns_profiles().iter();
        profiles.filter(|profile| profile.target != target).cloned().collect()
    }

    fn store_dns_profiles(&mut self, dns_profiles: Vec<DnsProfile>) {
        if dns_profiles != self.state.dns_profiles() {
            self.put(OverridesRow { dns_profiles, ..(*self.state.overrides).clone() });
        }
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::{Nameserver, OverrideDns, OverrideSettings, SplitDomain};

    use super::*;
    use crate::testing::{Tailnet, refusal};

    fn put(target: &str, priority: u32) -> PutDnsProfile {
        let servers = |address: &str| {
            vec![Nameserver { address: address.to_owned(), use_with_exit_node: false }]
        };
        let profile = Some(DnsProfile {
            target: target.to_owned(),
            priority,
            servers: servers("100.64.0.1"),
            split: vec![SplitDomain {
                domain: "corp.example".to_owned(),
                servers: servers("100.64.0.2:5353"),
            }],
            search: Vec::new(),
        });
        PutDnsProfile { profile }
    }

    #[test]
    fn profiles_are_ordered_by_priority_and_target_and_outlast_resets() {
        let mut net = Tailnet::new();
        for (target, priority) in [("tag:b", 1), ("tag:c", 2), ("tag:a", 5), ("tag:b", 5)] {
            assert!(net.ok(put(target, priority)).change.dns_overrides);
        }
        net.ok(OverrideDns { set: None });
        net.ok(OverrideSettings { reset: true, ..Default::default() });
        let targets = net.state.dns_profiles().iter().map(|profile| &profile.target);
        assert!(targets.eq(["tag:c", "tag:a", "tag:b"]));
    }

    #[test]
    fn no_new_node_gets_the_address_of_a_name_server_of_a_profile() {
        let mut net = Tailnet::new();
        net.ok(put("tag:a", 0));
        let id = net.add_node(1);
        let address = net.state.node(id).unwrap().ipv4.unwrap();
        assert_eq!(address.to_string(), "100.64.0.3");
    }

    #[test]
    fn more_profiles_than_the_maximum_are_refused() {
        let mut net = Tailnet::new();
        for number in 0..PROFILES_MAX {
            net.ok(put(&format!("tag:t{number}"), 0));
        }
        net.ok(put("tag:t0", 1));
        assert_eq!(refusal(&net.apply(put("tag:a", 0))).0, RefusalCode::Invalid);
    }
}

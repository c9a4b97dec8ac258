//! DNS settings in effect: the settings of the configuration file, unless the API has replaced
//! them.

use std::collections::BTreeSet;
use std::iter::successors;

use hydrascale_proto::state::v1::{DnsProfile, Nameserver, SplitDomain};
use hydrascale_state::{State, normal_domain};

use super::dns::DnsConfig;

/// Values in effect of those fields of [`DnsConfig`] that the API can set.
#[derive(Clone, Debug, PartialEq)]
pub struct DnsSettings {
    /// Resolvers for all domains.
    pub global: Vec<Nameserver>,
    /// Resolvers for specific domains.
    pub split: Vec<SplitDomain>,
    /// Search domains after the base domain.
    pub search_domains: Vec<String>,
    /// True if clients resolve names of the tailnet.
    pub magic_dns: bool,
    /// True if clients use `global` instead of their local resolvers.
    pub override_local_dns: bool,
}

impl DnsSettings {
    /// Combines the configuration with the overrides of a state.
    pub fn of(config: &DnsConfig, state: &State) -> Self {
        let set = state.dns_overrides().cloned().unwrap_or_default();
        let split = config.split.iter().map(|(domain, addresses)| SplitDomain {
            domain: domain.clone(),
            servers: servers(addresses),
        });
        let global = set.global.map(|global| global.servers);
        let search = set.search.map(|search| search.domains);
        Self {
            global: global.unwrap_or_else(|| servers(&config.global)),
            split: set.split.map_or_else(|| split.collect(), |stored| stored.domains),
            search_domains: search.unwrap_or_else(|| config.search_domains.clone()),
            magic_dns: set.magic_dns.unwrap_or(config.magic_dns),
            override_local_dns: set.override_local_dns.unwrap_or(config.override_local_dns),
        }
    }

    /// Returns a notice about the first record for which clients keep asking their local resolvers.
    pub fn unrouted_record<'a>(
        &self,
        base_domain: &str,
        names: impl IntoIterator<Item = &'a str>,
    ) -> Option<String> {
        if self.override_local_dns && !self.global.is_empty() {
            return None;
        }
        let base = (self.magic_dns && !base_domain.is_empty()).then_some(base_domain);
        let split = self.split.iter().map(|route| route.domain.as_str());
        let routed: BTreeSet<String> = split.chain(base).map(normal_domain).collect();
        let is_routed = |name: &str| {
            successors(Some(name), |domain| Some(domain.split_once('.')?.1))
                .chain([""])
                .any(|domain| routed.contains(domain))
        };
        let name = names.into_iter().map(normal_domain).find(|name| !is_routed(name))?;
        Some(format!(
            "the DNS record {name} does not resolve on clients that ask the tailnet only for its \
             own domains, as with systemd-resolved; use a name below the base domain with MagicDNS, \
             add a split DNS nameserver for its domain, or override local DNS with a \
             global nameserver"
        ))
    }

    /// Returns the settings of a node with these profiles, of which the first one takes precedence.
    #[must_use]
    pub fn with_profiles(mut self, profiles: &[&DnsProfile]) -> Self {
        for profile in profiles.iter().rev() {
            if !profile.servers.is_empty() {
                self.global.clone_from(&profile.servers);
                // Otherwise clients would use the servers only with some exit nodes.
                self.override_local_dns = true;
            }
            // Of two entries for a domain, the later one becomes the route.
            self.split.extend_from_slice(&profile.split);
            let search = profile.search.iter().cloned();
            self.search_domains.splice(..0, search);
        }
        let mut seen = BTreeSet::new();
        self.search_domains.retain(|domain| seen.insert(normal_domain(domain)));
        self
    }
}

fn servers(addresses: &[String]) -> Vec<Nameserver> {
    let server =
        |address: &String| Nameserver { address: address.clone(), use_with_exit_node: false };
    addresses.iter().map(server).collect()
}

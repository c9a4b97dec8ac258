//! MagicDNS names and the DNS configuration in a netmap (`tailcfg.DNSConfig`).

mod aliases;
mod nextdns;
mod profiles;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, Ipv6Addr};

use ipnet::{Ipv4Net, Ipv6Net};

pub(crate) use self::aliases::Aliases;
pub use self::aliases::{alias_addresses, alias_value};
use self::nextdns::NextDns;
pub use self::profiles::profiles_of;
pub(crate) use self::profiles::regrouped_users;
pub use hydrascale_netmap_config::{CHALLENGE_PREFIX, DnsConfig, DnsSettings, ExtraRecord};
use hydrascale_proto::state::v1::DnsProfile;
use hydrascale_state::{ALIAS, Node, Service, Settings, State, normal_domain};
use hydrascale_types::tailcfg::{self, CapMap, DnsRecord, Resolver};
use hydrascale_types::{NodeId, Timestamp};

/// IPv4 range whose reverse zones the clients serve themselves.
const CGNAT: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(100, 64, 0, 0), 10);
/// IPv6 range whose reverse zone the clients serve themselves.
const TAILSCALE_ULA: Ipv6Net =
    Ipv6Net::new_assert(Ipv6Addr::new(0xfd7a, 0x115c, 0xa1e0, 0, 0, 0, 0, 0), 48);

/// Returns the fully qualified name of a node with its trailing dot (`tailcfg.Node.Name`). Clients
/// take the text after the first label as the MagicDNS suffix.
pub fn node_name(node: &Node, base_domain: &str) -> String {
    if base_domain.is_empty() {
        format!("{}.", node.given_name)
    } else {
        format!("{}.{base_domain}.", node.given_name)
    }
}

/// Returns the node with this name, which is in lower case and has no trailing dot.
pub fn node_by_name<'a>(state: &'a State, name: &str, base_domain: &str) -> Option<&'a Node> {
    let (label, domain) = name.split_once('.').unwrap_or((name, ""));
    let node = state.node_by_given_name(label)?;
    (domain == base_domain).then_some(&**node)
}

/// Returns the service with this name, which is in lower case and has no trailing dot.
pub fn service_by_name<'a>(state: &'a State, name: &str, base_domain: &str) -> Option<&'a Service> {
    let (label, domain) = name.split_once('.').unwrap_or((name, ""));
    let service = state.services().with_label(label)?;
    (domain == base_domain).then_some(&**service)
}

/// Returns the node with this name, or the nodes that advertise the service with this name.
pub fn nodes_with_name<'a>(
    state: &'a State,
    name: &str,
    base_domain: &str,
) -> impl Iterator<Item = NodeId> + use<'a> {
    let service = service_by_name(state, name, base_domain).into_iter();
    let hosts = service.flat_map(|service| state.services().advertisers(&service.name));
    let node = node_by_name(state, name, base_domain);
    node.map(|node| node.id).into_iter().chain(hosts)
}

/// Returns the name of the TXT records with which a node proves its label or the label of a service,
/// without a trailing dot.
pub fn challenge_name(label: &str, base_domain: &str) -> String {
    format!("{CHALLENGE_PREFIX}{label}.{base_domain}")
}

/// Returns the MagicDNS name of a service, without a trailing dot.
pub fn service_name(service: &Service, base_domain: &str) -> String {
    let name = format!("{}.{base_domain}", service.label());
    name.trim_end_matches('.').to_owned()
}

/// Adds the records of the services that a node knows, and lets it get certificates for those that
/// it hosts.
pub(crate) fn add_services<'a>(
    dns: &mut tailcfg::DnsConfig,
    config: &DnsConfig,
    known: impl Iterator<Item = &'a Service>,
    hosted: impl Iterator<Item = &'a Service>,
) {
    let name = |service| service_name(service, &config.base_domain);
    for service in known {
        let records = service.addresses.iter().map(|address| DnsRecord {
            name: name(service),
            r#type: String::new(),
            value: address.to_string(),
        });
        dns.extra_records.extend(records);
    }
    if config.certificates {
        dns.cert_domains.extend(hosted.map(name));
    }
}

/// Returns the `tailcfg.DNSConfig` of a node with these attributes and profiles. A node without
/// access gets an empty one.
pub fn dns_config(
    config: &DnsConfig,
    state: &State,
    viewer: &Node,
    attributes: &CapMap,
    profiles: &[&DnsProfile],
    now: Timestamp,
) -> tailcfg::DnsConfig {
    if !viewer.has_access(now) {
        return tailcfg::DnsConfig::default();
    }
    let nextdns = NextDns::of(viewer, attributes);
    let dns = DnsSettings::of(config, state).with_profiles(profiles);
    let global = nextdns.resolvers(&dns.global);
    let (resolvers, fallback_resolvers) =
        if dns.override_local_dns { (global, vec![]) } else { (vec![], global) };
    let magic = dns.magic_dns && !config.base_domain.is_empty();
    let base = magic.then(|| config.base_domain.clone());
    let search = dns.search_domains.iter().map(|domain| normal_domain(domain));
    let own_name = || format!("{}.{}", viewer.given_name, config.base_domain);
    // Clients derive the type from the value. Their proxies and `tailscale nc` ignore a record that
    // names its type.
    let mut records = extra_records(config, state);
    records.iter_mut().for_each(|record| record.r#type.clear());
    tailcfg::DnsConfig {
        resolvers,
        routes: Some(routes(&dns, state.settings(), &nextdns)),
        fallback_resolvers,
        domains: base.into_iter().chain(search).collect(),
        proxied: dns.magic_dns,
        cert_domains: config.certificates.then(own_name).into_iter().collect(),
        extra_records: records,
        ..Default::default()
    }
}

/// Returns the records with an address that are in effect: the configured ones, then those that
/// administrators added.
pub fn extra_records(config: &DnsConfig, state: &State) -> Vec<DnsRecord> {
    let mut records = configured_records(config, state);
    let mut added = state.added_dns_records().to_vec();
    if !added.is_empty() {
        let known: BTreeSet<_> =
            records.iter().map(|record| (&record.name, &record.value)).collect();
        added.retain(|record| !known.contains(&(&record.name, &record.value)));
    }
    records.append(&mut added);
    records.retain(|record| record.r#type != ALIAS);
    records
}

/// Returns the records of `dns.extra_records`, or the records in the file `dns.extra_records_path`.
pub fn configured_records(config: &DnsConfig, state: &State) -> Vec<DnsRecord> {
    let record = |record: &ExtraRecord| DnsRecord {
        name: record.name.clone(),
        r#type: record.kind.clone(),
        value: record.value.clone(),
    };
    let mut records = match config.extra_records_in_state {
        true => state.extra_records().map_or_else(Vec::new, |extra| extra.records.clone()),
        false => config.extra_records.iter().map(record).collect(),
    };
    for alias in records.iter_mut().filter(|candidate| candidate.r#type == ALIAS) {
        alias.value = alias_value(&alias.value, &config.base_domain);
    }
    records
}

/// Returns the split DNS routes, and the reverse zones of the tailnet's prefixes that clients do
/// not serve by default. An empty resolver list means that the client answers from the netmap.
fn routes(
    config: &DnsSettings,
    settings: Option<&Settings>,
    nextdns: &NextDns<'_>,
) -> BTreeMap<String, Vec<Resolver>> {
    let split = config.split.iter();
    let mut routes: BTreeMap<_, Vec<_>> = split
        .map(|route| (normal_domain(&route.domain), nextdns.resolvers(&route.servers)))
        .collect();
    if let Some(settings) = settings.filter(|_| config.magic_dns) {
        let v4 = settings.ipv4_prefix.filter(|prefix| !CGNAT.contains(prefix));
        let v6 = settings.ipv6_prefix.filter(|prefix| !TAILSCALE_ULA.contains(prefix));
        let zones = v4.map(reverse_zones_v4).into_iter().flatten();
        for zone in zones.chain(v6.map(reverse_zones_v6).into_iter().flatten()) {
            routes.entry(zone).or_default();
        }
    }
    routes
}

/// Returns the zones below `in-addr.arpa`, where one label is one byte.
fn reverse_zones_v4(prefix: Ipv4Net) -> Vec<String> {
    let bytes = prefix.network().octets().map(u16::from);
    let label = |byte: u16| format!("{byte}.");
    reverse_zones(&bytes, 8, prefix.prefix_len(), label, "in-addr.arpa")
}

/// Returns the zones below `ip6.arpa`, where one label is one hex digit.
fn reverse_zones_v6(prefix: Ipv6Net) -> Vec<String> {
    let bytes = prefix.network().octets();
    let digits: Vec<_> =
        bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]).map(u16::from).collect();
    let label = |digit: u16| format!("{digit:x}.");
    reverse_zones(&digits, 4, prefix.prefix_len(), label, "ip6.arpa")
}

/// Returns the zones that cover exactly one network: one zone if the prefix ends between two
/// labels, else one for each value of the label in which it ends.
fn reverse_zones(
    network: &[u16],
    label_bits: u8,
    prefix_len: u8,
    label: impl Fn(u16) -> String,
    root: &str,
) -> Vec<String> {
    let whole = usize::from(prefix_len / label_bits);
    let fixed: Vec<_> = network.iter().take(whole).map(|value| label(*value)).collect();
    let zone: String = fixed.into_iter().rev().chain([root.to_owned()]).collect();
    let spare_bits = label_bits - prefix_len % label_bits;
    if spare_bits == label_bits {
        return vec![zone];
    }
    let first = network.get(whole).copied().unwrap_or_default();
    let values = first..first + (1 << spare_bits);
    values.map(|value| label(value) + &zone).collect()
}

#[cfg(test)]
mod tests {
    use hydrascale_state::testing::node;
    use ipnet::IpNet;

    use hydrascale_proto::state::v1::AddDnsRecord;

    use super::*;
    use crate::testing::Netmaps;

    fn zones(prefix: &str) -> Vec<String> {
        match prefix.parse::<IpNet>().unwrap() {
            IpNet::V4(net) => reverse_zones_v4(net),
            IpNet::V6(net) => reverse_zones_v6(net),
        }
    }

    fn client_view(config: &DnsConfig) -> tailcfg::DnsConfig {
        let viewer = node(1);
        dns_config(config, &State::default(), &viewer, &CapMap::new(), &[], Timestamp::default())
    }

    #[test]
    fn a_record_that_is_both_in_the_file_and_added_is_sent_once() {
        let mut net = Netmaps::new();
        let name = "wiki.example.org";
        net.set_extra_record(name, "100.64.0.2");
        for value in ["100.64.0.1", "100.64.0.2"] {
            net.ok(AddDnsRecord { name: name.into(), kind: "A".into(), value: value.into() });
        }
        assert_eq!(extra_records(&net.config.dns, &net.state).len(), 2);
    }

    #[test]
    fn reverse_zones_cover_the_prefix_and_no_more() {
        assert_eq!(zones("10.0.0.0/8"), ["10.in-addr.arpa"]);
        assert_eq!(zones("10.20.30.0/23"), ["30.20.10.in-addr.arpa", "31.20.10.in-addr.arpa"]);
        assert_eq!(zones("192.0.2.6/31"), ["6.2.0.192.in-addr.arpa", "7.2.0.192.in-addr.arpa"]);
        assert_eq!(zones("100.64.0.0/10").len(), 64);
        assert_eq!(zones("fd00:1234::/32"), ["4.3.2.1.0.0.d.f.ip6.arpa"]);
        assert_eq!(zones("fd00::/7").len(), 2);
        assert_eq!(zones("fd00::/7"), ["c.f.ip6.arpa", "d.f.ip6.arpa"]);
    }

    #[test]
    fn prefixes_that_clients_know_need_no_reverse_zones_and_others_do() {
        let config = DnsConfig { magic_dns: true, ..DnsConfig::default() };
        let config = DnsSettings::of(&config, &State::default());
        let viewer = node(1);
        let attributes = CapMap::new();
        let nextdns = NextDns::of(&viewer, &attributes);
        let mut settings = Netmaps::new().state.settings().unwrap().clone();
        assert!(routes(&config, Some(&settings), &nextdns).is_empty());
        settings.ipv4_prefix = Some("10.9.0.0/16".parse().unwrap());
        assert_eq!(
            routes(&config, Some(&settings), &nextdns),
            BTreeMap::from([("9.10.in-addr.arpa".to_owned(), vec![])])
        );
    }

    #[test]
    fn global_resolvers_override_or_stand_by() {
        let mut config = DnsConfig { global: vec!["1.1.1.1".to_owned()], ..DnsConfig::default() };
        assert_eq!(client_view(&config).fallback_resolvers.len(), 1);
        config.override_local_dns = true;
        let dns = client_view(&config);
        assert_eq!((dns.resolvers.len(), dns.fallback_resolvers.len()), (1, 0));
    }

    #[test]
    fn the_base_domain_leads_the_search_list_only_with_magic_dns() {
        let mut config = DnsConfig {
            magic_dns: true,
            base_domain: "net.example.com".to_owned(),
            search_domains: vec!["corp.example".to_owned()],
            ..DnsConfig::default()
        };
        assert_eq!(client_view(&config).domains, ["net.example.com", "corp.example"]);
        config.magic_dns = false;
        assert_eq!(client_view(&config).domains, ["corp.example"]);
    }

    #[test]
    fn an_expired_node_is_told_nothing() {
        let config = DnsConfig { global: vec!["1.1.1.1".to_owned()], ..DnsConfig::default() };
        let mut viewer = node(1);
        viewer.expires_at = Some(Timestamp::from_unix_ms(5));
        let now = Timestamp::from_unix_ms(5);
        let dns = dns_config(&config, &State::default(), &viewer, &CapMap::new(), &[], now);
        assert_eq!(dns, tailcfg::DnsConfig::default());
    }

    #[test]
    fn without_a_base_domain_the_host_name_is_the_whole_name() {
        assert_eq!(node_name(&node(1), "net.example.com"), "host1.net.example.com.");
        assert_eq!(node_name(&node(1), ""), "host1.");
    }
}

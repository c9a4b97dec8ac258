//! Resolvers of NextDNS, whose URL contains the profile and the device that sends the query.
//!
//! Policy attributes override both per node, as in headscale: `nextdns:PROFILE` replaces the
//! profile of the configured URL, `nextdns:no-device-info` removes the device.

use std::net::IpAddr;

use hydrascale_policy::{NEXTDNS, is_nextdns_profile};
use hydrascale_proto::state::v1::Nameserver;
use hydrascale_state::Node;
use hydrascale_types::tailcfg::{CapMap, Resolver};

const URL: &str = "https://dns.nextdns.io";
const NO_DEVICE_INFO: &str = "no-device-info";

/// NextDNS settings of one node.
pub(super) struct NextDns<'a> {
    viewer: &'a Node,
    /// Profile that replaces the one of the configured URL.
    profile: Option<&'a str>,
    tells_device: bool,
}

impl<'a> NextDns<'a> {
    /// Reads the settings from the attributes of a node. The first of several profiles in sort
    /// order is used.
    pub(super) fn of(viewer: &'a Node, attributes: &'a CapMap) -> Self {
        let own = || attributes.keys().filter_map(|name| name.strip_prefix(NEXTDNS));
        Self {
            viewer,
            profile: own().find(|name| *name != NO_DEVICE_INFO && is_nextdns_profile(name)),
            tells_device: !own().any(|name| name == NO_DEVICE_INFO),
        }
    }

    /// Converts configured addresses to resolvers, with the settings of this node applied.
    pub(super) fn resolvers(&self, servers: &[Nameserver]) -> Vec<Resolver> {
        let resolver = |server: &Nameserver| Resolver {
            addr: self.address(&server.address).unwrap_or_else(|| server.address.clone()),
            use_with_exit_node: server.use_with_exit_node,
            ..Resolver::default()
        };
        servers.iter().map(resolver).collect()
    }

    /// Returns the NextDNS URL with the profile and the device of this node; `None` for other
    /// resolvers.
    fn address(&self, addr: &str) -> Option<String> {
        let rest = addr.strip_prefix(URL)?;
        // For example `https://dns.nextdns.io.example.com`, which is not a NextDNS host.
        if !rest.is_empty() && !rest.starts_with(['/', '?']) {
            return None;
        }
        let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (path, query) = match self.profile {
            Some(profile) => (format!("/{profile}"), ""),
            None => (path.to_owned(), query),
        };
        let kept = query.split('&').filter(|pair| !pair.is_empty());
        let device: Vec<(&str, String)> =
            self.tells_device.then(|| self.device()).into_iter().flatten().collect();
        let is_device = |pair: &&str| {
            let name = pair.split_once('=').map_or(*pair, |(name, _)| name);
            device.iter().any(|(own, _)| *own == name)
        };
        let told = device.iter().map(|(name, value)| format!("{name}={value}"));
        let kept = kept.filter(|pair| !is_device(pair)).map(str::to_owned);
        let pairs: Vec<String> = kept.chain(told).collect();
        let mark = if pairs.is_empty() { "" } else { "?" };
        Some(format!("{URL}{path}{mark}{}", pairs.join("&")))
    }

    /// Returns the query parameters that describe the device to NextDNS.
    fn device(&self) -> impl Iterator<Item = (&'static str, String)> {
        let node = self.viewer;
        let v6 = || node.ipv6.map(IpAddr::from);
        let ip = node
            .ipv4
            .map(IpAddr::from)
            .or_else(v6)
            .map(|ip| ("device_ip", escaped(&ip.to_string())));
        ip.into_iter().chain([
            ("device_model", escaped(&node.hostinfo.os)),
            ("device_name", escaped(&node.hostname)),
        ])
    }
}

/// Percent-encodes everything but unreserved characters (RFC 3986 section 2.3).
fn escaped(text: &str) -> String {
    let escape = |byte: u8| match byte {
        b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => {
            char::from(byte).to_string()
        }
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use hydrascale_state::testing::node;

    use super::*;

    const DEVICE: &str = "device_ip=100.64.0.1&device_model=linux&device_name=Ann%27s%20laptop";

    fn client_view(addr: &str, attributes: &[&str]) -> String {
        let mut viewer = node(1);
        viewer.hostname = "Ann's laptop".to_owned();
        let attributes: CapMap =
            attributes.iter().map(|name| ((*name).to_owned(), vec![])).collect();
        let nextdns = NextDns::of(&viewer, &attributes);
        let server = Nameserver { address: addr.to_owned(), use_with_exit_node: false };
        nextdns.resolvers(&[server]).remove(0).addr
    }

    #[test]
    fn nextdns_is_told_which_device_asks() {
        let configured = "https://dns.nextdns.io/abc";
        assert_eq!(client_view(configured, &[]), format!("{configured}?{DEVICE}"));
        assert_eq!(client_view(configured, &["nextdns:no-device-info"]), configured);
    }

    #[test]
    fn a_profile_of_the_policy_takes_the_place_of_the_configured_one() {
        for configured in ["https://dns.nextdns.io", "https://dns.nextdns.io/abc?x=1"] {
            let profile = ["nextdns:own1", "nextdns:own2"];
            let own = format!("https://dns.nextdns.io/own1?{DEVICE}");
            assert_eq!(client_view(configured, &profile), own);
            let alone = ["nextdns:own1", "nextdns:no-device-info"];
            assert_eq!(client_view(configured, &alone), "https://dns.nextdns.io/own1");
        }
    }

    #[test]
    fn what_the_configured_query_says_stays() {
        let configured = "https://dns.nextdns.io/abc?x=1&device_name=all";
        let expected = format!("https://dns.nextdns.io/abc?x=1&{DEVICE}");
        assert_eq!(client_view(configured, &[]), expected);
    }

    #[test]
    fn a_profile_that_could_lead_elsewhere_counts_for_nothing() {
        let configured = "https://dns.nextdns.io/abc";
        for name in ["a/b", "a?b", "a@b", "", "a b", "é", &"a".repeat(65)] {
            let attribute = format!("nextdns:{name}");
            assert_eq!(client_view(configured, &[&attribute]), format!("{configured}?{DEVICE}"));
        }
    }

    #[test]
    fn other_resolvers_are_told_nothing() {
        for other in
            ["1.1.1.1", "https://dns.nextdns.io.example.com/abc", "https://dns.example.com/nextdns"]
        {
            assert_eq!(client_view(other, &["nextdns:own"]), other);
        }
    }
}

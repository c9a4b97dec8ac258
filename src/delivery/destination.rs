//! Addresses to which events can be sent. A caller of the API must not reach services that trust
//! the network of the replicas.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::LazyLock;

use hydrascale_net::reloadable::Reloadable;
use ipnet::IpNet;
use reqwest::Url;

/// Maximum length of a URL, in bytes. URLs of chat services have up to 400.
const URL_BYTES_MAX: usize = 2048;

/// Networks that are not part of the internet (RFC 6890), or that tunnel to IPv4 addresses.
static NOT_PUBLIC: LazyLock<Vec<IpNet>> = LazyLock::new(|| {
    let networks = "0.0.0.0/8 10.0.0.0/8 100.64.0.0/10 127.0.0.0/8 169.254.0.0/16 172.16.0.0/12 \
        192.0.0.0/24 192.168.0.0/16 198.18.0.0/15 224.0.0.0/3 \
        ::/3 2001::/23 2002::/16 4000::/2 8000::/1";
    let parse = |text: &str| text.parse().expect("the list is valid");
    networks.split(' ').map(parse).collect()
});

/// Public addresses with HTTPS, and the configured networks with HTTP or HTTPS.
#[derive(Clone, Debug)]
pub struct Destinations {
    allowed_networks: Reloadable<Vec<IpNet>>,
    proxy_resolved_hosts: Reloadable<Vec<String>>,
}

/// Reason why a URL cannot be used. No text contains the URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DestinationError {
    /// The text is not a URL of a supported kind.
    #[error("must be an https:// or http:// URL of at most {URL_BYTES_MAX} bytes")]
    Malformed,
    /// The host has no allowed address.
    #[error(
        "a private address or plain HTTP needs an entry in webhooks.allowed_networks, which applies \
         only to the first tailnet"
    )]
    NotAllowed,
}

impl Destinations {
    /// Allows these networks in addition to the public addresses.
    pub fn new(allowed_networks: Reloadable<Vec<IpNet>>) -> Self {
        Self { allowed_networks, proxy_resolved_hosts: Vec::new().into() }
    }

    /// Lets a proxy resolve these lowercase names, whose addresses are then not checked.
    #[must_use]
    pub fn with_proxy_resolved_hosts(self, proxy_resolved_hosts: Reloadable<Vec<String>>) -> Self {
        Self { proxy_resolved_hosts, ..self }
    }

    /// Parses a URL and checks it as far as is possible without resolving a name.
    ///
    /// # Errors
    /// See [`DestinationError`].
    pub fn parse(&self, text: &str) -> Result<Url, DestinationError> {
        let url = Url::parse(text).map_err(|_| DestinationError::Malformed)?;
        if text.len() > URL_BYTES_MAX || !matches!(url.scheme(), "http" | "https") {
            return Err(DestinationError::Malformed);
        }
        let has_tls = url.scheme() == "https";
        let host = url.host_str().unwrap_or_default();
        let is_allowed = match host.trim_matches(['[', ']']).parse() {
            Ok(address) => self.allows(address, has_tls),
            Err(_) => has_tls || !self.allowed_networks.get().is_empty(),
        };
        is_allowed.then_some(url).ok_or(DestinationError::NotAllowed)
    }

    /// Returns true for HTTPS on port 443 of a listed host.
    pub(super) fn proxy_may_resolve(&self, url: &Url) -> bool {
        let hosts = self.proxy_resolved_hosts.get();
        url.scheme() == "https"
            && url.port().is_none()
            && hosts.iter().any(|host| url.domain() == Some(host.as_str()))
    }

    pub(super) fn allows(&self, address: IpAddr, has_tls: bool) -> bool {
        let address = canonical_address(address);
        let is_in = |networks: &[IpNet]| networks.iter().any(|network| network.contains(&address));
        is_in(&self.allowed_networks.get()) || (has_tls && !is_in(&NOT_PUBLIC))
    }
}

/// Returns the IPv4 address for which an IPv4-mapped or NAT64 address (RFC 6052) stands.
fn canonical_address(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V6(v6) if v6.segments().starts_with(&[0x64, 0xff9b, 0, 0, 0, 0]) => {
            Ipv4Addr::from_bits(v6.to_bits() as u32).into()
        }
        IpAddr::V4(_) | IpAddr::V6(_) => address.to_canonical(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn private_addresses_and_plain_http_need_the_configuration() {
        let destinations = Destinations::new(vec!["10.1.0.0/16".parse().unwrap()].into());
        for (url, is_allowed) in [
            ("https://203.0.113.7:8443/a", true),
            ("https://[2001:db8::1]", true),
            ("https://[64:ff9b::203.0.113.7]", true),
            ("http://10.1.2.3", true),
            ("http://203.0.113.7", false),
            ("https://10.2.0.1", false),
            ("https://169.254.169.254", false),
            ("https://example.com@127.0.0.1", false),
            ("https://2130706433", false),
            ("https://0", false),
            ("https://[::1]", false),
            ("https://[fe80::1]", false),
            ("https://[::ffff:127.0.0.1]", false),
            ("https://[64:ff9b::10.2.0.1]", false),
            ("ftp://10.1.2.3", false),
        ] {
            assert_eq!(destinations.parse(url).is_ok(), is_allowed, "{url}");
        }
    }
}

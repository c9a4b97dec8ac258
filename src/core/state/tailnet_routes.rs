//! Routes that overlap the addresses of the tailnet itself.

use std::net::{Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};

use crate::State;

/// The ranges that clients treat as Tailscale's, whatever prefixes are configured.
const CLIENT_RANGES: [IpNet; 2] = [
    IpNet::V4(Ipv4Net::new_assert(Ipv4Addr::new(100, 64, 0, 0), 10)),
    IpNet::V6(Ipv6Net::new_assert(
        Ipv6Addr::new(0xfd7a, 0x115c, 0xa1e0, 0, 0, 0, 0, 0),
        48,
    )),
];

/// The range of 4via6 routes, from which no node and no service gets an address.
const VIA_RANGE: IpNet = IpNet::V6(Ipv6Net::new_assert(
    Ipv6Addr::new(0xfd7a, 0x115c, 0xa1e0, 0xb1a, 0, 0, 0, 0),
    64,
));

impl State {
    /// Returns true if a route lies inside the tailnet's prefixes and is not a 4via6 route. The
    /// prefixes are the configured ones and the ranges that clients treat as Tailscale's.
    pub fn is_tailnet_route(&self, route: IpNet) -> bool {
        let configured = self.settings().into_iter().flat_map(|settings| {
            let ipv4 = settings.ipv4_prefix.map(IpNet::V4);
            ipv4.into_iter().chain(settings.ipv6_prefix.map(IpNet::V6))
        });
        let mut prefixes = configured.chain(CLIENT_RANGES);
        prefixes.any(|prefix| prefix.contains(&route)) && !VIA_RANGE.contains(&route)
    }
}

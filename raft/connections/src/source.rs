//! Network location by which clients are limited.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Network part of an IPv6 address: a customer has at least a /64 and chooses the other bits.
const NETWORK: u128 = !0 << 64;

/// An IPv4 address, or an IPv6 network of 64 bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Source(IpAddr);

impl Source {
    /// Source of all connections of a proxy that has not named its client.
    pub const PROXY: Self = Self(IpAddr::V4(Ipv4Addr::UNSPECIFIED));

    /// Source of the connections of a proxy that is about to name their clients.
    pub const PENDING: Self = Self(IpAddr::V4(Ipv4Addr::BROADCAST));

    /// Returns the IPv4 address, or the IPv6 network of 48 bits: one customer can have that much.
    #[must_use]
    pub const fn site(self) -> Self {
        match self.0 {
            IpAddr::V4(_) => self,
            IpAddr::V6(network) => {
                Self(IpAddr::V6(Ipv6Addr::from_bits(network.to_bits() & (!0 << 80))))
            }
        }
    }

    /// Returns the address, or the first address of the network.
    pub const fn address(self) -> IpAddr {
        self.0
    }

    /// Returns false for the addresses of private networks, including carrier-grade NAT (RFC 6598).
    pub const fn is_public(self) -> bool {
        match self.0 {
            IpAddr::V4(address) => {
                !(address.is_private()
                    || address.is_loopback()
                    || address.is_link_local()
                    || address.is_unspecified()
                    || address.is_broadcast()
                    || matches!(address.octets(), [100, 64..128, ..]))
            }
            // The network of `::1` is the unspecified address.
            IpAddr::V6(network) => {
                !(network.is_unspecified()
                    || network.is_unique_local()
                    || network.is_unicast_link_local())
            }
        }
    }
}

impl From<IpAddr> for Source {
    fn from(address: IpAddr) -> Self {
        match address.to_canonical() {
            IpAddr::V6(address) => Self(Ipv6Addr::from_bits(address.to_bits() & NETWORK).into()),
            address @ IpAddr::V4(_) => Self(address),
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            IpAddr::V4(address) => address.fmt(f),
            IpAddr::V6(network) => write!(f, "{network}/64"),
        }
    }
}

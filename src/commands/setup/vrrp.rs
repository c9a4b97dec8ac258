//! Choice of a VRRP router ID that no other router on the network has.
//!
//! Routers with one ID elect one master between them, so a shared ID leaves one of their addresses
//! without a host. The format of an advertisement is in RFC 9568, section 5.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind, Read as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use socket2::{Domain, InterfaceIndexOrAddress, Protocol, Socket, Type};

use super::lan::Interface;

const PROTOCOL: i32 = 112;
const GROUP_V4: Ipv4Addr = Ipv4Addr::new(224, 0, 0, 18);
const GROUP_V6: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 0x12);
/// Routers advertise every second by default, and rarely less often than every three.
const LISTEN_TIME: Duration = Duration::from_millis(3200);
const HEADER_BYTES: usize = 8;

/// What a master has advertised.
#[derive(Debug, PartialEq, Eq)]
struct Advertisement {
    id: u8,
    /// True if the router has the floating address, and so is another host of the cluster.
    is_own: bool,
}

/// Returns the ID with which the cluster already advertises `address`, or else a free one. Blocks
/// for some seconds.
pub(super) fn router_id(address: IpAddr, interface: &Interface) -> anyhow::Result<u8> {
    let name = &interface.name;
    let heard = listen(address, interface)
        .with_context(|| format!("cannot listen for VRRP routers on {name}; run setup as root"))?;
    choose(address, &heard)
        .with_context(|| format!("all VRRP router IDs on {name} are in use; pass --balancer"))
}

/// Hosts that hear the same foreign routers choose the same ID, even if they miss each other.
fn choose(address: IpAddr, heard: &[Advertisement]) -> Option<u8> {
    if let Some(own) = heard.iter().find(|router| router.is_own) {
        return Some(own.id);
    }
    let first = octets(address).pop().filter(|last| *last != 0).unwrap_or(u8::MAX);
    let taken = BTreeSet::from_iter(heard.iter().map(|router| router.id));
    (first..=u8::MAX).chain(1..first).find(|id| !taken.contains(id))
}

fn listen(address: IpAddr, interface: &Interface) -> io::Result<Vec<Advertisement>> {
    let domain = if address.is_ipv4() { Domain::IPV4 } else { Domain::IPV6 };
    let mut socket = Socket::new(domain, Type::RAW, Some(Protocol::from(PROTOCOL)))?;
    socket.bind_device(Some(interface.name.as_bytes()))?;
    match address {
        IpAddr::V4(_) => {
            socket.join_multicast_v4_n(&GROUP_V4, &InterfaceIndexOrAddress::Index(interface.index))
        }
        IpAddr::V6(_) => socket.join_multicast_v6(&GROUP_V6, interface.index),
    }?;
    let start = Instant::now();
    let mut heard: Vec<Advertisement> = Vec::new();
    let mut packet = [0; 4096];
    // The socket would take a timeout below a microsecond for none.
    while let Some(rest) =
        LISTEN_TIME.checked_sub(start.elapsed()).filter(|rest| rest.as_millis() > 0)
        && !heard.iter().any(|router| router.is_own)
    {
        socket.set_read_timeout(Some(rest))?;
        match socket.read(&mut packet) {
            Ok(length) => {
                let router = parse(address, &packet[..length]);
                heard.extend(router.filter(|router| !heard.contains(router)));
            }
            Err(error)
                if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(heard)
}

/// Reads a packet of version 2 or 3. A raw socket delivers the IP header only for IPv4.
fn parse(address: IpAddr, packet: &[u8]) -> Option<Advertisement> {
    let start = if address.is_ipv4() { usize::from(packet.first()? & 0xf) * 4 } else { 0 };
    let (header, addresses) = packet.get(start..)?.split_first_chunk::<HEADER_BYTES>()?;
    let [_, id, _, count, ..] = *header;
    let own = octets(address);
    let is_own = addresses.chunks(own.len()).take(count.into()).any(|listed| listed == own);
    (id != 0).then_some(Advertisement { id, is_own })
}

fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().into(),
        IpAddr::V6(address) => address.octets().into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn packet(id: u8, address: &str) -> Vec<u8> {
        let address: IpAddr = address.parse().unwrap();
        let ip_header: &[u8] = if address.is_ipv4() { &[0x45; 20] } else { &[] };
        [ip_header, &[0x31, id, 100, 1, 0, 100, 0, 0], &octets(address)].concat()
    }

    #[test]
    fn a_host_follows_the_cluster_and_avoids_other_routers() {
        for (address, routers, expected) in [
            ("10.0.0.100", &[][..], 100),
            ("10.0.0.100", &[(100, "10.0.0.1"), (101, "10.0.0.2")], 102),
            ("10.0.0.100", &[(100, "10.0.0.1"), (7, "10.0.0.100")], 7),
            ("fd00::100", &[], 255),
            ("fd00::100", &[(255, "fd00::1")], 1),
            ("fd00::100", &[(9, "fd00::100")], 9),
        ] {
            let address = address.parse().unwrap();
            let heard = routers.iter().map(|(id, own)| parse(address, &packet(*id, own)).unwrap());
            assert_eq!(choose(address, &Vec::from_iter(heard)), Some(expected), "{routers:?}");
        }
    }

    #[test]
    fn a_short_packet_is_ignored() {
        let whole = packet(1, "10.0.0.1");
        for length in 0..28 {
            assert_eq!(parse([10, 0, 0, 1].into(), &whole[..length]), None);
        }
    }
}

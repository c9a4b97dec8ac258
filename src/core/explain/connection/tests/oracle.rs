//! Clients that pass packets by their full maps and their own settings. They share no code with
//! explanations, and do not read the state.

use std::net::IpAddr;

use hydrascale_netmap::Encoding;
use hydrascale_netmap::testing::{Netmaps, full_map};
use hydrascale_types::NodeId;
use hydrascale_types::tailcfg::{FilterRule, MapResponse, Node};
use ipnet::IpNet;

use crate::cases::{Case, Device};

/// The clients of a case that run and are logged in.
pub(super) struct Clients(Vec<Client>);

struct Client {
    map: MapResponse,
    settings: Device,
}

impl Clients {
    pub(super) fn of(case: &Case, net: &Netmaps) -> Self {
        let clients = (1..).zip(&case.devices).map(|(id, device)| Client {
            map: full_map(&net.netmap_input(), &net.config, NodeId(id), net.now, Encoding::Raw),
            settings: device.clone(),
        });
        Self(clients.collect())
    }

    /// Returns true if a packet arrives, and its answer too.
    pub(super) fn connect(&self, src: IpAddr, dst: IpAddr, protocol: &str, port: u16) -> bool {
        let arrives = || {
            let sender = self.0.iter().filter_map(|client| Some((client.sends_from(src)?, client)));
            let (_, sender) = sender.max_by_key(|(length, _)| *length)?;
            let peer = sender.peer_for(dst, sender.settings.exit_node)?;
            let receiver = self.0.iter().find(|client| client.own().id == peer)?;
            let passes = [sender, receiver].iter().all(|client| client.runs())
                && receiver.peer_for(src, None)? == sender.own().id
                && receiver.accepts(src, dst, protocol, port);
            Some(passes)
        };
        src.is_ipv4() == dst.is_ipv4() && arrives() == Some(true)
    }
}

impl Client {
    fn own(&self) -> &Node {
        self.map.node.as_ref().unwrap()
    }

    fn runs(&self) -> bool {
        !self.settings.offline && !self.own().expired && self.own().machine_authorized
    }

    /// Returns the length of the prefix by which packets from an address start at this client.
    fn sends_from(&self, address: IpAddr) -> Option<u8> {
        let own = self
            .own()
            .addresses
            .iter()
            .chain(&self.own().primary_routes)
            .filter(|prefix| prefix.contains(&address));
        own.map(IpNet::prefix_len).max()
    }

    fn peer_for(&self, address: IpAddr, exit_node: Option<usize>) -> Option<NodeId> {
        let exit_node = exit_node.map(|index| NodeId(index as u64 + 1));
        let mut table = Vec::new();
        for peer in &self.map.peers {
            if peer.expired || (self.map.tka_info.is_some() && peer.key_signature.is_none()) {
                continue;
            }
            for route in peer.allowed_ips.iter().flatten() {
                let length = route.prefix_len();
                if route.contains(&address) && (length > 0 || Some(peer.id) == exit_node) {
                    table.push((u8::MAX - length, peer.id));
                }
            }
        }
        table.into_iter().min().map(|(_, id)| id)
    }

    fn accepts(&self, src: IpAddr, dst: IpAddr, protocol: &str, port: u16) -> bool {
        let hosted = self.own().cap_map.get("service-host");
        let hosted = serde_json::to_string(&hosted).unwrap();
        let is_public = dst.to_string().starts_with("198.");
        let mut routes = self.own().addresses.iter().chain(&self.settings.advertised);
        let is_local = match hosted.contains(&format!("\"{dst}\"")) {
            true => {
                protocol == "icmp" || self.settings.served.contains(&format!("{protocol}:{port}"))
            }
            false => {
                routes.any(|route| route.contains(&dst) && (route.prefix_len() > 0 || is_public))
            }
        };
        let mut filter = self.map.packet_filters.values().flatten().flatten();
        is_local
            && !self.settings.shields_up
            && filter.any(|rule| matches(rule, src, dst, protocol, port))
    }
}

pub(super) fn matches(
    rule: &FilterRule,
    src: IpAddr,
    dst: IpAddr,
    protocol: &str,
    port: u16,
) -> bool {
    let number = if protocol == "tcp" { 6 } else { 17 };
    let has_protocol = rule.ip_proto.is_empty() || rule.ip_proto.contains(&number);
    rule.src_ips.iter().any(|entry| has(entry, src))
        && rule.dst_ports.iter().flatten().any(|open| {
            let has_port = (open.ports.first..=open.ports.last).contains(&port);
            has(&open.ip, dst) && (protocol == "icmp" || (has_protocol && has_port))
        })
}

fn has(entry: &str, address: IpAddr) -> bool {
    let parse = |text: &str| text.parse::<IpAddr>().unwrap();
    match (entry.parse::<IpNet>(), entry.split_once('-')) {
        _ if entry == "*" => true,
        (Ok(prefix), _) => prefix.contains(&address),
        (Err(_), Some((first, last))) => (parse(first)..=parse(last)).contains(&address),
        (Err(_), None) => parse(entry) == address,
    }
}

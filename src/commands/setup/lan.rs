//! Checks that a floating address fits the network of this host.

use std::net::{IpAddr, UdpSocket};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use hydrascale_server::holds_address;
use ipnet::IpNet;
use serde_json::Value;
use tokio::time::sleep;

use super::host::run;

/// The kernel asks for a neighbour once a second, so it has asked twice after these looks.
const LOOKS: usize = 6;
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
const DISCARD_PORT: u16 = 9;
const CLOUDS: &str =
    "most clouds cannot move an address this way, and need their own load balancer (--balancer)";

/// Network interface of this host.
#[derive(Debug)]
pub(super) struct Interface {
    pub(super) name: String,
    pub(super) index: u32,
}

/// Returns the interface of the network that contains `address`.
pub(super) fn interface_for(address: IpAddr) -> anyhow::Result<Interface> {
    find_interface(address, &ip(&["address", "show"])?)
}

/// Checks that no host has `address`. Even one with a firewall answers ARP or neighbour discovery.
pub(super) async fn check_unused(address: IpAddr, interface: &str) -> anyhow::Result<()> {
    let remedy = "pass an unused address of this network, or release this one there";
    ensure!(
        !holds_address(address),
        "the floating address {address} is in use by this host; {remedy}"
    );
    let text = address.to_string();
    // An old entry would name a host that has since released the address.
    ip(&["neighbour", "flush", "to", &text, "dev", interface])?;
    let any = if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
    UdpSocket::bind(any)
        .and_then(|socket| socket.send_to(&[], (address, DISCARD_PORT)))
        .with_context(|| format!("cannot test whether {address} is in use; check the firewall"))?;
    for _ in 0..LOOKS {
        sleep(LOOK_INTERVAL).await;
        let entries = ip(&["neighbour", "show", "to", &text, "dev", interface])?;
        if let Some(owner) = entries[0]["lladdr"].as_str() {
            bail!("the floating address {address} is in use by {owner}; {remedy}; {CLOUDS}");
        }
    }
    Ok(())
}

fn ip(arguments: &[&str]) -> anyhow::Result<Value> {
    let output = run(Command::new("ip").arg("-json").args(arguments)).with_context(|| {
        format!("`ip {}` has failed; install iproute2, and run setup as root", arguments.join(" "))
    })?;
    Ok(serde_json::from_str(&output).unwrap_or_default())
}

/// `interfaces` is the output of `ip -json address show`.
fn find_interface(address: IpAddr, interfaces: &Value) -> anyhow::Result<Interface> {
    let mut networks = Vec::new();
    // VRRP and gratuitous ARP need a link with broadcasts, which excludes loopback and tunnels.
    let has_broadcast = |link: &&Value| items(&link["flags"]).any(|flag| flag == "BROADCAST");
    for link in items(interfaces).filter(has_broadcast) {
        let own = items(&link["addr_info"]).filter_map(network_of);
        // A single address is no network: it is the floating one, or that of a routed host.
        networks.extend(
            own.filter(|net| net.prefix_len() < net.max_prefix_len()).map(|net| (net, link)),
        );
    }
    let matching = networks.iter().filter(|(net, _)| net.contains(&address));
    let Some((net, link)) = matching.max_by_key(|(net, _)| net.prefix_len()) else {
        let list = Vec::from_iter(networks.iter().map(|(net, _)| net.to_string())).join(", ");
        let list = if list.is_empty() { "it has none" } else { list.as_str() };
        bail!(
            "the floating address {address} is outside the networks of this host ({list}); all \
             hosts must share one network that contains it; {CLOUDS}"
        );
    };
    ensure!(
        address != net.network() && (address.is_ipv6() || address != net.broadcast()),
        "{address} is reserved in the network {net}; pass another floating address"
    );
    Ok(Interface {
        name: link["ifname"].as_str().unwrap_or_default().to_owned(),
        index: link["ifindex"].as_u64().unwrap_or_default().try_into()?,
    })
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn network_of(entry: &Value) -> Option<IpNet> {
    let text = format!("{}/{}", entry["local"].as_str()?, entry["prefixlen"]);
    text.parse::<IpNet>().ok().filter(|_| entry["scope"] == "global").map(|net| net.trunc())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_an_address_in_a_shared_network_gets_an_interface() {
        let entry = |local: &str, prefix: u8, scope: &str| json!({"local": local, "prefixlen": prefix, "scope": scope});
        let interfaces = json!([
            {"ifname": "lo", "flags": ["LOOPBACK"], "addr_info": [entry("127.0.0.1", 8, "host")]},
            {"ifname": "wg0", "flags": ["POINTOPOINT"], "addr_info": [entry("10.9.0.1", 24, "global")]},
            {"ifname": "eth0", "flags": ["BROADCAST"], "addr_info": [
                entry("10.0.0.11", 24, "global"),
                entry("203.0.113.5", 32, "global"),
                entry("fe80::1", 64, "link"),
            ]},
            {"ifname": "eth1", "flags": ["BROADCAST"], "addr_info": [entry("fd00::11", 64, "global")]},
        ]);
        let find = |text: &str| find_interface(text.parse().unwrap(), &interfaces);
        assert_eq!(find("10.0.0.100").unwrap().name, "eth0");
        assert_eq!(find("fd00::100").unwrap().name, "eth1");
        for outside in ["10.0.1.1", "127.0.0.9", "10.9.0.9", "203.0.113.5", "fe80::9", "0.0.0.0"] {
            let error = find(outside).unwrap_err().to_string();
            assert!(
                error.contains("(10.0.0.0/24, fd00::/64)") && error.contains("clouds"),
                "{error}"
            );
        }
        for reserved in ["10.0.0.0", "10.0.0.255", "fd00::"] {
            assert!(find(reserved).unwrap_err().to_string().contains("is reserved"), "{reserved}");
        }
    }
}

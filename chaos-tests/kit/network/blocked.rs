//! Routing and traffic control rules that block packets inside the namespace.

use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command;

use anyhow::Result;

use super::netns::{ip, run};
use super::sites::Host;

/// Unused address with a fixed neighbour entry: packets that are routed to it leave through `a0` and
/// are lost. A `blackhole` rule would report an error to the sender instead.
const ABSENT_ROUTER: &str = "10.99.0.254";
/// Routing table whose only route leads to [`ABSENT_ROUTER`].
const LOSS_TABLE: u32 = 7;
/// Rule with which a host at a site sends nothing.
const SILENCE: &str = "pref 5 blackhole";

/// Active routing rules. They are removed when this value is dropped.
#[derive(Default)]
pub struct Blocked {
    rules: Vec<String>,
    silenced: Vec<Host>,
    has_qdisc: bool,
}

impl Blocked {
    /// Drops all packets from and to `host` silently, also on open connections.
    pub fn drop_packets(&mut self, host: Ipv4Addr) -> Result<()> {
        ip(&format!("neighbour replace {ABSENT_ROUTER} lladdr 02:00:00:00:00:01 dev a0"))?;
        // Clients would take a default route for a change of their network, and reconnect.
        ip(&format!("route replace 10.99.0.0/24 via {ABSENT_ROUTER} dev a0 table {LOSS_TABLE}"))?;
        self.add(&format!("to {host} lookup {LOSS_TABLE}"))?;
        self.add(&format!("from {host} lookup {LOSS_TABLE}"))
    }

    /// Like [`Self::drop_packets`], for a host at a site. It no longer answers the test either.
    pub fn silence(&mut self, host: &Host) -> Result<()> {
        host.configure(&format!("rule add {SILENCE}"))?;
        self.silenced.push(host.clone());
        Ok(())
    }

    /// Drops the packets of more than 1,400 bytes that `source` sends. Only one source is supported.
    pub fn drop_large_packets(&mut self, source: SocketAddr) -> Result<()> {
        tc("qdisc add dev lo root handle 1: htb")?;
        self.has_qdisc = true;
        tc("class add dev lo parent 1: classid 1:1 htb rate 1gbit quantum 1500")?;
        // A token bucket drops frames that exceed its size, which includes the Ethernet header.
        tc("qdisc add dev lo parent 1:1 tbf rate 100mbit burst 1414 limit 1000000")?;
        let selector =
            format!("match ip src {}/32 match ip sport {} 0xffff", source.ip(), source.port());
        tc(&format!("filter add dev lo parent 1: protocol ip u32 {selector} flowid 1:1"))
    }

    /// Makes connections and datagrams to `address` fail at once.
    pub fn refuse(&mut self, address: SocketAddr) -> Result<()> {
        let host = address.ip();
        let port = address.port();
        self.add(&format!("to {host} dport {port} unreachable"))
    }

    fn add(&mut self, rule: &str) -> Result<()> {
        // Before the rules of `homes`.
        let rule = format!("pref 5 {rule}");
        ip(&format!("rule add {rule}"))?;
        self.rules.push(rule);
        Ok(())
    }
}

impl Drop for Blocked {
    fn drop(&mut self) {
        if self.has_qdisc {
            let _ = tc("qdisc del dev lo root");
        }
        for host in &self.silenced {
            let _ = host.configure(&format!("rule del {SILENCE}"));
        }
        for rule in &self.rules {
            // A rule that stays makes the next scenario fail.
            let _ = ip(&format!("rule del {rule}"));
        }
    }
}

fn tc(words: &str) -> Result<()> {
    run(Command::new("tc").args(words.split_whitespace()))
}

//! Controls the home region of a client, and if it may use direct paths.
//!
//! Clients choose the region that answers STUN fastest, and on one machine all regions are equally
//! fast. Every client runs as a separate user, so routing rules can match it: they make STUN to the
//! other replicas unreachable for this client and leave everything else alone.

use anyhow::Result;

use crate::network::address::{REPLICAS_MAX, STUN_PORT, replica_ip};
use crate::network::netns::ip;
use crate::network::sites::Host;

/// Pins the client of `user` to the relay of replica `home`: STUN to all others is unreachable.
pub fn pin(user: u32, home: usize) -> Result<()> {
    others(home).try_for_each(|other| ip(&format!("rule add {}", unreachable_stun(user, other))))
}

/// Undoes [`pin`]. The client keeps its home region until another one is better.
pub fn unpin(user: u32, home: usize) -> Result<()> {
    others(home).try_for_each(|other| allow(user, other))
}

/// Lets a pinned client also choose the relay of `replica`.
pub fn allow(user: u32, replica: usize) -> Result<()> {
    ip(&format!("rule del {}", unreachable_stun(user, replica)))
}

fn others(home: usize) -> impl Iterator<Item = usize> {
    (0..REPLICAS_MAX).filter(move |other| *other != home)
}

fn unreachable_stun(user: u32, replica: usize) -> String {
    let address = replica_ip(replica);
    format!("pref 10 uidrange {user}-{user} ipproto udp dport {STUN_PORT} to {address} unreachable")
}

/// Blocks all UDP of the client of `user` except STUN, so that its traffic to peers uses relays.
///
/// The official client's own setting for this, `TS_DEBUG_ALWAYS_USE_DERP`, also disables STUN,
/// which makes the choice of the home region unpredictable.
pub fn forbid_direct_paths(user: u32) -> Result<()> {
    let rule = |rest: &str| ip(&format!("rule add uidrange {user}-{user} ipproto udp {rest}"));
    rule(&format!("pref 20 dport {STUN_PORT} lookup local"))?;
    rule("pref 30 unreachable")
}

/// Like [`forbid_direct_paths`], for the client on a host at a site.
pub(crate) fn forbid_direct_paths_on(host: &Host) -> Result<()> {
    host.configure(&format!("rule add pref 20 ipproto udp dport {STUN_PORT} lookup main"))?;
    host.configure("rule add pref 30 ipproto udp unreachable")
}

/// Blocks the UDP of the client of `user` to the addresses of replicas. Its peers announce every
/// address of the namespace, and a direct path to such an address would fail with that replica's host.
pub fn avoid_replica_addresses(user: u32) -> Result<()> {
    (0..REPLICAS_MAX).map(replica_ip).try_for_each(|address| {
        ip(&format!("rule add pref 30 uidrange {user}-{user} ipproto udp to {address} unreachable"))
    })
}

/// Blocks all traffic of the client of `user` except TCP to `port`.
pub fn allow_only_port(user: u32, port: u16) -> Result<()> {
    let rule = |rest: &str| ip(&format!("rule add uidrange {user}-{user} {rest}"));
    rule(&format!("pref 20 ipproto tcp dport {port} lookup local"))?;
    rule("pref 30 unreachable")
}

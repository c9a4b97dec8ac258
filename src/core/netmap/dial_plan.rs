//! Dial plan: addresses at which clients reach the control plane next time
//! (`tailcfg.ControlDialPlan`).

mod alternatives;

use std::net::IpAddr;

use hydrascale_state::{Relay, State};
use hydrascale_types::tailcfg::{ControlDialPlan, ControlIpCandidate};

pub use self::alternatives::Alternatives;
use super::NetmapConfig;

/// Timeout of a connection attempt to one candidate, in seconds; 0 would fail at once.
const DIAL_TIMEOUT_SEC: f64 = 5.0;
/// Maximum number of listed replicas; clients dial all of them in parallel.
const REPLICAS_MAX: usize = 5;

/// Returns the public addresses of the replicas that are up. Returns `None` if clients do not reach
/// the configured URL there. The plan is empty unless the operator has asked for it and there are two
/// replicas; an empty plan withdraws an earlier one.
///
/// The first replica to answer wins, so all clients can get the same plan.
pub fn dial_plan(state: &State, config: &NetmapConfig) -> Option<ControlDialPlan> {
    if !config.replicas_serve_server_url {
        return None;
    }
    let up = state.replicas().filter(|replica| replica.down_since.is_none());
    let replicas: Vec<_> = up
        .filter_map(|replica| replica.relay.as_ref())
        .map(public_addresses)
        .filter(|addresses| !addresses.is_empty())
        .take(REPLICAS_MAX)
        .collect();
    let lacks_certificate = config.needs_acme && state.acme_certificate().is_none();
    if !config.lists_replicas || replicas.len() < 2 || lacks_certificate {
        return Some(ControlDialPlan::default());
    }
    let candidates = replicas.into_iter().flatten().map(candidate).collect();
    Some(ControlDialPlan { candidates })
}

/// Returns at most one address of each family.
fn public_addresses(relay: &Relay) -> Vec<IpAddr> {
    let literals = [&relay.ipv4, &relay.ipv6, &relay.hostname];
    let addresses = literals
        .into_iter()
        .filter_map(|text| text.parse::<IpAddr>().ok())
        .filter(|ip| !ip.is_unspecified());
    [IpAddr::is_ipv4, IpAddr::is_ipv6]
        .into_iter()
        .filter_map(|is_of_family| addresses.clone().find(is_of_family))
        .collect()
}

fn candidate(ip: IpAddr) -> ControlIpCandidate {
    ControlIpCandidate {
        ip: Some(ip),
        dial_timeout_sec: DIAL_TIMEOUT_SEC,
        ..ControlIpCandidate::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Netmaps;

    #[test]
    fn clients_stop_dialling_other_replicas_when_one_is_left() {
        let mut net = Netmaps::new();
        net.start_replica(1);
        net.config.replicas_serve_server_url = true;
        net.config.lists_replicas = true;
        // An absent plan would leave the earlier one in effect.
        let plan = dial_plan(&net.state, &net.config).unwrap();
        assert_eq!(plan.candidates, []);
    }

    #[test]
    fn clients_do_not_bypass_the_balancer_unless_the_operator_asks_for_it() {
        let mut net = Netmaps::new();
        net.start_replica(1);
        net.start_replica(2);
        net.config.replicas_serve_server_url = true;
        let plan = dial_plan(&net.state, &net.config).unwrap();
        assert_eq!(plan.candidates, []);
    }

    #[test]
    fn a_client_with_only_ipv6_can_dial_the_replicas() {
        let mut net = Netmaps::new();
        net.start_replica(1);
        let replica = net.state.replicas().next().unwrap();
        let mut relay = replica.relay.clone().unwrap();
        relay.ipv6 = "2001:db8::7".to_owned();
        let expected = ["192.0.2.1", "2001:db8::7"].map(|ip| ip.parse::<IpAddr>().unwrap());
        assert_eq!(public_addresses(&relay), expected);
    }
}

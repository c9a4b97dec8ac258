//! Comparison of two packet filters: does the new one still allow everything that the old one did?

use std::collections::BTreeSet;

use hydrascale_policy::includes_sources;
use hydrascale_types::tailcfg::{FilterRule, NetPortRange};

/// Maximum number of comparisons of entries; a longer comparison counts as narrowing.
const STEPS_MAX: usize = 10_000_000;
/// Entry of a filter that matches all addresses.
const ANY: &str = "*";

/// Returns false only if `new` allows everything that `old` allows. Destinations are compared as
/// text, so one that is replaced by a range around it counts as removed.
pub(super) fn may_narrow(old: &[FilterRule], new: &[FilterRule]) -> bool {
    let start = old.iter().zip(new).take_while(|(a, b)| a == b).count();
    let rest = old.iter().skip(start);
    let end = rest.clone().rev().zip(new.iter().rev());
    let changed = rest.len() - end.take_while(|(a, b)| a == b).count();
    let entries: usize = new.iter().map(|rule| rule.src_ips.len() + destinations(rule)).sum();
    let steps = |rule: &FilterRule| rule.src_ips.len() * new.len() + entries;
    let all_destinations: usize = new.iter().map(destinations).sum();
    let total: usize = rest
        .clone()
        .take(changed)
        .map(|rule| steps(rule) + destinations(rule) * all_destinations)
        .sum();
    total > STEPS_MAX || !rest.take(changed).all(|rule| is_kept(rule, new))
}

fn destinations(rule: &FilterRule) -> usize {
    rule.dst_ports.as_ref().map_or(0, Vec::len) + rule.cap_grant.as_ref().map_or(0, Vec::len)
}

/// Returns true if the rules of a filter together allow everything that `old` allows.
fn is_kept(old: &FilterRule, filter: &[FilterRule]) -> bool {
    let is_wider = |new: &&FilterRule| {
        new.ip_proto == old.ip_proto && includes_sources(&new.src_ips, &old.src_ips)
    };
    let wider: Vec<&FilterRule> = filter.iter().filter(is_wider).collect();
    let open: BTreeSet<_> = wider
        .iter()
        .flat_map(|rule| rule.dst_ports.iter().flatten())
        .map(|destination| {
            (destination.ip.as_str(), destination.ports.first, destination.ports.last)
        })
        .collect();
    let is_open = |NetPortRange { ip, ports }: &NetPortRange| {
        [ip.as_str(), ANY].into_iter().any(|ip| {
            let starting_before = open.range((ip, 0, 0)..=(ip, ports.first, u16::MAX));
            starting_before.rev().any(|(_, _, last)| *last >= ports.last)
        })
    };
    let granted = || wider.iter().flat_map(|rule| rule.cap_grant.iter().flatten());
    let mut grants = old.cap_grant.iter().flatten();
    old.dst_ports.iter().flatten().all(is_open)
        && grants.all(|grant| granted().any(|kept| kept == grant))
}

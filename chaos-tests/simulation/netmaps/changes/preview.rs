//! Property: an owner's preview equals the difference between the netmaps before and after.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::net::IpAddr;

use hydrascale_cluster::Cluster;
use hydrascale_explain::effects::Comparison;
use hydrascale_netmap::testing::client::Client;
use hydrascale_policy::explain::Owners;
use hydrascale_policy::inbound::{End, Flow};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{Caller, Refusal};
use hydrascale_state::{Authority, State};
use hydrascale_types::NodeId;
use hydrascale_types::tailcfg::FilterRule;
use serde_json::{Value, json};

use super::connections::{Connection, Host, INTERNET, PROBES, Probe, SUBNETS, connections};
use super::world::{Snapshot, World, is_wrapper, owner_event};
use crate::netmaps::netmap::address_range;
use crate::netmaps::{config, includes};

/// Parts of netmaps that are compared, by the start of their names in a preview.
const PARTS: [&str; 8] = [
    "peers",
    "packet filter",
    "SSH policy",
    "DNS setting ",
    "attribute ",
    "node field Name",
    "node field Tags",
    "node field KeyExpiry",
];

/// Predicted effects of a command.
pub(super) struct Preview(Comparison);

impl Preview {
    /// Previews a command as a dry run of the API does.
    pub(super) async fn of(
        cluster: &Cluster,
        current: &Snapshot,
        op: &Op,
    ) -> Result<Self, Refusal> {
        let unchanged = cluster.sandbox().await;
        let mut changed = unchanged.clone();
        match is_wrapper(op) {
            true => changed.apply(op.clone())?,
            false => changed.apply_for(Caller::default(), op.clone(), &owner_event())?,
        };
        let [before, after] = [unchanged, changed].map(|mut sandbox| {
            sandbox.settle();
            sandbox.netmap_input(&current.input)
        });
        Ok(Self(Comparison::of(&before, &after, &config(), cluster.now())))
    }
}

impl World {
    /// Compares a preview with the netmaps; returns true if access has changed.
    pub(super) fn check_preview(
        &mut self,
        preview: &Preview,
        before: &Snapshot,
        after: &Snapshot,
    ) -> Result<bool, String> {
        let comparison = &preview.0;
        let services = [before, after].into_iter().flat_map(|side| side.state().services().iter());
        let of_services = services.flat_map(|service| service.addresses.iter().copied());
        let targets = Vec::from_iter(of_services.chain(SUBNETS).chain(INTERNET));
        let [old, new] = [before, after].map(|side| connections(&side.netmaps, &targets));
        let shown = comparison.effects(&Authority::UNLIMITED);
        for (direction, flows, total, real, side) in [
            ("gained", Vec::from_iter(comparison.gained()), shown.gained.total, &new - &old, after),
            ("lost", Vec::from_iter(comparison.lost()), shown.lost.total, &old - &new, before),
        ] {
            if shown.filtered || shown.incomplete || total != flows.len() {
                return Err(format!("preview: the owner does not get all of it: {shown:?}"));
            }
            let by_name =
                |(from, to, probe): Connection| (from, representative(to, side.state()), probe);
            let predicted = flows.iter().flat_map(|flow| expand(flow, side.state(), &targets));
            compare(
                &predicted.map(by_name).collect(),
                &real.iter().copied().map(by_name).collect(),
            )
            .map_err(|difference| {
                format!("preview of {direction} access: {difference}\n    {flows:?}")
            })?;
            self.count_access(direction, &real);
        }
        check_parts(comparison, before, after).map(|()| old != new)
    }

    fn count_access(&mut self, direction: &str, changed: &BTreeSet<Connection>) {
        if !changed.is_empty() {
            self.count(&format!("previews of {direction} access"));
        }
        if changed.iter().any(|(_, to, _)| matches!(to, Host::Address(_))) {
            self.count("previews of access to networks");
        }
        if changed.iter().any(|(.., probe)| matches!(probe, Probe::Ssh(_))) {
            self.count("previews of SSH access");
        }
    }
}

/// Returns one address for all those of a service or of the internet, which a preview names as a whole.
fn representative(host: Host, state: &State) -> Host {
    let Host::Address(address) = host else { return host };
    let of_service = state
        .services()
        .with_address(address)
        .and_then(|service| service.addresses.iter().copied().min());
    Host::Address(if INTERNET.contains(&address) {
        INTERNET[0]
    } else {
        of_service.unwrap_or(address)
    })
}

/// Returns the connections that a line of a preview stands for.
fn expand(flow: &Flow, state: &State, targets: &[IpAddr]) -> Vec<Connection> {
    // Pairs of subnets are not among the probed connections.
    if flow.from.nodes.is_empty() && flow.to.nodes.is_empty() {
        return Vec::new();
    }
    let texts = flow.services.texts();
    let probes = Vec::from_iter(PROBES.into_iter().filter(|probe| match *probe {
        Probe::Port(protocol, port) => flow.services.allows(protocol, port),
        Probe::Ssh(user) => texts.contains(&format!("ssh:{user}")),
        Probe::Capability(name) => {
            texts.iter().any(|text| text.starts_with(&format!("app:{name} ")))
        }
    }));
    let owner = |host: Host| match host {
        Host::Node(id) => {
            state.node(id).filter(|node| !node.is_tagged()).and_then(|node| node.user_id)
        }
        Host::Address(_) => None,
    };
    let mut found = Vec::new();
    for from in hosts(&flow.from, state, &SUBNETS) {
        for to in hosts(&flow.to, state, targets) {
            let is_same = owner(from).is_some() && owner(from) == owner(to);
            if from != to
                && (flow.owners == Owners::Any || (flow.owners == Owners::Same) == is_same)
            {
                found.extend(probes.iter().map(|probe| (from, to, *probe)));
            }
        }
    }
    found
}

fn hosts(end: &End, state: &State, samples: &[IpAddr]) -> Vec<Host> {
    let named = samples.iter().copied().filter(|address| {
        end.networks.iter().any(|network| match state.services().get(network) {
            Some(service) => service.addresses.contains(address),
            None if network == "autogroup:internet" => INTERNET.contains(address),
            None => !network.starts_with("svc:") && includes(network, *address),
        })
    });
    end.nodes.iter().copied().map(Host::Node).chain(named.map(Host::Address)).collect()
}

/// Compares the parts that the preview lists for the nodes that get a netmap in both states.
fn check_parts(comparison: &Comparison, before: &Snapshot, after: &Snapshot) -> Result<(), String> {
    let mut predicted: BTreeSet<(NodeId, String)> = BTreeSet::new();
    let mut real = BTreeSet::new();
    let is_compared = |part: &String| PARTS.iter().any(|start| part.starts_with(*start));
    let is_served = |client: &Client| client.node.as_ref().is_some_and(|node| !node.expired);
    for (id, old) in before.netmaps.iter().filter(|(_, old)| is_served(&old.client)) {
        let Some(new) = after.netmaps.get(id).filter(|new| is_served(&new.client)) else {
            continue;
        };
        let listed =
            comparison.netmap_parts().filter(|(_, nodes)| nodes.contains(id)).map(|(part, _)| part);
        predicted.extend(listed.filter(is_compared).map(|part| (*id, part)));
        if old.client != new.client {
            let changed = &parts(&old.client) ^ &parts(&new.client);
            real.extend(
                changed
                    .into_iter()
                    .map(|(part, _)| part)
                    .filter(is_compared)
                    .map(|part| (*id, part)),
            );
        }
    }
    compare(&predicted, &real).map_err(|difference| format!("preview of netmaps: {difference}"))
}

/// Returns the name and the JSON text of each part of a netmap.
fn parts(client: &Client) -> BTreeSet<(String, String)> {
    // A grant whose sources match no node is sent without sources, and has no effect.
    let rules = client.filters.values().flatten().filter(|rule| !rule.src_ips.is_empty());
    let whole = json!({
        "peers": Vec::from_iter(client.peers.keys()),
        "packet filter": Vec::from_iter(rules.map(with_merged_sources)),
        "SSH policy": client.ssh,
    });
    let groups: [(&str, Value); 4] = [
        ("", whole),
        ("DNS setting ", json!(client.dns)),
        ("attribute ", json!(client.node.as_ref().map(|node| &node.cap_map))),
        ("node field ", json!(client.node)),
    ];
    let mut parts = BTreeSet::new();
    for (prefix, group) in groups {
        let fields = group.as_object().into_iter().flatten();
        parts.extend(fields.map(|(name, value)| (format!("{prefix}{name}"), value.to_string())));
    }
    parts
}

/// Writes equal sets of sources in the same way. The entries of a filter can overlap.
fn with_merged_sources(rule: &FilterRule) -> FilterRule {
    let mut ranges = Vec::from_iter(rule.src_ips.iter().map(|entry| address_range(entry)));
    ranges.sort_unstable();
    ranges.dedup_by(|(next_first, next_last), (_, last)| {
        let touches = *next_first <= last.saturating_add(1);
        if touches {
            *last = u128::max(*last, *next_last);
        }
        touches
    });
    FilterRule { src_ips: vec![format!("{ranges:?}")], ..rule.clone() }
}

fn compare<T: Debug + Ord>(predicted: &BTreeSet<T>, real: &BTreeSet<T>) -> Result<(), String> {
    if predicted == real {
        return Ok(());
    }
    let missing = Vec::from_iter(real.difference(predicted).take(8));
    let extra = Vec::from_iter(predicted.difference(real).take(8));
    Err(format!("it omits {missing:?} and wrongly lists {extra:?}"))
}

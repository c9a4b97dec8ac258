//! Parts of netmaps that differ. Only their names are kept, because values can be secret or generated.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use hydrascale_netmap::{NodeContext, dial_plan, owner, user_profile};
use hydrascale_state::rights::Area;
use hydrascale_state::{Node, exit_routes};
use hydrascale_types::{Meter, NodeId, tailcfg};
use serde::Serialize;
use serde_json::Value;

use super::cohorts::Cohorts;

/// Steps that it takes to record one part for one node.
const NODE_STEPS: usize = 16;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Part {
    Peers,
    Filter,
    SshPolicy,
    Routes,
    Profile,
    /// Field that is equal in all netmaps.
    Shared(&'static str),
    Dns(String),
    NodeField(String),
    Attribute(String),
}

impl Part {
    /// Returns its name for people, which similar parts share.
    pub(super) const fn topic(&self) -> &'static str {
        match self {
            Self::Peers | Self::Filter | Self::SshPolicy | Self::Routes => "peers, routes or rules",
            Self::Profile | Self::NodeField(_) => "device details",
            Self::Dns(_) => "DNS settings",
            Self::Attribute(_) => "client features",
            Self::Shared(name) => name,
        }
    }

    /// Returns the area that a caller must be able to read.
    pub(super) const fn area(&self) -> Area {
        match self {
            Self::Peers | Self::Filter | Self::SshPolicy | Self::Routes | Self::Attribute(_) => {
                Area::Policy
            }
            Self::Profile => Area::Users,
            Self::Shared(_) => Area::Settings,
            Self::Dns(_) => Area::Dns,
            Self::NodeField(_) => Area::Devices,
        }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Peers => f.write_str("peers"),
            Self::Filter => f.write_str("packet filter"),
            Self::SshPolicy => f.write_str("SSH policy"),
            Self::Routes => f.write_str("routes"),
            Self::Profile => f.write_str("user profile"),
            Self::Shared(name) => f.write_str(name),
            Self::Dns(name) => write!(f, "DNS setting {name}"),
            Self::NodeField(name) => write!(f, "node field {name}"),
            Self::Attribute(name) => write!(f, "attribute {name:.120}"),
        }
    }
}

/// Changed parts with their nodes.
#[derive(Default)]
pub(super) struct Parts(pub(super) BTreeMap<Part, BTreeSet<NodeId>>);

impl Parts {
    pub(super) fn add(&mut self, part: Part, nodes: &[NodeId]) {
        self.0.entry(part).or_default().extend(nodes);
    }

    /// Compares the attributes and the DNS configuration of each cohort.
    pub(super) fn add_settings(
        &mut self,
        contexts: [NodeContext<'_>; 2],
        cohorts: &Cohorts,
        meter: &Meter,
    ) {
        for cohort in cohorts.all.iter().take_while(|_| !meter.is_exceeded()) {
            let settings = contexts.map(|context| {
                let NodeContext { config, input, now } = context;
                let node = input.state.node(cohort.first)?;
                let attributes = input.engine.attributes(node.id);
                let sent = (
                    context.own(node).cap_map,
                    input.dns_config(&config.dns, node, &attributes, now),
                );
                meter.add(serde_json::to_vec(&sent).map_or(0, |json| json.len()));
                Some(sent)
            });
            let [Some((old_attributes, old_dns)), Some((new_attributes, new_dns))] = settings
            else {
                continue;
            };
            let attributes = changed_fields(&old_attributes, &new_attributes).into_iter();
            let dns = changed_fields(&old_dns, &new_dns).into_iter().map(Part::Dns);
            for part in
                dns.chain(attributes.map(Part::Attribute)).take_while(|_| !meter.is_exceeded())
            {
                meter.add(cohort.nodes.len() * NODE_STEPS);
                self.add(part, &cohort.nodes);
            }
        }
    }

    /// Compares each candidate as its peers get it, and the fields that all netmaps share.
    pub(super) fn add_nodes(
        &mut self,
        contexts: [NodeContext<'_>; 2],
        candidates: &BTreeSet<NodeId>,
    ) {
        let [before, after] = contexts;
        let in_both = |id: NodeId| before.input.state.node(id).zip(after.input.state.node(id));
        for part in shared_parts(contexts) {
            let ids = before.input.state.nodes().map(|node| node.id);
            let lasting = Vec::from_iter(ids.filter(|id| in_both(*id).is_some()));
            if !lasting.is_empty() {
                self.add(part, &lasting);
            }
        }
        for (old, new) in candidates.iter().copied().filter_map(in_both) {
            let fields = changed_fields(&entry(before, old), &entry(after, new));
            let has_other_routes = before.input.primary(old.id) != after.input.primary(old.id)
                || differs(contexts, |context| context.input.services.has_host(old.id));
            let has_other_profile =
                differs(contexts, |context| user_profile(&context.input.state, owner(new)));
            let parts = (fields.into_iter().map(Part::NodeField))
                .chain(has_other_routes.then_some(Part::Routes))
                .chain(has_other_profile.then_some(Part::Profile));
            parts.for_each(|part| self.add(part, &[old.id]));
        }
    }
}

/// Returns a node as its peers get it, without its presence and its subnets.
fn entry(context: NodeContext<'_>, node: &Node) -> tailcfg::Node {
    // `Created` contains a hash of other fields.
    let peer = context.peer(node, exit_routes(node).collect());
    tailcfg::Node { online: None, last_seen: None, created: None, ..peer }
}

fn shared_parts(both: [NodeContext<'_>; 2]) -> Vec<Part> {
    let all = [
        ("relays", differs(both, |side| side.input.derp_map())),
        ("Tailnet Lock", differs(both, |side| side.input.state.lock().info())),
        ("client logs", differs(both, |side| side.config.settings(&side.input.state).logtail)),
        ("dial plan", differs(both, |side| dial_plan(&side.input.state, side.config))),
    ];
    all.into_iter()
        .filter(|(_, is_changed)| *is_changed)
        .map(|(name, _)| Part::Shared(name))
        .collect()
}

fn differs<T: PartialEq>(
    [before, after]: [NodeContext<'_>; 2],
    value: impl Fn(NodeContext<'_>) -> T,
) -> bool {
    value(before) != value(after)
}

/// Returns the keys that differ between the JSON objects of two values.
fn changed_fields<T: PartialEq + Serialize>(old: &T, new: &T) -> BTreeSet<String> {
    if old == new {
        return BTreeSet::new();
    }
    let both = [old, new].map(|value| serde_json::to_value(value).unwrap_or_default());
    let keys = both.iter().filter_map(Value::as_object).flat_map(|object| object.keys());
    keys.filter(|key| both[0].get(key.as_str()) != both[1].get(key.as_str())).cloned().collect()
}

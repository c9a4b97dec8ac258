//! Comparison of the engine's results with the results of Tailscale's service.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hydrascale_types::NodeId;
use ipnet::IpNet;
use serde_json::{Value, json};

use super::case::{Case, prefixes};
use crate::attributes::ATTRIBUTES_OF_ALL;
use crate::check::check_for;
use crate::engine::Engine;
use crate::funnel::FunnelPorts;
use crate::node_table::NodeTable;

/// Maximum length of a displayed text, in characters.
const TEXT_MAX: usize = 600;
/// Maximum number of displayed differences per case.
const DIFFERENCES_MAX: usize = 4;

/// Attributes that Tailscale's service sends, and this server does not. `COMPATIBILITY.md` lists them
/// for users.
const NOT_SENT: [&str; 4] = [
    // No client reads it. `tailscale funnel` asks the server what is missing.
    "https://tailscale.com/cap/warn-funnel-no-https",
    // Clients send extra probes, whose results only go into their metrics.
    "probe-udp-lifetime",
    // The SSH server would run commands and SFTP without `su`, and so without the PAM of the host.
    "ssh-behavior-v1",
    // Without it clients show `Domain` of the netmap, which is the only name of the tailnet.
    "tailnet-display-name",
];

/// Attributes that follow the role of a node's user. The service also gives them to tagged nodes,
/// but a tagged node has no user here, and must not have the rights of an administrator.
const BY_ROLE: [&str; 3] = [
    "https://tailscale.com/cap/is-admin",
    "https://tailscale.com/cap/is-owner",
    "https://tailscale.com/cap/tailnet-lock",
];

pub(super) fn differences(case: &Case) -> Vec<String> {
    let checked = check_for(&case.policy, case.table());
    let (engine, errors) = match checked {
        Ok((engine, _)) => (Some(engine), String::new()),
        Err(errors) => (None, errors.to_string()),
    };
    let mut found = match (engine, &case.refusal) {
        (Some(_), Some(message)) => vec![format!("accepted, but the service refuses: {message:?}")],
        // For attributes, the service returns no specific message.
        (None, Some(message)) if case.kind == "nodeattrs" || errors.contains(message) => vec![],
        (None, Some(message)) => vec![format!("refused with {errors:?}, not {message:?}")],
        (None, None) => vec![format!("refused: {errors}")],
        (Some(engine), None) => answers(case, &engine),
    };
    found.truncate(DIFFERENCES_MAX);
    found
}

fn answers(case: &Case, engine: &Engine) -> Vec<String> {
    let mut found = Vec::new();
    match case.kind {
        "nodeattrs" => attributes(case, engine, &mut found),
        "policytest" => {}
        _ => {
            filters(case, engine, &mut found);
            peers(case, engine, &mut found);
        }
    }
    if matches!(case.kind, "ssh" | "sshtest") {
        logins(case, engine, &mut found);
    }
    found
}

/// Returns the captured nodes with their ids.
fn captured(case: &Case) -> Vec<(&str, NodeId, &Value)> {
    let names = case.names();
    let captured = names.filter_map(|(name, id)| Some((name, id, case.captures.get(name)?)));
    captured.collect()
}

fn cut(value: &impl ToString) -> String {
    let text = value.to_string();
    let end = text.char_indices().nth(TEXT_MAX).map_or(text.len(), |(end, _)| end);
    text[..end].to_owned()
}

fn compare(found: &mut Vec<String>, what: &str, ours: &Value, theirs: &Value) {
    if ours == theirs {
        return;
    }
    if let (Value::Array(ours), Value::Array(theirs)) = (ours, theirs)
        && ours.len() == theirs.len()
        && let Some(index) = ours.iter().zip(theirs).position(|(one, other)| one != other)
    {
        found.push(format!(
            "{what}[{index}]\n    ours   {}\n    theirs {}",
            cut(&ours[index]),
            cut(&theirs[index])
        ));
        return;
    }
    found.push(format!("{what}\n    ours   {}\n    theirs {}", cut(ours), cut(theirs)));
}

fn filters(case: &Case, engine: &Engine, found: &mut Vec<String>) {
    for (name, id, capture) in captured(case) {
        let ours = serde_json::to_value(engine.filter(id)).unwrap();
        let ours = normal_filter(&ours);
        let theirs = normal_filter(&capture["packet_filter_rules"]);
        compare(found, &format!("{name} filter"), &ours, &theirs);
    }
}

/// Sorts lists whose order has no meaning, and adds optional fields that are missing.
fn normal_filter(rules: &Value) -> Value {
    let rules = rules.as_array().into_iter().flatten().map(|rule| {
        let grants = rule["CapGrant"].as_array().into_iter().flatten().map(|grant| {
            json!({"Dsts": sorted(&grant["Dsts"]), "CapMap": normal_caps(&grant["CapMap"])})
        });
        json!({
            "SrcIPs": rule["SrcIPs"].as_array().cloned().unwrap_or_default(),
            "DstPorts": sorted(&rule["DstPorts"]),
            "IPProto": sorted(&rule["IPProto"]),
            "CapGrant": grants.collect::<Value>(),
        })
    });
    rules.collect()
}

fn sorted(list: &Value) -> Value {
    let mut items = list.as_array().cloned().unwrap_or_default();
    items.sort_by_key(ToString::to_string);
    items.into()
}

fn normal_caps(caps: &Value) -> Value {
    let caps = caps.as_object().into_iter().flatten().map(|(name, values)| {
        let values = values.as_array().cloned().unwrap_or_default();
        (name.clone(), Value::Array(values))
    });
    caps.collect::<serde_json::Map<_, _>>().into()
}

/// Compares the peers in a viewer's netmap. The service approves routes some time after it accepts
/// a policy, node by node, so a netmap can be from before or after the approval.
fn peers(case: &Case, engine: &Engine, found: &mut Vec<String>) {
    let before = ApprovedTailnet::new(case, engine, |_, _| Vec::new());
    let after = ApprovedTailnet::new(case, engine, |id, routes| engine.approved_routes(id, routes));
    for (name, id, capture) in captured(case) {
        let netmap = &capture["netmap"];
        if netmap.is_object() && !before.differences(name, id, netmap).is_empty() {
            found.extend(after.differences(name, id, netmap));
        }
    }
}

/// The tailnet with certain routes approved.
struct ApprovedTailnet<'a> {
    engine: Engine,
    primaries: BTreeMap<NodeId, Vec<IpNet>>,
    names: BTreeMap<&'a str, NodeId>,
}

impl<'a> ApprovedTailnet<'a> {
    fn new(
        case: &'a Case,
        engine: &Engine,
        approve: impl Fn(NodeId, &[IpNet]) -> Vec<IpNet>,
    ) -> Self {
        let table = case.roster_with(approve);
        Self {
            primaries: primaries(&table),
            engine: Engine::compile(Arc::clone(engine.document()), table),
            names: case.names().collect(),
        }
    }

    fn differences(&self, name: &str, id: NodeId, netmap: &Value) -> Vec<String> {
        let mut found = Vec::new();
        let peers = netmap["Peers"].as_array().into_iter().flatten();
        let theirs: BTreeMap<String, &Value> = peers.map(|peer| (short(peer), peer)).collect();
        let others = self.names.iter().filter(|(_, peer)| **peer != id);
        let seen = others.filter(|(_, peer)| self.engine.sees(id, **peer));
        let ours: BTreeSet<&str> = seen.map(|(name, _)| *name).collect();
        let wanted: BTreeSet<&str> = theirs.keys().map(String::as_str).collect();
        compare(&mut found, &format!("{name} peers"), &json!(ours), &json!(wanted));
        for peer in ours.intersection(&wanted) {
            let captured = theirs[*peer];
            let peer_id = self.names[peer];
            let primary = self.primaries.get(&peer_id).map_or(&[][..], Vec::as_slice);
            let routes = self.engine.routes(id, peer_id, primary);
            let addresses = prefixes(&captured["Addresses"]);
            let allowed: BTreeSet<IpNet> = prefixes(&captured["AllowedIPs"])
                .into_iter()
                .filter(|p| !addresses.contains(p))
                .collect();
            let what = format!("{name} routes of {peer}");
            compare(&mut found, &what, &json!(routes), &json!(allowed));
            if routes.iter().any(|route| route.prefix_len() == 0) {
                let ours = normal_caps(&json!(self.engine.peer_attributes(peer_id)));
                let what = format!("{name} attributes of {peer}");
                compare(&mut found, &what, &ours, &normal_caps(&captured["CapMap"]));
            }
            let ours: BTreeSet<_> = routes.iter().filter(|p| p.prefix_len() > 0).collect();
            let theirs: BTreeSet<_> = prefixes(&captured["PrimaryRoutes"]).into_iter().collect();
            let what = format!("{name} primary routes of {peer}");
            compare(&mut found, &what, &json!(ours), &json!(theirs));
        }
        found
    }
}

fn short(node: &Value) -> String {
    let name = node["Name"].as_str().unwrap();
    name.split('.').next().unwrap().to_owned()
}

/// Returns the primaries of a new tailnet: the oldest router of each route.
fn primaries(table: &NodeTable) -> BTreeMap<NodeId, Vec<IpNet>> {
    let mut taken = BTreeSet::new();
    let mut primaries: BTreeMap<NodeId, Vec<IpNet>> = BTreeMap::new();
    for (_, node) in table.iter() {
        for route in &node.subnets {
            if taken.insert(*route) {
                primaries.entry(node.id).or_default().push(*route);
            }
        }
    }
    primaries
}

fn logins(case: &Case, engine: &Engine, found: &mut Vec<String>) {
    for (name, id, capture) in captured(case) {
        let ours = serde_json::to_value(engine.ssh_policy(id)).unwrap();
        let ours = normal_logins(&ours["rules"]);
        let theirs = normal_logins(&capture["ssh_rules"]);
        compare(found, &format!("{name} ssh"), &ours, &theirs);
    }
}

fn normal_logins(rules: &Value) -> Value {
    let rules = rules.as_array().into_iter().flatten().map(|rule| {
        json!({
            "principals": sorted(&rule["principals"]),
            "sshUsers": rule["sshUsers"],
            "action": rule["action"],
            "acceptEnv": rule["acceptEnv"],
        })
    });
    rules.collect()
}

fn attributes(case: &Case, engine: &Engine, found: &mut Vec<String>) {
    for (name, id, capture) in captured(case) {
        let of_all = ATTRIBUTES_OF_ALL.map(|name| (name.to_owned(), json!([])));
        let mut ours = serde_json::Map::from_iter(of_all);
        // Attributes that the configuration adds if Taildrop is enabled.
        ours.insert("https://tailscale.com/cap/file-sharing".to_owned(), json!([]));
        ours.insert("default-auto-update".to_owned(), json!([case.auto_updates]));
        for (name, values) in engine.attributes(id) {
            ours.insert(name, json!(values));
        }
        let own = &capture["netmap"]["SelfNode"];
        let ours = comparable_caps(&Value::Object(ours), own);
        let theirs = comparable_caps(&own["CapMap"], own);
        compare(found, &format!("{name} attributes"), &ours, &theirs);
        let peers = capture["netmap"]["Peers"].as_array().into_iter().flatten();
        for peer in peers {
            let names: BTreeMap<&str, NodeId> = case.names().collect();
            let peer_id = names[short(peer).as_str()];
            let ours = json!(engine.peer_attributes(peer_id));
            let what = format!("{name} attributes of {}", short(peer));
            compare(found, &what, &normal_caps(&ours), &normal_caps(&peer["CapMap"]));
        }
    }
}

/// Returns attributes for a captured node, without those that differ on purpose.
fn comparable_caps(caps: &Value, node: &Value) -> Value {
    let is_tagged = node["Tags"].as_array().is_some_and(|tags| !tags.is_empty());
    let differs = |name: &str| {
        NOT_SENT.contains(&name)
            || (is_tagged && BY_ROLE.contains(&name))
            // Only a tailnet with an ingress gets the ports of Funnel.
            || FunnelPorts::is_attribute(name)
    };
    let mut caps = normal_caps(caps);
    if let Value::Object(caps) = &mut caps {
        caps.retain(|name, _| !differs(name));
    }
    caps
}

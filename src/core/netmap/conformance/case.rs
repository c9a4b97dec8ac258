//! A captured case: the policy, its tailnet, and the responses of Tailscale's service.

use std::collections::BTreeMap;
use std::path::Path;

use hydrascale_policy::ParsedPolicy;
use hydrascale_proto::state::v1 as pb;
use hydrascale_state::testing::{Tailnet, done_id, key, op};
use hydrascale_types::{NodeId, Timestamp};
use prost::Message as _;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::testing::Netmaps;

/// Base domain of the captured tailnets.
const BASE_DOMAIN: &str = "tail78f774.ts.net";
/// Capability version of the captured clients.
const CAPVER: u32 = 131;

/// A case, decoded from its file.
#[derive(Deserialize)]
pub(super) struct Case {
    pub(super) test_id: String,
    /// Captured data by node name.
    pub(super) captures: BTreeMap<String, Value>,
    /// Email address of the owner. The other users are administrators.
    #[serde(rename = "tailnet")]
    owner: String,
    input: Input,
    topology: Topology,
}

#[derive(Deserialize)]
struct Input {
    full_policy: Box<RawValue>,
    api_response_code: u16,
    #[serde(default)]
    api_response_body: Value,
    #[serde(default)]
    tailnet: Value,
}

#[derive(Deserialize)]
struct Topology {
    users: Vec<User>,
    nodes: BTreeMap<String, Node>,
}

#[derive(Deserialize)]
struct User {
    name: String,
    email: String,
}

#[derive(Deserialize)]
struct Node {
    ipv4: String,
    ipv6: String,
    user: Option<String>,
    tags: Option<Vec<String>>,
    routable_ips: Option<Vec<String>>,
    approved_routes: Option<Vec<String>>,
}

impl Case {
    pub(super) fn read(path: &Path) -> Self {
        serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap()
    }

    /// Returns the policy as it was sent to the service.
    pub(super) fn policy(&self) -> String {
        let raw = self.input.full_policy.get();
        serde_json::from_str(raw).unwrap_or_else(|_| raw.to_owned())
    }

    /// Returns the error message of the service, if it refused the policy.
    pub(super) fn refusal(&self) -> Option<&str> {
        let message = self.input.api_response_body["message"].as_str().unwrap_or_default();
        (self.input.api_response_code != 200).then_some(message)
    }

    /// Builds the tailnet without its policy. All nodes are online, and run Tailscale SSH.
    pub(super) fn tailnet(&self) -> Netmaps {
        let mut net = Netmaps::of(Tailnet::new());
        BASE_DOMAIN.clone_into(&mut net.config.dns.base_domain);
        let updates = self.input.tailnet["settings"]["devices_auto_updates_on"] == true;
        net.ok(op::change_setting("auto_update.enabled", Some(updates.into())));
        net.start_replica(1);
        let mut users = BTreeMap::new();
        for User { name, email } in &self.topology.users {
            let user =
                pb::CreateUser { name: name.clone(), email: email.clone(), ..Default::default() };
            let id = done_id(&net.ok(user));
            let role = if *email == self.owner { pb::UserRole::Owner } else { pb::UserRole::Admin };
            net.ok(op::set_role(id, role));
            users.insert(name, id);
        }
        // The oldest router connects first, and so becomes the primary.
        let mut nodes = Vec::from_iter(&self.topology.nodes);
        nodes.sort_by_key(|(name, _)| self.created(name));
        for (number, (name, node)) in (1..).zip(nodes) {
            let row = pb::NodeRow {
                user_id: node.user.as_ref().and_then(|user| users.get(user).copied()),
                created_at_ms: self.created(name).map_or(0, Timestamp::unix_ms),
                ..node.row(number, name)
            };
            let change = Some(pb::import_step::Change::Node(row.encode_to_vec().into()));
            net.ok(pb::ImportRows { steps: vec![pb::ImportStep { change, ..Default::default() }] });
            net.connect(NodeId(row.id), 1);
        }
        net
    }

    /// Returns the creation time of a node. A node whose capture has failed is found among the peers.
    fn created(&self, name: &str) -> Option<Timestamp> {
        let full_name = format!("{name}.{BASE_DOMAIN}.");
        let own = self.captures.get(name).map(|capture| &capture["netmap"]["SelfNode"]);
        let peers =
            self.captures.values().filter_map(|capture| capture["netmap"]["Peers"].as_array());
        let node = own.or_else(|| peers.flatten().find(|peer| peer["Name"] == full_name))?;
        node["Created"].as_str()?.parse().ok()
    }
}

impl Node {
    fn row(&self, number: u8, name: &str) -> pb::NodeRow {
        let routes = self.routable_ips.as_deref().unwrap_or_default();
        let hostinfo = json!({"Hostname": name, "RoutableIPs": routes, "sshHostKeys": ["key"]});
        let mut tags = self.tags.clone().unwrap_or_default();
        tags.sort();
        pb::NodeRow {
            id: number.into(),
            machine_key: key(number),
            node_key: key(number + 100),
            hostname: name.to_owned(),
            given_name: name.to_owned(),
            ipv4: self.ipv4.clone(),
            ipv6: self.ipv6.clone(),
            hostinfo_json: hostinfo.to_string().into(),
            capver: CAPVER,
            tags,
            approved_routes: self.approved_routes.clone().unwrap_or_default(),
            ..Default::default()
        }
    }
}

/// Approves the routes that the policy approves automatically.
pub(super) fn approve_routes(net: &mut Tailnet) {
    let state = net.state.clone();
    let permissions = ParsedPolicy::of(&state, None).permissions().unwrap();
    for node in state.nodes() {
        let open = permissions.open_routes(&state, node);
        let routes = node.approved_routes.iter().chain(&open).map(ToString::to_string).collect();
        net.ok(pb::SetApprovedRoutes { node_id: node.id.0, routes, keep: None });
    }
}

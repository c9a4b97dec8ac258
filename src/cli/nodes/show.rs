//! The `nodes show` command: all that is known about one node.

use hydrascale_api_types::attributes::{AttributeJson, GET_NODE_POSTURE};
use hydrascale_api_types::creators::{EntityJson, GET_LINEAGE};
use hydrascale_api_types::inventory::{GET_NODE_CONNECTION, NodeConnection};
use hydrascale_api_types::v2::devices::{Connectivity, DeviceJson, GET_DEVICE};
use hydrascale_api_types::{Call, NoBody, NodeJson};
use hydrascale_config::OutputForm;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::list::states;
use super::select::find;
use crate::client::{ApiClient, ClientError};
use crate::context::Context;
use crate::table::on_or_off;
use crate::time;

/// Width of the column of labels.
const LABEL_WIDTH: usize = 20;

/// Output of the command. A part is absent if the caller may not read it.
#[derive(Serialize)]
struct Details {
    node: NodeJson,
    device: Option<DeviceJson>,
    connection: Option<NodeConnection>,
    posture: Option<Vec<AttributeJson>>,
    creators: Option<Vec<EntityJson>>,
}

pub(super) async fn run(node: &str, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let api = context.api()?;
    let node = find(api, node).await?;
    let (id, entity) = (node.id, format!("node:{}", node.id));
    let connection = if_allowed(api, GET_NODE_CONNECTION.call([&id])).await?;
    let posture = if_allowed(api, GET_NODE_POSTURE.call([&id])).await?;
    let lineage = if_allowed(api, GET_LINEAGE.call([&entity])).await?;
    let details = Details {
        node,
        device: if_allowed(api, GET_DEVICE.call([&id]).query("fields", "all")).await?,
        connection: connection.and_then(|it| it.connection),
        posture: posture.map(|it| it.attributes),
        creators: lineage.map(|it| it.creators),
    };
    let sections = [
        general(&details),
        keys(&details),
        routes(&details.node),
        network(&details),
        postures(&details),
    ];
    let sections =
        Vec::from_iter(sections.into_iter().filter(|it| !it.0.is_empty()).map(|it| it.0));
    context.out.set_form(OutputForm::RestApi);
    context.out.text_or(&sections.join("\n"), &details)
}

/// Returns the response; `None` if the replica refuses the call.
async fn if_allowed<R: DeserializeOwned>(
    api: &ApiClient,
    call: Call<NoBody, R>,
) -> Result<Option<R>, ClientError> {
    match api.call(call).await {
        Err(ClientError::Refused(_)) => Ok(None),
        answer => answer.map(Some),
    }
}

/// Lines of labels and values.
#[derive(Default)]
struct Section(String);

impl Section {
    /// Adds a line for each value that is not empty; only the first has the label. Clients choose some
    /// values, so a line break in one cannot start a line.
    fn add(&mut self, label: &str, values: impl IntoIterator<Item = impl ToString>) {
        let mut label = format!("{label}:");
        for value in values.into_iter().map(|it| it.to_string()).filter(|it| !it.is_empty()) {
            self.0 += &format!("{label:LABEL_WIDTH$}{}\n", value.replace(['\n', '\r'], " "));
            label.clear();
        }
    }
}

fn general(details: &Details) -> Section {
    let (mut section, node, device) = (Section::default(), &details.node, details.device.as_ref());
    section.add("Name", [&node.given_name]);
    section.add("Status", states(node));
    let duplicated = "several clients run with the keys of this node";
    section.add("Warning", node.multiple_connections.then_some(duplicated));
    section.add("User", node.user.iter().filter(|_| node.tags.is_empty()).map(|it| &it.name));
    section.add("Tags", &node.tags);
    section.add("Addresses", &node.ip_addresses);
    section.add("DNS name", device.map(|it| &it.name));
    section.add("Host name", [&node.name]);
    section.add("Last seen", (!node.online).then(|| time::shown(node.last_seen)));
    let connection = details.connection.iter();
    section.add(
        "Replica",
        connection.map(|it| format!("{}, since {}", it.replica, time::format(it.since))),
    );
    section.add("OS", device.map(|it| &it.os));
    let distro = device.and_then(|it| it.distro.as_ref());
    section.add(
        "Distribution",
        distro.map(|it| format!("{} {}", it.name, it.version).trim().to_owned()),
    );
    section.add("Client version", device.map(|it| &it.client_version));
    section.add("Tailscale SSH", device.and_then(|it| it.ssh_enabled).map(on_or_off));
    section.add("Shields up", device.filter(|it| it.blocks_incoming_connections).map(|_| "yes"));
    section
}

fn keys(details: &Details) -> Section {
    let (mut section, node, device) = (Section::default(), &details.node, details.device.as_ref());
    section.add("ID", [node.id]);
    section.add("Registered", [time::format(node.created_at)]);
    let method = match (&node.pre_auth_key, node.register_method.as_str()) {
        (Some(key), _) => format!("pre-auth key {}", key.key),
        (None, "REGISTER_METHOD_OIDC") => "single sign-on".to_owned(),
        (None, "REGISTER_METHOD_CLI") => "an administrator".to_owned(),
        (None, _) => String::new(),
    };
    section.add("Registered by", [method]);
    section.add("Created by", details.creators.iter().flatten().map(|it| &it.name));
    section.add("Ephemeral", device.filter(|it| it.is_ephemeral).map(|_| "yes"));
    section.add("Key expiry", [time::or_never(node.expiry)]);
    section.add("Node key", [node.node_key]);
    section.add("Machine key", [node.machine_key]);
    section.add("Tailnet Lock key", device.map(|it| &it.tailnet_lock_key));
    section.add("Tailnet Lock error", device.map(|it| &it.tailnet_lock_error));
    section
}

fn routes(node: &NodeJson) -> Section {
    let (advertised, approved) = (&node.available_routes, &node.approved_routes);
    let state = |route: &String| match (advertised.contains(route), approved.contains(route)) {
        (true, true) if node.subnet_routes.contains(route) => "serving",
        (true, true) => "approved, not serving",
        (true, false) => "waits for approval",
        (false, _) => "approved, not advertised",
    };
    let all = advertised.iter().chain(approved.iter().filter(|it| !advertised.contains(it)));
    let mut section = Section::default();
    section.add("Routes", all.map(|route| format!("{route} ({})", state(route))));
    section
}

fn network(details: &Details) -> Section {
    let mut section = Section::default();
    let device = details.device.as_ref();
    let Some(network) = device.and_then(|it| it.client_connectivity.as_ref()) else {
        return section;
    };
    let Connectivity { client_supports: supports, latency, .. } = network;
    section.add("Home relay", [&network.derp]);
    section.add(
        "Latency to relays",
        latency.iter().map(|(name, it)| format!("{name}: {:.1} ms", it.latency_ms)),
    );
    section.add("Endpoints", &network.endpoints);
    let Some(has_udp) = supports.udp else {
        return section;
    };
    section.add("UDP", [if has_udp { "works" } else { "blocked: all traffic uses a relay" }]);
    section.add("IPv6", supports.ipv6.map(|it| if it { "works" } else { "not available" }));
    let is_hard = network.mapping_varies_by_dest_ip;
    section
        .add("NAT", [if is_hard { "hard: direct connections may fail" } else { "easy or none" }]);
    let mappings = [(supports.upnp, "UPnP"), (supports.pmp, "NAT-PMP"), (supports.pcp, "PCP")];
    section.add("Port mapping", mappings.iter().filter(|it| it.0 == Some(true)).map(|it| it.1));
    section
}

fn postures(details: &Details) -> Section {
    let attributes = details.posture.iter().flatten();
    let mut section = Section::default();
    section.add("Posture", attributes.map(|it| format!("{} = {}", it.name, it.value)));
    section
}

//! The `nodes show` command: all that is known about one node.

use hydrascale_api_types::creators::{EntityJson, GET_LINEAGE};
use hydrascale_api_types::inventory::{GET_NODE_CONNECTION, NodeConnection};
use hydrascale_api_types::nodes::attributes::{AttributeJson, GET_NODE_POSTURE};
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
    let id = node.id;
    let entity = format!("node:{}", node.id);
    let connection = if_allowed(api, GET_NODE_CONNECTION.call([&id])).await?;
    let posture = if_allowed(api, GET_NODE_POSTURE.call([&id])).await?;
    let lineage = if_allowed(api, GET_LINEAGE.call([&entity])).await?;
    let details = Details {
        node,
        device: if_allowed(api, GET_DEVICE.call([&id]).query("fields", "all")).await?,
        connection: connection.and_then(|response| response.connection),
        posture: posture.map(|posture| posture.attributes),
        creators: lineage.map(|lineage| lineage.creators),
    };
    let sections = [
        general(&details),
        keys(&details),
        routes(&details.node),
        network(&details),
        postures(&details),
    ];
    let sections = Vec::from_iter(
        sections.into_iter().filter(|section| !section.0.is_empty()).map(|section| section.0),
    );
    context.out.set_form(OutputForm::RestApi);
    context.out.text_or(&sections.join("\n"), &details)
}

/// Returns the response; `None` if the replica refuses the call.
pub(crate) async fn if_allowed<R: DeserializeOwned>(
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
pub(crate) struct Section(pub(crate) String);

impl Section {
    /// Adds a line for each value that is not empty; only the first has the label. Clients choose some
    /// values, so a line break in one cannot start a line.
    pub(crate) fn add(&mut self, label: &str, values: impl IntoIterator<Item = impl ToString>) {
        let mut label = format!("{label}:");
        for value in
            values.into_iter().map(|value| value.to_string()).filter(|text| !text.is_empty())
        {
            self.0 += &format!("{label:LABEL_WIDTH$}{}\n", value.replace(['\n', '\r'], " "));
            label.clear();
        }
    }
}

fn general(details: &Details) -> Section {
    let mut section = Section::default();
    let node = &details.node;
    let device = details.device.as_ref();
    section.add("Name", [&node.given_name]);
    section.add("Status", states(node));
    let duplicated = "several clients are using this node's keys";
    section.add("Warning", node.multiple_connections.then_some(duplicated));
    section.add("User", node.user.iter().filter(|_| node.tags.is_empty()).map(|user| &user.name));
    section.add("Tags", &node.tags);
    section.add("Addresses", &node.ip_addresses);
    section.add("DNS name", device.map(|device| &device.name));
    section.add("Host name", [&node.name]);
    section.add("Serial numbers", &node.serial_numbers);
    section.add("Last seen", (!node.online).then(|| time::shown(node.last_seen)));
    let connection = details.connection.iter();
    section.add(
        "Replica",
        connection.map(|connection| {
            format!("{}, since {}", connection.replica, time::format(connection.since))
        }),
    );
    section.add("OS", device.map(|device| &device.os));
    let distro = device.and_then(|device| device.distro.as_ref());
    section.add(
        "Distribution",
        distro.map(|distro| format!("{} {}", distro.name, distro.version).trim().to_owned()),
    );
    section.add("Client version", device.map(|device| &device.client_version));
    section.add("Tailscale SSH", device.and_then(|device| device.ssh_enabled).map(on_or_off));
    section.add(
        "Shields up",
        device.filter(|device| device.blocks_incoming_connections).map(|_| "yes"),
    );
    section
}

fn keys(details: &Details) -> Section {
    let mut section = Section::default();
    let node = &details.node;
    let device = details.device.as_ref();
    section.add("ID", [node.id]);
    section.add("Registered", [time::format(node.created_at)]);
    let method = match (&node.pre_auth_key, node.register_method.as_str()) {
        (Some(key), _) => format!("pre-auth key {}", key.key),
        (None, "REGISTER_METHOD_OIDC") => "single sign-on".to_owned(),
        (None, "REGISTER_METHOD_CLI") => "an administrator".to_owned(),
        (None, _) => String::new(),
    };
    section.add("Registered by", [method]);
    section.add("Created by", details.creators.iter().flatten().map(|creator| &creator.name));
    section.add("Ephemeral", device.filter(|device| device.is_ephemeral).map(|_| "yes"));
    section.add("Key expiry", [time::or_never(node.expiry)]);
    section.add("Node key", [node.node_key]);
    section.add("Machine key", [node.machine_key]);
    section.add("Tailnet Lock key", device.map(|device| &device.tailnet_lock_key));
    section.add("Tailnet Lock error", device.map(|device| &device.tailnet_lock_error));
    section
}

fn routes(node: &NodeJson) -> Section {
    let (advertised, approved) = (&node.available_routes, &node.approved_routes);
    let state = |route: &String| match (advertised.contains(route), approved.contains(route)) {
        (true, true) if node.subnet_routes.contains(route) => "serving",
        (true, true) => "approved, not serving",
        (true, false) => "waiting for approval",
        (false, _) => "approved, not advertised",
    };
    let all = advertised.iter().chain(approved.iter().filter(|route| !advertised.contains(route)));
    let mut section = Section::default();
    section.add("Routes", all.map(|route| format!("{route} ({})", state(route))));
    section
}

fn network(details: &Details) -> Section {
    let mut section = Section::default();
    let device = details.device.as_ref();
    let Some(network) = device.and_then(|device| device.client_connectivity.as_ref()) else {
        return section;
    };
    let Connectivity { client_supports: supports, latency, .. } = network;
    section.add("Home relay", [&network.derp]);
    section.add(
        "Latency to relays",
        latency.iter().map(|(name, measured)| format!("{name}: {:.1} ms", measured.latency_ms)),
    );
    section.add("Endpoints", &network.endpoints);
    let Some(has_udp) = supports.udp else {
        return section;
    };
    section.add("UDP", [if has_udp { "works" } else { "blocked: all traffic uses a relay" }]);
    section.add("IPv6", supports.ipv6.map(|works| if works { "works" } else { "not available" }));
    let is_hard = network.mapping_varies_by_dest_ip;
    section
        .add("NAT", [if is_hard { "hard: direct connections may fail" } else { "easy or none" }]);
    let mappings = [(supports.upnp, "UPnP"), (supports.pmp, "NAT-PMP"), (supports.pcp, "PCP")];
    section.add(
        "Port mapping",
        mappings.iter().filter(|mapping| mapping.0 == Some(true)).map(|mapping| mapping.1),
    );
    section
}

fn postures(details: &Details) -> Section {
    let attributes = details.posture.iter().flatten();
    let mut section = Section::default();
    section.add(
        "Posture",
        attributes.map(|attribute| format!("{} = {}", attribute.name, attribute.value)),
    );
    section
}

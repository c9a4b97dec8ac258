//! Devices in the format of Tailscale's API, and the filters of their list.

use std::collections::BTreeMap;
use std::net::IpAddr;

use hydrascale_api_types::nodes::updates::missing_release;
use hydrascale_api_types::v2::devices::{
    ClientSupports, Connectivity, DeviceJson, Distro, Latency, PostureIdentity, RoutesResponse,
};
use hydrascale_netmap::dns::node_name;
use hydrascale_netmap::user_profile;
use hydrascale_state::{Node, State};
use hydrascale_types::RegionId;
use hydrascale_types::tailcfg::{DerpRegion, Hostinfo, NetInfo};
use serde_json::{Value, json};

use crate::error::ApiError;

/// Zero value of Go's times, which stands for "never".
pub(super) const ZERO_TIME: &str = "0001-01-01T00:00:00Z";

/// Fields by which a list can be filtered: all whose values are not objects.
const FILTERS: &str = "addresses advertisedRoutes authorized blocksIncomingConnections \
    clientVersion connectedToControl created enabledRoutes expires hostname id isEphemeral \
    isExternal keyExpiryDisabled lastSeen machineKey name nodeId nodeKey os serialNumber \
    sshEnabled tags tailnetLockError tailnetLockKey updateAvailable user";
/// Maximum number of query parameters: each is compared with every node.
const PARAMETERS_MAX: usize = 256;

/// Devices and fields that a request selects.
pub(crate) struct DeviceView<'a> {
    state: &'a State,
    base_domain: &'a str,
    regions: BTreeMap<RegionId, DerpRegion>,
    all_fields: bool,
    filters: BTreeMap<String, Vec<String>>,
}

impl<'a> DeviceView<'a> {
    /// Selects all devices with all fields.
    pub(crate) fn complete(state: &'a State, base_domain: &'a str) -> Self {
        Self {
            state,
            base_domain,
            regions: state.derp_map().regions.unwrap_or_default(),
            all_fields: true,
            filters: BTreeMap::new(),
        }
    }

    /// Reads the query. An unknown filter is refused: a script may delete all devices in the list.
    pub(super) fn new(
        state: &'a State,
        base_domain: &'a str,
        query: Vec<(String, String)>,
    ) -> Result<Self, ApiError> {
        if query.len() > PARAMETERS_MAX {
            let detail = format!("at most {PARAMETERS_MAX} parameters are allowed");
            return Err(ApiError::bad_request(detail).at("query"));
        }
        let mut view = Self::complete(state, base_domain);
        view.all_fields = false;
        for (name, value) in query {
            match (name.as_str(), value.as_str()) {
                ("consistency", _) | ("fields", "" | "default") => {}
                ("fields", "all") => view.all_fields = true,
                ("fields", _) => {
                    return Err(ApiError::bad_request("must be default or all").at("query.fields"));
                }
                _ if FILTERS.split(' ').any(|known| known == name) => {
                    view.filters.entry(name).or_default().push(value);
                }
                _ => {
                    let detail = format!("invalid filter \"{name:.64}\": use one of {FILTERS}");
                    return Err(ApiError::bad_request(detail).at("query"));
                }
            }
        }
        Ok(view)
    }

    /// Returns the selected fields of a device.
    pub(crate) fn device(&self, node: &Node) -> DeviceJson {
        let hostinfo = node.full_hostinfo();
        let mut device = self.default_fields(node, &hostinfo);
        if self.all_fields {
            device.posture_identity = node.serial_numbers.as_ref().map(|serials| PostureIdentity {
                serial_numbers: serials.numbers.clone(),
                disabled: serials.is_disabled,
            });
            add_routes_and_ssh(&mut device, node);
            device.client_connectivity =
                Some(self.connectivity(node, hostinfo.net_info.unwrap_or_default()));
            device.distro = Some(Distro {
                name: hostinfo.distro,
                version: hostinfo.distro_version,
                code_name: hostinfo.distro_code_name,
            });
        }
        device
    }

    /// Returns true if a device passes the filters. A list must contain all values of its filter,
    /// and another field must equal one of them.
    pub(super) fn selects(&self, node: &Node) -> bool {
        if self.filters.is_empty() {
            return true;
        }
        let mut device = self.default_fields(node, &node.full_hostinfo());
        add_routes_and_ssh(&mut device, node);
        let mut device = json!(device);
        device["serialNumber"] = json!(node.reported_serial_numbers());
        self.filters.iter().all(|(name, wanted)| match &device[name] {
            Value::Array(items) => {
                wanted.iter().all(|one| items.iter().any(|element| element == one))
            }
            Value::String(text) => wanted.contains(text),
            Value::Bool(flag) => wanted.contains(&flag.to_string()),
            Value::Null | Value::Number(_) | Value::Object(_) => false,
        })
    }

    fn default_fields(&self, node: &Node, hostinfo: &Hostinfo) -> DeviceJson {
        let state = self.state;
        let addresses = [node.ipv4.map(IpAddr::V4), node.ipv6.map(IpAddr::V6)];
        let owner =
            user_profile(state, node.user_id.unwrap_or_else(|| state.id().tagged_devices()));
        let lock_key = state.lock().key_of(node.id).map(|key| key.to_string());
        let lock_error = state.lock().locks_out(node).then_some("no valid signature");
        let name = node_name(node, self.base_domain);
        let expires = node.expires_at.map(|at| at.to_string());
        DeviceJson {
            id: node.id.to_string(),
            node_id: node.id.to_string(),
            name: name.trim_end_matches('.').to_owned(),
            hostname: node.hostname.clone(),
            addresses: addresses.into_iter().flatten().collect(),
            user: owner.unwrap_or_default().login_name,
            tags: node.tags.clone(),
            authorized: !node.awaits_approval,
            created: node.created_at,
            expires: expires.unwrap_or_else(|| ZERO_TIME.to_owned()),
            key_expiry_disabled: node.expires_at.is_none(),
            connected_to_control: state.is_connected(node),
            last_seen: state.disconnected_since(node),
            multiple_connections: state.is_duplicated(node.id),
            is_ephemeral: node.ephemeral,
            is_external: false,
            machine_key: node.machine_key,
            node_key: node.node_key,
            os: hostinfo.os.clone(),
            client_version: hostinfo.ipn_version.clone(),
            update_available: missing_release(state, node).is_some(),
            blocks_incoming_connections: hostinfo.shields_up,
            tailnet_lock_key: lock_key.unwrap_or_default(),
            tailnet_lock_error: lock_error.unwrap_or_default().to_owned(),
            advertised_routes: None,
            enabled_routes: None,
            ssh_enabled: None,
            client_connectivity: None,
            distro: None,
            posture_identity: None,
        }
    }

    fn connectivity(&self, node: &Node, net: NetInfo) -> Connectivity {
        let latencies = self.regions.iter().filter_map(|(id, region)| {
            let measured = [4, 6].map(|version| net.derp_latency.get(&format!("{id}-v{version}")));
            let seconds = measured.into_iter().flatten().copied().reduce(f64::min)?;
            let latency =
                Latency { latency_ms: seconds * 1000.0, preferred: node.home_derp == Some(*id) };
            Some((region.region_name.clone(), latency))
        });
        let home = node.home_derp.and_then(|id| self.regions.get(&id));
        Connectivity {
            endpoints: node.endpoints.iter().map(|endpoint| endpoint.addr).collect(),
            derp: home.map(|region| region.region_name.clone()).unwrap_or_default(),
            mapping_varies_by_dest_ip: net.mapping_varies_by_dest_ip.unwrap_or_default(),
            latency: latencies.collect(),
            client_supports: ClientSupports {
                ipv6: net.working_ipv6,
                udp: net.working_udp,
                pcp: net.pcp,
                pmp: net.pmp,
                upnp: net.upnp,
            },
        }
    }
}

fn add_routes_and_ssh(device: &mut DeviceJson, node: &Node) {
    let routes = routes_of(node);
    device.advertised_routes = Some(routes.advertised_routes);
    device.enabled_routes = Some(routes.enabled_routes);
    device.ssh_enabled = Some(!node.hostinfo.ssh_host_keys.is_empty());
}

/// Returns the advertised and the approved routes.
pub(super) fn routes_of(node: &Node) -> RoutesResponse {
    RoutesResponse {
        advertised_routes: node.hostinfo.routable_ips.clone(),
        enabled_routes: match node.routes_as_written.as_slice() {
            [] => node.approved_routes.iter().map(ToString::to_string).collect(),
            written => written.to_vec(),
        },
    }
}

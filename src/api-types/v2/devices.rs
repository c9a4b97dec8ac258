//! Devices.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use hydrascale_state::rights::Area::{Devices, Routes};
use hydrascale_types::{MachineKey, NodeKey, Timestamp};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{DEVICE, TAILNET};
use crate::Method::{Delete, Get, Post};
use crate::Permission::{Read, Write};
use crate::parameter::{Kind, Parameter, query};
use crate::schema::Time;
use crate::{Empty, Endpoint, NoBody};

const FIELDS: Parameter =
    query("fields", Kind::OneOf(&["default", "all"]), "all adds the routes and the connectivity.");

pub const LIST_DEVICES: Endpoint<NoBody, DevicesResponse, 1> =
    Endpoint::v2(Get, "/tailnet/{tailnet}/devices", Read(Devices), "node.list")
        .expensive()
        .openapi("listDevices", "List devices; FIELD=VALUE filters them")
        .parameters(&[TAILNET, FIELDS]);

pub const GET_DEVICE: Endpoint<NoBody, DeviceJson, 1> =
    Endpoint::v2(Get, "/device/{id}", Read(Devices), "node.get")
        .openapi("getDevice", "Show a device")
        .parameters(&[DEVICE, FIELDS]);

pub const DELETE_DEVICE: Endpoint<NoBody, Empty, 1> =
    Endpoint::v2(Delete, "/device/{id}", Write(Devices), "node.delete")
        .openapi("deleteDevice", "Delete a device")
        .parameters(&[DEVICE]);

pub const SET_AUTHORIZED: Endpoint<AuthorizedRequest, Empty, 1> =
    Endpoint::v2(Post, "/device/{id}/authorized", Write(Devices), "node.set_approval")
        .sentence("changed", "change the approval of %")
        .openapi("setDeviceAuthorized", "Approve a device or revoke its approval")
        .parameters(&[DEVICE]);

pub const SET_NAME: Endpoint<NameRequest, Empty, 1> =
    Endpoint::v2(Post, "/device/{id}/name", Write(Devices), "node.rename")
        .validated_field("body.name")
        .openapi("setDeviceName", "Rename a device")
        .parameters(&[DEVICE]);

pub const SET_TAGS: Endpoint<TagsRequest, Empty, 1> =
    Endpoint::v2(Post, "/device/{id}/tags", Write(Devices), "node.set_tags")
        .validated_field("body.tags")
        .openapi("setDeviceTags", "Replace the tags of a device")
        .parameters(&[DEVICE]);

pub const SET_KEY: Endpoint<KeyRequest, Empty, 1> =
    Endpoint::v2(Post, "/device/{id}/key", Write(Devices), "node.expire")
        .openapi("setDeviceKey", "Turn key expiry off or on")
        .parameters(&[DEVICE]);

pub const EXPIRE_DEVICE: Endpoint<NoBody, Empty, 1> =
    Endpoint::v2(Post, "/device/{id}/expire", Write(Devices), "node.expire")
        .openapi("expireDevice", "Expire the key of a device now")
        .parameters(&[DEVICE]);

pub const SET_IPV4: Endpoint<AddressRequest, Empty, 1> =
    Endpoint::v2(Post, "/device/{id}/ip", Write(Devices), "node.set_address")
        .sentence("changed", "change the address of %")
        .validated_field("body.ipv4")
        .openapi("setDeviceIpv4", "Change the IPv4 address of a device")
        .parameters(&[DEVICE]);

pub const GET_ROUTES: Endpoint<NoBody, RoutesResponse, 1> =
    Endpoint::v2(Get, "/device/{id}/routes", Read(Routes), "node.get_routes")
        .openapi("getDeviceRoutes", "List the routes of a device")
        .parameters(&[DEVICE]);

pub const SET_ROUTES: Endpoint<RoutesRequest, RoutesResponse, 1> =
    Endpoint::v2(Post, "/device/{id}/routes", Write(Routes), "node.set_routes")
        .validated_field("body.routes")
        .openapi("setDeviceRoutes", "Replace the approved routes")
        .parameters(&[DEVICE]);

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct AuthorizedRequest {
    pub authorized: bool,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct NameRequest {
    /// Label or full name; if it is empty, the label follows from the host name.
    pub name: String,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct TagsRequest {
    /// Required, but Go encodes an empty list as null.
    #[serde(deserialize_with = "Option::deserialize")]
    pub tags: Option<Vec<String>>,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct KeyRequest {
    pub key_expiry_disabled: bool,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct AddressRequest {
    #[schema(value_type = String)]
    pub ipv4: Ipv4Addr,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct RoutesRequest {
    #[serde(deserialize_with = "Option::deserialize")]
    pub routes: Option<Vec<String>>,
}

/// The server encodes the list from another type than `Vec`, one device at a time.
#[derive(Clone, Serialize, Deserialize)]
pub struct DevicesResponse<List = Vec<DeviceJson>> {
    pub devices: List,
}

/// Device. Its routes, connectivity, distribution and `sshEnabled` need `?fields=all`.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = Device)]
pub struct DeviceJson {
    #[schema(value_type = Vec<String>)]
    pub addresses: Vec<IpAddr>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>)]
    pub advertised_routes: Option<Vec<IpNet>>,
    pub authorized: bool,
    pub blocks_incoming_connections: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_connectivity: Option<Connectivity>,
    pub client_version: String,
    pub connected_to_control: bool,
    #[schema(value_type = Time)]
    pub created: Timestamp,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub distro: Option<Distro>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enabled_routes: Option<Vec<String>>,
    /// Go's zero time if the key never expires.
    pub expires: String,
    pub hostname: String,
    pub id: String,
    pub is_ephemeral: bool,
    pub is_external: bool,
    pub key_expiry_disabled: bool,
    /// Absent while the device is connected.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Time>)]
    pub last_seen: Option<Timestamp>,
    #[schema(value_type = String)]
    pub machine_key: MachineKey,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub multiple_connections: bool,
    pub name: String,
    pub node_id: String,
    #[schema(value_type = String)]
    pub node_key: NodeKey,
    pub os: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub posture_identity: Option<PostureIdentity>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ssh_enabled: Option<bool>,
    pub tags: Vec<String>,
    pub tailnet_lock_error: String,
    pub tailnet_lock_key: String,
    pub update_available: bool,
    pub user: String,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Connectivity {
    pub client_supports: ClientSupports,
    /// Name of the home region, or empty.
    pub derp: String,
    #[schema(value_type = Vec<String>)]
    pub endpoints: Vec<SocketAddr>,
    /// Latencies by the names of their regions.
    pub latency: BTreeMap<String, Latency>,
    #[serde(rename = "mappingVariesByDestIP")]
    pub mapping_varies_by_dest_ip: bool,
}

/// Results of the client's tests of its network; null until it reports one.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct ClientSupports {
    pub ipv6: Option<bool>,
    pub pcp: Option<bool>,
    pub pmp: Option<bool>,
    pub udp: Option<bool>,
    pub upnp: Option<bool>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Latency {
    pub latency_ms: f64,
    pub preferred: bool,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Distro {
    pub code_name: String,
    pub name: String,
    pub version: String,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct RoutesResponse {
    #[schema(value_type = Vec<String>)]
    pub advertised_routes: Vec<IpNet>,
    /// Routes as they were written; one exit route stands for both.
    pub enabled_routes: Vec<String>,
}

/// Answer of the client to the request for its serial numbers.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct PostureIdentity {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub serial_numbers: Vec<String>,
    /// True if the client does not allow the request.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub disabled: bool,
}

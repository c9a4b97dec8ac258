//! Serial numbers of nodes, and the inventories that give them posture attributes.

use std::collections::BTreeMap;

use hydrascale_state::rights::Area::{Devices, Posture};
use hydrascale_types::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::Method::{Delete, Get, Post, Put};
use crate::Permission::{Read, Write};
use crate::parameter::Kind::{Id, Text};
use crate::parameter::{Parameter, path};
use crate::schema::Time;
use crate::{Empty, Endpoint, NoBody, Warnings};

/// Maximum size of an import: about 50,000 devices with a few attributes each.
pub const IMPORT_BYTES_MAX: usize = 16 << 20;
const NAME: Parameter =
    path("name", Text, "Namespace of the attributes, such as intune, jamfPro or fleet.");

pub const LIST_SERIAL_NUMBERS: Endpoint<NoBody, SerialNumberList> =
    Endpoint::v1(Get, "/posture/serial-number", Read(Devices), "node.list_serial_numbers")
        .openapi("listSerialNumbers", "List the serial numbers of nodes, and whose they are");

pub const CONFIRM_SERIAL_NUMBERS: Endpoint<NoBody, Warnings, 1> = Endpoint::v1(
    Post,
    "/node/{id}/confirm-serial-numbers",
    Write(Posture),
    "node.confirm_serial_numbers",
)
.sentence("confirmed", "confirm the serial numbers of %")
.openapi("confirmSerialNumbers", "Give the serial numbers that a node reports to its device")
.parameters(&[path("nodeId", Id, "")]);

pub const LIST_INVENTORIES: Endpoint<NoBody, Inventories> =
    Endpoint::v1(Get, "/posture/inventory", Read(Posture), "inventory.list")
        .openapi("listInventories", "List the sources of posture attributes");

pub const SET_PROVIDER: Endpoint<ProviderFields, InventoryJson, 1> =
    Endpoint::v1(Put, "/posture/inventory/{name}", Write(Posture), "inventory.set")
        .sentence("set", "set up %")
        .openapi("setPostureProvider", "Test and store the provider of an inventory")
        .parameters(&[NAME])
        .calls_out();

pub const DELETE_INVENTORY: Endpoint<NoBody, Empty, 1> =
    Endpoint::v1(Delete, "/posture/inventory/{name}", Write(Posture), "inventory.delete")
        .sentence("deleted", "delete %")
        .openapi("deleteInventory", "Delete an inventory and its attributes")
        .parameters(&[NAME]);

pub const REQUEST_SYNC: Endpoint<SyncRequest, InventoryJson, 1> =
    Endpoint::v1(Post, "/posture/inventory/{name}/sync", Write(Posture), "inventory.request_sync")
        .sentence("requested", "request a poll of %")
        .openapi("syncInventory", "Make the leader poll a provider now")
        .parameters(&[NAME]);

pub const IMPORT_INVENTORY: Endpoint<ImportRequest, ImportResponse, 1> =
    Endpoint::v1(Post, "/posture/inventory/{name}/import", Write(Posture), "inventory.import")
        .sentence("imported", "import a file into %")
        .openapi(
            "importInventory",
            "Replace the attributes of an inventory with those in a list of devices",
        )
        .parameters(&[NAME])
        .body_bytes_max(IMPORT_BYTES_MAX)
        .with_dry_run_response_for(hydrascale_state::rights::Rights::read(Devices))
        .expensive();

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct SerialNumberList {
    /// Nodes whose clients have answered.
    pub nodes: Vec<NodeSerialNumbers>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodeSerialNumbers {
    pub node_id: String,
    pub name: String,
    /// Login name of the owner; empty for a tagged node.
    pub user: String,
    pub serial_numbers: Vec<String>,
    pub status: SerialNumberStatus,
    /// Inventories from which the node has attributes.
    pub inventories: Vec<String>,
}

/// Only `own` numbers give attributes. `duplicate` ones belong to another device, and `unconfirmed`
/// ones to none. `disabled` means that the client does not allow the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum SerialNumberStatus {
    Own,
    Duplicate,
    Unconfirmed,
    Placeholder,
    Missing,
    Disabled,
}

/// Provider of an inventory. An absent field keeps its value, and an empty one gets its default.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
#[schema(as = PostureProvider)]
pub struct ProviderFields {
    /// Address of the server; for Intune, `https://graph.microsoft.com` by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// For Intune: `https://login.microsoftonline.com/TENANT/oauth2/v2.0/token`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token_url: Option<String>,
    /// For Intune and Jamf Pro.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_id: Option<String>,
    /// Client secret, or Fleet's API token. It is never returned, and a new server needs it again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
    /// Certificate authorities in PEM, to trust instead of the system's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca_certificate: Option<String>,
    /// Time between two polls; `15m` by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub interval: Option<String>,
    /// Time for which attributes outlast an outage of the provider; `3d` by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub grace_period: Option<String>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct Inventories {
    pub inventories: Vec<InventoryJson>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = PostureInventory)]
pub struct InventoryJson {
    pub name: String,
    /// Null for imported files.
    pub provider: Option<ProviderFields>,
    /// Null before the first poll.
    #[schema(value_type = Option<Time>)]
    pub synced_at: Option<Timestamp>,
    /// Time at which the attributes expire without another poll or import.
    #[schema(value_type = Option<Time>)]
    pub valid_until: Option<Timestamp>,
    /// Number of devices in the inventory.
    pub devices: u64,
    /// Number of nodes with attributes from it.
    pub nodes: u64,
    /// Number of nodes whose loss of attributes waits for a confirmation.
    pub held: u64,
    /// Why the last poll failed.
    pub failure: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct SyncRequest {
    /// Confirms the removal that is held.
    pub allow_removal: bool,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
#[schema(as = InventoryImport)]
pub struct ImportRequest {
    pub devices: Vec<ImportedDevice>,
    /// Time for which the attributes last, up to 366 days.
    pub valid_for_ms: u64,
    /// Confirms that many nodes lose their attributes.
    pub allow_removal: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct ImportedDevice {
    pub serial_number: String,
    /// Address or name of the user who must own the node; empty for any owner.
    pub user: String,
    /// Strings, numbers and booleans, by their names without the namespace.
    pub attributes: BTreeMap<String, Value>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[schema(as = InventoryImportResult)]
pub struct ImportResponse {
    /// Number of nodes that have attributes through an entry.
    pub matched: u64,
    /// Number of nodes whose attributes have changed.
    pub changed: u64,
    /// Number of those that have lost an attribute.
    pub removed: u64,
    pub unmatched: Vec<UnmatchedDevice>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct UnmatchedDevice {
    /// Position in the request, from 0.
    pub position: usize,
    pub serial_number: String,
    pub reason: String,
}

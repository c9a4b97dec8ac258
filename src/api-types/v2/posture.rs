//! Posture attributes of devices.

use std::collections::BTreeMap;

use hydrascale_state::rights::Area::Posture;
use hydrascale_types::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::{DEVICE, TAILNET};
use crate::Method::{Delete, Get, Patch, Post};
use crate::Permission::{Read, Write};
use crate::parameter::{Kind, Parameter, path};
use crate::schema::Time;
use crate::{Empty, Endpoint, NoBody};

const ATTRIBUTE: Parameter = path("attribute", Kind::Text, "Name, such as custom:tier.");

pub const LIST_ATTRIBUTES: Endpoint<NoBody, AttributesResponse, 1> =
    Endpoint::v2(Get, "/device/{id}/attributes", Read(Posture), "node.get_posture")
        .openapi("listAttributes", "List posture attributes")
        .parameters(&[DEVICE]);

pub const SET_ATTRIBUTE: Endpoint<SetRequest, AttributesResponse, 2> =
    Endpoint::v2(Post, "/device/{id}/attributes/{attribute}", Write(Posture), "node.set_posture")
        .validated_field("body.value")
        .openapi("setAttribute", "Set a posture attribute")
        .parameters(&[DEVICE, ATTRIBUTE]);

pub const DELETE_ATTRIBUTE: Endpoint<NoBody, Empty, 2> = Endpoint::v2(
    Delete,
    "/device/{id}/attributes/{attribute}",
    Write(Posture),
    "node.delete_posture",
)
.sentence("deleted", "delete a posture attribute of %")
.validated_field("path.attribute")
.openapi("deleteAttribute", "Delete a posture attribute")
.parameters(&[DEVICE, ATTRIBUTE]);

pub const SET_ATTRIBUTES_OF_DEVICES: Endpoint<BatchRequest, Empty, 1> = Endpoint::v2(
    Patch,
    "/tailnet/{tailnet}/device-attributes",
    Write(Posture),
    "node.set_postures",
)
.sentence("changed", "change the posture attributes of %")
.openapi("setDeviceAttributes", "Set or delete posture attributes of several devices: all or none")
.parameters(&[TAILNET]);

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = AttributeBatch)]
pub struct BatchRequest {
    /// Attributes by the ID of the device and by name. Null deletes an attribute.
    #[schema(value_type = Object)]
    pub nodes: BTreeMap<String, BTreeMap<String, Option<SetRequest>>>,
    /// Reason for the change, for the audit log.
    pub comment: Option<String>,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct SetRequest {
    pub value: Option<Value>,
    pub expiry: Option<String>,
    /// Reason for the change, for the audit log.
    pub comment: Option<String>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct AttributesResponse {
    /// Each value is a string, a number or a boolean.
    pub attributes: BTreeMap<String, Value>,
    #[schema(value_type = BTreeMap<String, Time>)]
    pub expiries: BTreeMap<String, Timestamp>,
}

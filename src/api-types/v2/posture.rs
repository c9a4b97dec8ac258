//! Posture attributes of devices.

use std::collections::BTreeMap;

use hydrascale_core::rights::Area::Posture;
use hydrascale_core::types::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::Method::{Delete, Get, Post};
use crate::Permission::{Read, Write};
use crate::{Empty, Endpoint, NoBody};

pub const LIST_ATTRIBUTES: Endpoint<NoBody, AttributesResponse, 1> = Endpoint::v2(
    Get,
    "/device/{id}/attributes",
    Read(Posture),
    "node.get_posture",
);

pub const SET_ATTRIBUTE: Endpoint<SetRequest, AttributesResponse, 2> = Endpoint::v2(
    Post,
    "/device/{id}/attributes/{attribute}",
    Write(Posture),
    "node.set_posture",
)
.validated_field("body.value");

pub const DELETE_ATTRIBUTE: Endpoint<NoBody, Empty, 2> = Endpoint::v2(
    Delete,
    "/device/{id}/attributes/{attribute}",
    Write(Posture),
    "node.delete_posture",
)
.validated_field("path.attribute");

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct SetRequest {
    pub value: Option<Value>,
    pub expiry: Option<String>,
    /// Reason for the change, for the audit log.
    pub comment: Option<String>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct AttributesResponse {
    /// Each value is a text, a number or a boolean.
    pub attributes: BTreeMap<String, Value>,
    pub expiries: BTreeMap<String, Timestamp>,
}

//! Posture attributes and capabilities of a node.

use hydrascale_state::rights::Area::{Policy, Posture};
use hydrascale_types::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::ToSchema;

use crate::Method::{Get, Post};
use crate::Permission::{Read, Write};
use crate::nodes::NODE_ID;
use crate::schema::Time;
use crate::{Endpoint, NoBody, Warnings};

pub const GET_NODE_POSTURE: Endpoint<NoBody, ListResponse, 1> =
    Endpoint::v1(Get, "/node/{id}/posture", Read(Posture), "node.get_posture")
        .openapi("getNodePosture", "List posture attributes")
        .parameters(&[NODE_ID]);

pub const SET_NODE_POSTURE: Endpoint<SetRequest, Warnings, 1> =
    Endpoint::v1(Post, "/node/{id}/posture", Write(Posture), "node.set_posture")
        .sentence("set", "set a posture attribute of %")
        .openapi("setNodePosture", "Set attributes; null deletes")
        .parameters(&[NODE_ID])
        .validated_field("body.attributes");

pub const GET_NODE_ATTRIBUTES: Endpoint<NoBody, ListResponse, 1> =
    Endpoint::v1(Get, "/node/{id}/attributes", Read(Policy), "node.get_attributes")
        .openapi("getNodeAttributes", "List capabilities")
        .parameters(&[NODE_ID]);

pub const SET_NODE_ATTRIBUTES: Endpoint<SetRequest, Warnings, 1> =
    Endpoint::v1(Post, "/node/{id}/attributes", Write(Policy), "node.set_attributes")
        .sentence("changed", "change the attributes of %")
        .openapi("setNodeAttributes", "Set capabilities")
        .parameters(&[NODE_ID])
        .validated_field("body.attributes");

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct SetRequest {
    #[schema(value_type = Object)]
    pub attributes: Map<String, Value>,
    /// Time in milliseconds after which the given posture attributes are deleted.
    #[serde(rename = "lifetimeMs", skip_serializing_if = "Option::is_none")]
    pub lifetime_ms: Option<u64>,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ListResponse {
    pub attributes: Vec<AttributeJson>,
}

impl ListResponse {
    pub fn add<'a>(&mut self, source: &str, values: impl Iterator<Item = (&'a str, Value)>) {
        let json = values.map(|(name, value)| AttributeJson {
            name: name.to_owned(),
            value,
            source: source.to_owned(),
            expiry: None,
        });
        self.attributes.extend(json);
    }
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[schema(as = Attribute)]
pub struct AttributeJson {
    pub name: String,
    pub value: Value,
    pub source: String,
    /// Time at which a posture attribute is deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Time>)]
    pub expiry: Option<Timestamp>,
}

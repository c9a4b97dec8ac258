//! Devices.

use std::net::Ipv4Addr;

use hydrascale_core::rights::Area::{Devices, Routes};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::Method::{Delete, Get, Post};
use crate::Permission::{Read, Write};
use crate::{Empty, Endpoint, NoBody};

pub const LIST_DEVICES: Endpoint<NoBody, Value, 1> = Endpoint::v2(
    Get,
    "/tailnet/{tailnet}/devices",
    Read(Devices),
    "node.list",
)
.expensive();

pub const GET_DEVICE: Endpoint<NoBody, Value, 1> =
    Endpoint::v2(Get, "/device/{id}", Read(Devices), "node.get");

pub const DELETE_DEVICE: Endpoint<NoBody, Empty, 1> =
    Endpoint::v2(Delete, "/device/{id}", Write(Devices), "node.delete");

pub const SET_AUTHORIZED: Endpoint<AuthorizedRequest, Empty, 1> = Endpoint::v2(
    Post,
    "/device/{id}/authorized",
    Write(Devices),
    "node.set_approval",
);

pub const SET_NAME: Endpoint<NameRequest, Empty, 1> =
    Endpoint::v2(Post, "/device/{id}/name", Write(Devices), "node.rename")
        .validated_field("body.name");

pub const SET_TAGS: Endpoint<TagsRequest, Empty, 1> =
    Endpoint::v2(Post, "/device/{id}/tags", Write(Devices), "node.set_tags")
        .validated_field("body.tags");

pub const SET_KEY: Endpoint<KeyRequest, Empty, 1> =
    Endpoint::v2(Post, "/device/{id}/key", Write(Devices), "node.expire");

pub const EXPIRE_DEVICE: Endpoint<NoBody, Empty, 1> =
    Endpoint::v2(Post, "/device/{id}/expire", Write(Devices), "node.expire");

pub const SET_IPV4: Endpoint<AddressRequest, Empty, 1> =
    Endpoint::v2(Post, "/device/{id}/ip", Write(Devices), "node.set_address")
        .validated_field("body.ipv4");

pub const GET_ROUTES: Endpoint<NoBody, Value, 1> =
    Endpoint::v2(Get, "/device/{id}/routes", Read(Routes), "node.get_routes");

pub const SET_ROUTES: Endpoint<RoutesRequest, Value, 1> = Endpoint::v2(
    Post,
    "/device/{id}/routes",
    Write(Routes),
    "node.set_routes",
)
.validated_field("body.routes");

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct AuthorizedRequest {
    pub authorized: bool,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct NameRequest {
    /// Label or full name; if it is empty, the label follows from the host name.
    pub name: String,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct TagsRequest {
    /// Required, but Go encodes an empty list as null.
    #[serde(deserialize_with = "Option::deserialize")]
    pub tags: Option<Vec<String>>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyRequest {
    pub key_expiry_disabled: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct AddressRequest {
    pub ipv4: Ipv4Addr,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct RoutesRequest {
    #[serde(deserialize_with = "Option::deserialize")]
    pub routes: Option<Vec<String>>,
}

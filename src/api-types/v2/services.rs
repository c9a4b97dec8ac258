//! Tailscale Services. None can be created.

use hydrascale_core::rights::Area::Services;
use serde::{Deserialize, Serialize};

use crate::Method::{Delete, Get, Put};
use crate::Permission::{Any, Write};
use crate::{Empty, Endpoint, NoBody};

pub const LIST_SERVICES: Endpoint<NoBody, ServicesResponse, 1> =
    Endpoint::v2(Get, "/tailnet/{tailnet}/vip-services", Any, "service.list");

/// Newer path of [`LIST_SERVICES`].
pub const LIST_SERVICES_BY_NEW_PATH: Endpoint<NoBody, ServicesResponse, 1> =
    Endpoint::v2(Get, "/tailnet/{tailnet}/services", Any, "service.list");

pub const GET_SERVICE: Endpoint<NoBody, Empty, 2> = Endpoint::v2(
    Get,
    "/tailnet/{tailnet}/vip-services/{id}",
    Any,
    "service.get",
);

pub const SET_SERVICE: Endpoint<NoBody, Empty, 2> = Endpoint::v2(
    Put,
    "/tailnet/{tailnet}/vip-services/{id}",
    Write(Services),
    "service.set",
);

pub const DELETE_SERVICE: Endpoint<NoBody, Empty, 2> = Endpoint::v2(
    Delete,
    "/tailnet/{tailnet}/vip-services/{id}",
    Write(Services),
    "service.delete",
);

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ServicesResponse {
    pub vip_services: [Empty; 0],
}

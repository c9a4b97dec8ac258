//! Settings of the tailnet.

use hydrascale_core::rights::Area::Settings;
use serde_json::{Map, Value};

use crate::Method::{Delete, Get, Patch};
use crate::Permission::{Read, Write};
use crate::{Endpoint, NoBody};

pub const GET_SETTINGS: Endpoint<NoBody, Value, 1> = Endpoint::v2(
    Get,
    "/tailnet/{tailnet}/settings",
    Read(Settings),
    "settings.get",
);

pub const UPDATE_SETTINGS: Endpoint<UpdateRequest, Value, 1> = Endpoint::v2(
    Patch,
    "/tailnet/{tailnet}/settings",
    Write(Settings),
    "settings.update",
);

pub const RESET_SETTINGS: Endpoint<NoBody, Value, 1> = Endpoint::v2(
    Delete,
    "/tailnet/{tailnet}/settings",
    Write(Settings),
    "settings.reset",
);

/// New values by the names of their settings.
pub type UpdateRequest = Map<String, Value>;

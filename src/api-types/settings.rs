//! Settings of the tailnet, by their keys.

use hydrascale_state::rights::Area::Settings;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::ToSchema;

use crate::Method::{Get, Patch};
use crate::Permission::{Read, Write};
use crate::parameter::Kind::Flag;
use crate::parameter::query;
use crate::{Endpoint, NoBody};

pub const LIST_SETTINGS: Endpoint<NoBody, SettingList> =
    Endpoint::v1(Get, "/settings", Read(Settings), "settings.get")
        .openapi("listSettings", "List the settings with their values and sources");

pub const CHANGE_SETTINGS: Endpoint<SettingChanges, SettingList> =
    Endpoint::v1(Patch, "/settings", Write(Settings), "settings.update")
        .openapi("changeSettings", "Set or reset settings, and list those settings")
        .parameters(&[query(
            "limit",
            Flag,
            "Changes the operator's limits. An operator implies it in an additional tailnet.",
        )]);

/// New values by key, written as in the configuration file. `null` resets a setting.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[schema(value_type = Object)]
pub struct SettingChanges(pub Map<String, Value>);

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct SettingList {
    pub settings: Vec<SettingJson>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct SettingJson {
    pub key: String,
    /// Value in effect.
    pub value: String,
    pub source: SettingSource,
    pub default: String,
    /// Least strict value that the operator allows administrators to set; null if there is no limit.
    pub limit: Option<String>,
    /// Scopes that a change needs, or `operator`.
    pub set_by: String,
    pub description: String,
}

/// Origin of the value in effect.
#[derive(Clone, Copy, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum SettingSource {
    Api,
    File,
    Default,
}

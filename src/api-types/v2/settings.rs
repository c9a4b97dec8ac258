//! Settings of the tailnet.

use hydrascale_state::rights::Area::Settings;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::ToSchema;

use super::TAILNET;
use crate::Method::{Delete, Get, Patch};
use crate::Permission::{Read, Write};
use crate::{Endpoint, NoBody};

pub const GET_SETTINGS: Endpoint<NoBody, SettingsJson, 1> =
    Endpoint::v2(Get, "/tailnet/{tailnet}/settings", Read(Settings), "settings.get")
        .openapi("getSettings", "Show the settings")
        .parameters(&[TAILNET]);

pub const UPDATE_SETTINGS: Endpoint<UpdateRequest, SettingsJson, 1> =
    Endpoint::v2(Patch, "/tailnet/{tailnet}/settings", Write(Settings), "settings.update")
        .sentence("changed", "change the settings")
        .openapi("updateSettings", "Change some settings")
        .parameters(&[TAILNET]);

pub const RESET_SETTINGS: Endpoint<NoBody, SettingsJson, 1> =
    Endpoint::v2(Delete, "/tailnet/{tailnet}/settings", Write(Settings), "settings.reset")
        .sentence("reset", "reset the settings")
        .openapi("resetSettings", "Use the configuration file again, and turn off device approval")
        .parameters(&[TAILNET]);

/// New values by the names of their settings.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[schema(value_type = Object)]
pub struct UpdateRequest(pub Map<String, Value>);

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct SettingsJson {
    pub acls_external_link: String,
    pub acls_externally_managed_on: bool,
    pub devices_approval_on: bool,
    pub devices_auto_updates_on: bool,
    /// 0 if keys do not expire.
    pub devices_key_duration_days: u64,
    pub https_enabled: bool,
    /// True if users without a role can sign in, to manage their nodes and ask for access. Tailscale's
    /// API lacks this setting.
    pub member_page_on: bool,
    pub network_flow_logging_on: bool,
    pub posture_identity_collection_on: bool,
    pub regional_routing_on: bool,
    pub route_selection: String,
    pub users_approval_on: bool,
    pub users_role_allowed_to_join_external_tailnets: String,
}

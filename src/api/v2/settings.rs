//! Route `/settings`. Some settings can be changed; the others accept only their current value.

use hydrascale_api_types::NoBody;
use hydrascale_api_types::v2::settings::{self as endpoints, SettingsJson, UpdateRequest};
use hydrascale_config::PolicyMode;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{
    ChangeSettings, Command, OverrideSettings, SettingChange, Transaction,
};
use hydrascale_state::settings::Setting;
use hydrascale_state::{Part, State};
use serde_json::{Value, json};

use super::error::unsupported;
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::routes::{Path, Routes};

const DAY_SECONDS: u64 = 24 * 3600;
/// Maximum lifetime of node keys. A longer one is a mistake in the unit.
const KEY_DAYS_MAX: u64 = 3650;

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::GET_SETTINGS, get)
        .serve(endpoints::UPDATE_SETTINGS, update)
        .serve(endpoints::RESET_SETTINGS, reset)
}

async fn get(call: Call, _: Path<1>, _: NoBody) -> ApiResult<SettingsJson> {
    Ok(show(&call, &call.state()))
}

fn show(call: &Call, state: &State) -> SettingsJson {
    let config = call.streams().config();
    let key_life = state.node_expiry().unwrap_or_default();
    SettingsJson {
        devices_approval_on: state.requires_device_approval(),
        devices_auto_updates_on: config.settings(state).auto_update,
        devices_key_duration_days: key_life.as_secs().div_ceil(DAY_SECONDS),
        acls_externally_managed_on: call.policy_mode() != PolicyMode::Database,
        acls_external_link: String::new(),
        https_enabled: config.dns.certificates,
        member_page_on: state.has_member_page(),
        users_approval_on: false,
        users_role_allowed_to_join_external_tailnets: "none".to_owned(),
        network_flow_logging_on: false,
        posture_identity_collection_on: config.settings(state).collects_serial_numbers,
        regional_routing_on: false,
        route_selection: "active-passive-failover".to_owned(),
    }
}

async fn update(
    mut call: Call,
    _: Path<1>,
    UpdateRequest(mut body): UpdateRequest,
) -> ApiResult<SettingsJson> {
    let state = call.state_for([Part::SETTINGS]);
    let settings = show(&call, &state);
    let current = json!(settings);
    // A client that sends back what it has read overrides nothing.
    body.retain(|name, value| !value.is_null() && current[name] != *value);
    if body.is_empty() {
        return Ok(settings);
    }
    let mut op = OverrideSettings::default();
    let mut serial_numbers = None;
    for (name, value) in &body {
        let invalid = |detail: &str| ApiError::bad_request(detail).at(format!("body.{name:.64}"));
        let flag = value.as_bool().ok_or_else(|| invalid("must be true or false"));
        match name.as_str() {
            "devicesApprovalOn" => op.device_approval = Some(flag?),
            "devicesAutoUpdatesOn" => op.auto_update = Some(flag?),
            "postureIdentityCollectionOn" => serial_numbers = Some(flag?),
            "memberPageOn" => op.member_page = Some(flag?),
            "devicesKeyDurationDays" => {
                let days = value.as_u64().filter(|days| *days <= KEY_DAYS_MAX);
                let range = || {
                    invalid(&format!(
                        "the lifetime of keys must be 0 (no expiry) to {KEY_DAYS_MAX} days"
                    ))
                };
                op.node_expiry_ms = Some(days.ok_or_else(range)? * DAY_SECONDS * 1000);
            }
            _ if current[name].is_null() => return Err(invalid("there is no such setting")),
            _ => return Err(unchangeable(name)),
        }
    }
    call.set_target(Value::Object(body).to_string());
    let Some(is_on) = serial_numbers else { return propose(&call, op).await };
    let change =
        SettingChange { key: Setting::SerialNumbers.key().to_owned(), value: Some(is_on.into()) };
    let ops = [op.into(), ChangeSettings { changes: vec![change], keeps_limits: false }.into()];
    call.propose(Transaction { commands: ops.map(|op| Command { op: Some(op) }).into() }).await?;
    Ok(show(&call, &call.newest_state()))
}

fn unchangeable(name: &str) -> ApiError {
    let hint = match name {
        "httpsEnabled" => ": it follows dns.certificates in the configuration file",
        "aclsExternallyManagedOn" => ": it follows policy.mode in the configuration file",
        _ => "",
    };
    unsupported(&format!("changing {name}{hint}"))
}

/// Returns to the configuration file, and turns off device approval, which has no key there.
/// Tailscale's API has no such route.
async fn reset(call: Call, _: Path<1>, _: NoBody) -> ApiResult<SettingsJson> {
    let op = OverrideSettings { reset: true, device_approval: Some(false), ..Default::default() };
    propose(&call, op).await
}

async fn propose(call: &Call, op: OverrideSettings) -> ApiResult<SettingsJson> {
    call.propose(Op::OverrideSettings(op)).await?;
    Ok(show(call, &call.newest_state()))
}

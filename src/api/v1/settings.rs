//! Routes under `/settings`. Apply checks who may change each setting, and the operator's limits.

use hydrascale_api_types::NoBody;
use hydrascale_api_types::settings::{
    self as endpoints, SettingChanges, SettingJson, SettingList, SettingSource,
};
use hydrascale_config::{SettingError, find_setting, parse_setting};
use hydrascale_proto::state::v1::{ChangeSettings, SettingChange};
use hydrascale_raft::FEATURE_LEVELS;
use hydrascale_state::rights::{Area, Rights};
use hydrascale_state::settings::{Limit, Setting, Source};
use hydrascale_state::{Settings, State};
use serde_json::Value;

use crate::call::Call;
use crate::error::{ApiError, ApiResult, ErrorKind};
use crate::routes::{Path, Routes};

pub(crate) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::LIST_SETTINGS, list)
        .serve(endpoints::CHANGE_SETTINGS, change)
}

async fn list(call: Call, _: Path<0>, _: NoBody) -> ApiResult<SettingList> {
    Ok(show(&call, &call.state()))
}

pub(crate) async fn change(
    mut call: Call,
    _: Path<0>,
    SettingChanges(body): SettingChanges,
) -> ApiResult<SettingList> {
    if body.is_empty() {
        return Err(ApiError::bad_request("the request has no setting: add a key and its value"));
    }
    // The number 1.90 would be read as version 1.9.
    if let Some((key, _)) = body.iter().find(|(_, value)| value.is_f64()) {
        return Err(ApiError::bad_request(format!(
            "the value of {key:.64} is not a whole number: send it as a string"
        )));
    }
    let changes: Vec<SettingChange> = body
        .iter()
        .map(|(key, value)| parse_change(key, value))
        .collect::<Result<_, _>>()
        .map_err(|error| ApiError::bad_request(error.to_string()))?;
    call.set_target(Value::Object(body.clone()).to_string());
    let sets_limits = call.params()?.flag("limit")?;
    let is_first = call.state_for([]).is_first();
    if sets_limits {
        check_limits(&call, is_first, &changes)?;
    }
    // Replicas of the previous version make every value of an operator a limit.
    let can_keep = call.status().feature_level >= Some(FEATURE_LEVELS.max);
    let keeps_limits = is_first && !sets_limits && can_keep;
    call.propose(ChangeSettings { changes, keeps_limits }).await?;
    let mut list = show(&call, &call.newest_state());
    list.settings.retain(|setting| body.contains_key(&setting.key));
    Ok(list)
}

/// Refuses a request for limits that apply would store as plain values.
fn check_limits(call: &Call, is_first: bool, changes: &[SettingChange]) -> ApiResult<()> {
    let mut settings = changes.iter().filter_map(|change| Setting::from_key(&change.key));
    if let Some(free) = settings.find(|setting| setting.definition().limit == Limit::Free) {
        let detail = format!("{} cannot have a limit: set only its value", free.key());
        return Err(ApiError::bad_request(detail).at("query.limit"));
    }
    let manages_tailnets = is_first && call.caller().rights().covers(Rights::write(Area::Tailnets));
    if call.caller().is_local || call.is_operator() || manages_tailnets {
        return Ok(());
    }
    let detail = "only an operator can change a limit: use the local socket of a replica, or a key \
                  of the first tailnet with the scope tailnets";
    Err(ApiError::new(ErrorKind::Forbidden, detail))
}

pub(crate) fn parse_change(key: &str, value: &Value) -> Result<SettingChange, SettingError> {
    let setting = find_setting(key)?;
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let value = (!value.is_null()).then(|| parse_setting(setting, &text)).transpose()?;
    Ok(SettingChange { key: key.to_owned(), value })
}

pub(crate) fn show(call: &Call, state: &State) -> SettingList {
    let values = call.streams().config().settings(state);
    let defaults = Settings::default();
    let describe = |setting: Setting| {
        let value = values.get(setting);
        let default = defaults.get(setting);
        let source = if state.setting_source(setting) == Some(Source::Api) {
            SettingSource::Api
        } else if value != default && state.is_first() {
            SettingSource::File
        } else {
            SettingSource::Default
        };
        SettingJson {
            key: setting.key().to_owned(),
            value: setting.format(value),
            source,
            default: setting.format(default),
            limit: state.setting_limit(setting).map(|limit| setting.format(limit)),
            set_by: setting.definition().set_by.to_string(),
            description: setting.definition().description.to_owned(),
        }
    };
    SettingList { settings: Setting::all().map(describe).collect() }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1;
    use hydrascale_state::testing::settings;
    use serde_json::json;

    use crate::testing::TestTailnet;

    async fn show(tailnet: &TestTailnet, key: &str) -> [String; 2] {
        let list = tailnet.ok("GET", "/settings", json!({})).await;
        let found = list["settings"].as_array().unwrap().iter().find(|row| row["key"] == key);
        ["value", "source"].map(|field| found.unwrap()[field].as_str().unwrap().to_owned())
    }

    #[tokio::test]
    async fn a_value_comes_from_the_api_or_else_the_file_or_else_the_default() {
        const KEY: &str = "node.max_per_user";
        let tailnet = TestTailnet::new().await;
        assert_eq!(show(&tailnet, KEY).await, ["0", "default"]);
        let settings = Some(v1::Settings { nodes_per_user_max: 5, ..settings() });
        tailnet.propose(v1::UpdateSettings { settings }).await;
        let warnings = tailnet.cluster.report().warnings;
        tailnet.ok("PATCH", "/settings", json!({KEY: 3})).await;
        assert_eq!(show(&tailnet, KEY).await, ["3", "api"]);
        assert_eq!(tailnet.cluster.report().warnings, warnings);
        tailnet.ok("PATCH", "/settings", json!({KEY: null})).await;
        assert_eq!(show(&tailnet, KEY).await, ["5", "file"]);
    }

    #[tokio::test]
    async fn the_number_1_90_does_not_set_version_1_9() {
        let tailnet = TestTailnet::new().await;
        let body = json!({"node.client_version.minimum": 1.90});
        assert_eq!(tailnet.call("PATCH", "/settings", Some(body)).await.0, 400);
    }

    #[tokio::test]
    async fn one_wrong_key_or_value_rejects_the_whole_request() {
        let tailnet = TestTailnet::new().await;
        for key in ["oidc.issuer", "policy.path", "prefixes.v4", "node.prune_after"] {
            let body = json!({"node.expiry": "1d", key: "1h"});
            let (status, error) = tailnet.call("PATCH", "/settings", Some(body)).await;
            assert!(status == 400 && error.to_string().contains(key), "{error}");
        }
        assert_eq!(show(&tailnet, "node.expiry").await, ["0", "default"]);
    }
}

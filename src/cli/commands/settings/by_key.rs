//! The forms of the `settings` commands that address a setting by its key.

use hydrascale_api_types::settings::{
    CHANGE_SETTINGS, LIST_SETTINGS, SettingChanges, SettingJson, SettingList, SettingSource,
};
use hydrascale_api_types::v2::OWN_TAILNET;
use hydrascale_api_types::v2::settings::{GET_SETTINGS, SettingsJson};
use hydrascale_config::find_setting;
use hydrascale_state::Settings;
use hydrascale_state::settings::{Kind, Setting};
use serde::Serialize;

use crate::context::Context;
use crate::table::Table;
use crate::time::spell_minutes;

/// JSON of `settings get`, which includes the fields of `settings show`.
#[derive(Serialize)]
struct AllSettings {
    #[serde(flatten)]
    v2: SettingsJson,
    settings: Vec<SettingJson>,
}

pub(super) async fn list(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let SettingList { settings } = context.api()?.call(LIST_SETTINGS.call([])).await?;
    let v2 = context.api()?.call(GET_SETTINGS.call([&OWN_TAILNET])).await?;
    let text = table(&settings).render(context.out.table_style());
    context.out.result(&text, &AllSettings { v2, settings })
}

pub(super) async fn get(key: &str, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let mut list = context.api()?.call(LIST_SETTINGS.call([])).await?;
    list.settings.retain(|setting| setting.key == key);
    let Some(SettingJson { description, default, set_by, .. }) = list.settings.first() else {
        find_setting(key)?;
        anyhow::bail!("the server does not have the setting {key}: upgrade the server");
    };
    let table = table(&list.settings).render(context.out.table_style());
    let text =
        format!("{table}\n{description}\nDefault: {default}. Required to change it: {set_by}.");
    context.out.result(&text, &list)
}

/// Sets a setting, or resets it if there is no value. Prints the value that is then in effect.
pub(super) async fn change(
    key: String,
    value: Option<String>,
    is_limit: bool,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    if let Some(minutes) = value.as_deref().and_then(spell_minutes)
        && find_setting(&key).is_ok_and(is_usually_days)
    {
        context.out.hint(&format!(
            "The value for {key} is {minutes}. For months, give days, such as 180d."
        ));
        if context.shows_preview() {
            context.confirm(&format!("Set {key} to {minutes}?"), "Nothing was changed")?;
        }
    }
    let changes = SettingChanges([(key, value.into())].into_iter().collect());
    let call = CHANGE_SETTINGS.call([]).optional_query("limit", is_limit.then_some(true));
    let before = match is_limit {
        true => Vec::new(),
        false => context.api()?.call(LIST_SETTINGS.call([])).await?.settings,
    };
    let list = context.api()?.send(call, &changes).await?;
    context.warn(&Vec::from_iter(list.settings.iter().filter_map(|new| new_limit(&before, new))));
    let text = table(&list.settings).render(context.out.table_style());
    context.out.result(&text, &list)
}

/// Describes a limit that was set without `--limit`: in an additional tailnet, or before an upgrade
/// from 0.2.0 is finalized.
fn new_limit(before: &[SettingJson], new: &SettingJson) -> Option<String> {
    let SettingJson { key, limit, .. } = new;
    let old = before.iter().find(|old| old.key == *key)?;
    let limit = limit.as_ref().filter(|_| old.limit != *limit)?;
    Some(format!("the limit of {key} is now {limit}, which administrators cannot relax"))
}

/// Returns true for a period that is by default unlimited, or at least a day.
fn is_usually_days(setting: Setting) -> bool {
    const DAY_MS: u64 = 86_400_000;
    matches!(setting.definition().kind, Kind::Period(_) | Kind::OptionalPeriod(_))
        && !(1..DAY_MS).contains(&Settings::default().get(setting))
}

fn table(settings: &[SettingJson]) -> Table {
    let mut table = Table::new(&["Setting", "Value", "Source", "Operator's limit"]);
    for setting in settings {
        let source = match setting.source {
            SettingSource::Api => "API",
            SettingSource::File => "file",
            SettingSource::Default => "default",
        };
        let limit = setting.limit.as_deref().unwrap_or_default();
        table.row([setting.key.as_str(), &setting.value, source, limit].map(Into::into));
    }
    table
}

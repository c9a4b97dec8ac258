//! The `settings` commands.

mod by_key;

use clap::{Args, Subcommand};
use hydrascale_api_types::v2::OWN_TAILNET;
use hydrascale_api_types::v2::settings::{
    GET_SETTINGS, RESET_SETTINGS, SettingsJson, UPDATE_SETTINGS, UpdateRequest,
};

use crate::args::Switch;
use crate::context::Context;
use crate::table::{Table, on_or_off};

/// The `settings` commands.
#[derive(Debug, Subcommand)]
pub enum SettingsCommand {
    /// Show all settings or one, with the source of each value
    Get {
        /// Key of the setting, such as node.expiry
        key: Option<String>,
    },
    /// Show only the key lifetime, automatic updates, device approval and the member page
    Show {
        /// Show this setting instead, such as node.expiry
        key: Option<String>,
    },
    /// Change a setting; the new value overrides the configuration file
    ///
    /// In an additional tailnet, an operator's value is also a limit for its administrators.
    Set(SetArgs),
    /// Return a setting to the operator's limit, the configuration file or its default
    Reset {
        /// Key of the setting; without it, reset key lifetime, automatic updates and device approval
        key: Option<String>,
        /// Also remove the limit that an operator has set
        #[arg(long, requires = "key")]
        limit: bool,
    },
}

/// Arguments of `settings set`.
#[derive(Debug, Args)]
pub struct SetArgs {
    /// Key of the setting, as `settings get` lists it
    #[arg(requires = "value", required_unless_present = "SetFlags", conflicts_with = "SetFlags")]
    key: Option<String>,
    /// New value, such as true, 10 or 90d
    value: Option<String>,
    /// Make the value a limit that administrators cannot relax; only for operators
    #[arg(long, requires = "key", conflicts_with = "SetFlags")]
    limit: bool,
    #[command(flatten)]
    flags: SetFlags,
}

/// Settings of API v2.
#[derive(Debug, Args)]
struct SetFlags {
    /// Lifetime of node keys, from the next login of each node; 0 for no expiry
    #[arg(long, value_name = "DAYS")]
    key_lifetime_days: Option<u64>,
    /// Make clients install new versions, unless they have their own setting
    #[arg(long, value_name = "VALUE")]
    auto_updates: Option<Switch>,
    /// Make new nodes wait for `nodes approve`
    #[arg(long, value_name = "VALUE")]
    device_approval: Option<Switch>,
    /// Let users without a role sign in to manage their own nodes and request access
    #[arg(long, value_name = "VALUE")]
    member_page: Option<Switch>,
}

impl SetFlags {
    /// Returns a request in which the settings that are not given are null, which keeps them.
    fn into_request(self) -> UpdateRequest {
        let switch = |value: Option<Switch>| serde_json::Value::from(value.map(Switch::is_on));
        let options = [
            ("devicesKeyDurationDays", self.key_lifetime_days.into()),
            ("devicesAutoUpdatesOn", switch(self.auto_updates)),
            ("devicesApprovalOn", switch(self.device_approval)),
            ("memberPageOn", switch(self.member_page)),
        ];
        let values = options.map(|(name, value)| (name.to_owned(), value));
        UpdateRequest(values.into_iter().collect())
    }
}

/// Runs a command of this group.
pub async fn run(command: SettingsCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    match command {
        SettingsCommand::Get { key: None } => by_key::list(context).await,
        SettingsCommand::Get { key: Some(key) } | SettingsCommand::Show { key: Some(key) } => {
            by_key::get(&key, context).await
        }
        SettingsCommand::Show { key: None } => show(context).await,
        SettingsCommand::Set(SetArgs { key: Some(key), value, limit, .. }) => {
            by_key::change(key, value, limit, context).await
        }
        SettingsCommand::Set(SetArgs { key: None, flags, .. }) => {
            let call = GET_SETTINGS.call([&OWN_TAILNET]);
            let before = context.api()?.call(call).await?;
            let call = UPDATE_SETTINGS.call([&OWN_TAILNET]);
            let settings = context.api()?.send(call, &flags.into_request()).await?;
            context.out.result(&changes(&before, &settings), &settings)
        }
        SettingsCommand::Reset { key: Some(key), limit } => {
            by_key::change(key, None, limit, context).await
        }
        SettingsCommand::Reset { key: None, .. } => {
            let question =
                "Turn off device approval, and reset the key lifetime and automatic updates?";
            if !context.confirm(question, "Settings not changed")? {
                return Ok(());
            }
            let call = RESET_SETTINGS.call([&OWN_TAILNET]);
            let settings = context.api()?.call(call).await?;
            let table = table(&settings).render(context.out.table_style());
            let text = format!(
                "Settings reset\n{table}\nDNS settings stay until `dns reset`, and nodes that \
                 already wait still need `nodes approve`"
            );
            context.out.result(&text, &settings)
        }
    }
}

async fn show(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let call = GET_SETTINGS.call([&OWN_TAILNET]);
    let settings = context.api()?.call(call).await?;
    let text = table(&settings).render(context.out.table_style());
    context.out.result(&text, &settings)
}

fn table(settings: &SettingsJson) -> Table {
    let mut table = Table::new(&["Setting", "Value"]);
    for (name, value) in values(settings) {
        table.row([name.into(), value.into()]);
    }
    table
}

/// Lists the settings that differ, with both values.
fn changes(before: &SettingsJson, after: &SettingsJson) -> String {
    let pairs = values(before).into_iter().zip(values(after));
    let changed = pairs.filter(|(old, new)| old != new);
    let lines = changed.map(|((name, old), (_, new))| format!("  {name}: {old} -> {new}"));
    match Vec::from_iter(lines).as_slice() {
        [] => "The settings already have these values".to_owned(),
        lines => format!("Changed settings:\n{}", lines.join("\n")),
    }
}

fn values(settings: &SettingsJson) -> [(&'static str, String); 4] {
    let days = match settings.devices_key_duration_days {
        0 => "0 (no expiry)".to_owned(),
        days => days.to_string(),
    };
    let switch = |is_on| on_or_off(is_on).to_owned();
    [
        ("key-lifetime-days", days),
        ("auto-updates", switch(settings.devices_auto_updates_on)),
        ("device-approval", switch(settings.devices_approval_on)),
        ("member-page", switch(settings.member_page_on)),
    ]
}

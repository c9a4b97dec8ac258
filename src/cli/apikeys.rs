//! The `apikeys` commands.

use std::time::Duration;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use serde_json::json;

use super::args::parse_duration;
use super::client::{ApiClient, escape};
use super::context::Context;
use super::table::Table;
use super::time;
use super::value::Value;

#[derive(Debug, Subcommand)]
pub(super) enum ApikeysCommand {
    /// Create an API key; it is shown only once
    #[command(visible_aliases = ["c", "new"])]
    Create {
        /// Lifetime of the key, such as 12h, 90d or 1y
        #[arg(short, long, default_value = "90d", value_parser = parse_duration)]
        expiration: Duration,
        /// Limit the key to these scopes, such as all:read, devices:core, auth_keys or
        /// policy_file:read; add user:ID or tag:NAME to limit it to their nodes and pre-auth keys
        /// [default: the rights of the caller, without cluster:secrets]
        #[arg(long = "scope", value_name = "SCOPE", value_delimiter = ',')]
        scopes: Vec<String>,
    },
    /// List API keys
    #[command(visible_aliases = ["ls", "show"])]
    List,
    /// Expire an API key now
    #[command(visible_aliases = ["revoke", "exp", "e"])]
    Expire(KeyArgs),
    /// Delete an API key
    #[command(visible_aliases = ["remove", "del"])]
    Delete(KeyArgs),
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub(super) struct KeyArgs {
    /// Prefix of the key, as shown by `apikeys list`
    #[arg(short, long)]
    prefix: Option<String>,
    /// Id of the key
    #[arg(short, long)]
    id: Option<u64>,
}

pub(super) async fn run(
    command: ApikeysCommand,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    match command {
        ApikeysCommand::Create { expiration, scopes } => {
            // An older replica lacks the second route, and ignores scopes in the first.
            let path = if scopes.is_empty() {
                "/apikey"
            } else {
                "/apikey/scoped"
            };
            let body = json!({ "lifetimeMs": time::lifetime_ms(expiration), "scopes": scopes });
            let made = context.api()?.post(path, body).await?;
            context.out.result(&made.text("apiKey"), made.get("apiKey"))
        }
        ApikeysCommand::List => list(context).await,
        ApikeysCommand::Expire(which) => {
            let id = which.id.map(|id| id.to_string());
            let body = json!({ "prefix": which.prefix, "id": id });
            let answer = context.api()?.post("/apikey/expire", body).await?;
            context.out.result("Key expired", &answer)
        }
        ApikeysCommand::Delete(which) => {
            let prefix = find_prefix(context.api()?, &which).await?;
            let answer = context
                .api()?
                .delete(&format!("/apikey/{}", escape(&prefix)))
                .await?;
            context.out.result("Key deleted", &answer)
        }
    }
}

async fn list(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let answer = context.api()?.get("/apikey").await?;
    let keys = answer.get("apiKeys");
    // Without limited or used keys, the table is that of headscale.
    let has_more = |key: &Value| {
        !key.texts("scopes").is_empty() || ["userId", "lastSeen"].map(|it| key.text(it)) != [""; 2]
    };
    let columns = if keys.items().iter().any(has_more) {
        7
    } else {
        4
    };
    let header = [
        "ID",
        "Prefix",
        "Expiration",
        "Created",
        "Last used",
        "Scopes",
        "User",
    ];
    let mut table = Table::new(&header[..columns]);
    for key in keys.items() {
        let cells = [
            key.text("id").into(),
            key.text("prefix").into(),
            time::expiry(key, "expiration", "-"),
            time::shown(key, "createdAt").into(),
            time::shown(key, "lastSeen").into(),
            key.texts("scopes").join(", ").into(),
            key.text("userId").into(),
        ];
        table.row(cells.into_iter().take(columns));
    }
    context.out.list(&table, keys)
}

/// Returns the prefix of the key, because the API deletes keys by prefix only.
async fn find_prefix(api: &ApiClient, which: &KeyArgs) -> anyhow::Result<String> {
    if let Some(prefix) = &which.prefix {
        return Ok(prefix.clone());
    }
    let id = which.id.unwrap_or_default().to_string();
    let answer = api.get("/apikey").await?;
    let found = answer
        .get("apiKeys")
        .items()
        .iter()
        .find(|key| key.text("id") == id);
    let unknown = || format!("there is no API key with id {id}: see `apikeys list`");
    Ok(found.with_context(unknown)?.text("prefix"))
}

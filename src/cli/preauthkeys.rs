//! The `preauthkeys` commands.

use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::{Args, Subcommand};
use serde_json::json;

use super::args::parse_duration;
use super::client::ApiClient;
use super::context::Context;
use super::table::Table;
use super::value::Value;
use super::{time, users};

#[derive(Debug, Subcommand)]
pub(super) enum PreauthkeysCommand {
    /// Create a pre-auth key; it is shown only once
    #[command(visible_aliases = ["c", "new"])]
    Create(CreateArgs),
    /// List pre-auth keys
    #[command(visible_aliases = ["ls", "show"])]
    List {
        /// Show only keys of this user (id or name), with their tags in place of the owner
        #[arg(short, long, short_alias = 'n', alias = "namespace")]
        user: Option<String>,
    },
    /// Expire a pre-auth key now
    #[command(visible_aliases = ["revoke", "exp", "e"])]
    Expire(KeyArgs),
    /// Delete a pre-auth key
    #[command(visible_aliases = ["del", "rm", "d"])]
    Delete(KeyArgs),
}

#[derive(Debug, Args)]
pub(super) struct CreateArgs {
    /// User who will own the nodes (id or name)
    #[arg(short, long, short_alias = 'n', alias = "namespace")]
    user: Option<String>,
    /// Allow the key to register more than one node
    #[arg(long)]
    reusable: bool,
    /// Delete the nodes of this key some time after they go offline
    #[arg(long)]
    ephemeral: bool,
    /// Admit the nodes of this key without device approval
    #[arg(long, alias = "preauthorized")]
    preapproved: bool,
    /// Lifetime of the key, such as 30m, 24h or 90d
    #[arg(short, long, default_value = "1h", value_parser = parse_duration)]
    expiration: Duration,
    /// Tags of the nodes, separated by commas; tagged nodes have no user as their owner
    #[arg(long, value_delimiter = ',')]
    tags: Vec<String>,
}

#[derive(Debug, Args)]
pub(super) struct KeyArgs {
    /// Id of the key
    #[arg(short, long, conflicts_with = "key")]
    id: Option<u64>,
    /// Ignored, accepted for older scripts: owner of the key
    #[arg(short, long, short_alias = 'n', alias = "namespace", hide = true)]
    user: Option<String>,
    /// Key, or its prefix as shown by `preauthkeys list`
    key: Option<String>,
}

pub(super) async fn run(
    command: PreauthkeysCommand,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    match command {
        PreauthkeysCommand::Create(args) => create(args, context).await,
        PreauthkeysCommand::List { user } => list(user, context).await,
        PreauthkeysCommand::Expire(which) => {
            let id = find(context.api()?, &which).await?;
            let answer = context
                .api()?
                .post("/preauthkey/expire", json!({ "id": id }))
                .await?;
            context.out.result("Key expired", &answer)
        }
        PreauthkeysCommand::Delete(which) => {
            let id = find(context.api()?, &which).await?;
            let answer = context
                .api()?
                .delete(&format!("/preauthkey?id={id}"))
                .await?;
            context.out.result("Key deleted", &answer)
        }
    }
}

async fn create(mut args: CreateArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    args.tags.retain(|tag| !tag.is_empty());
    let user = match &args.user {
        Some(user) => Some(users::find_id(context.api()?, user).await?),
        None => None,
    };
    let body = json!({
        "user": user, "reusable": args.reusable, "ephemeral": args.ephemeral,
        "lifetimeMs": time::lifetime_ms(args.expiration), "aclTags": args.tags,
        "preapproved": args.preapproved,
    });
    let made = context.api()?.post("/preauthkey", body).await?;
    let key = made.get("preAuthKey");
    context.out.result(&key.text("key"), key)
}

async fn list(user: Option<String>, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let query = match &user {
        Some(user) => format!("?user={}", users::find_id(context.api()?, user).await?),
        None => String::new(),
    };
    let answer = context.api()?.get(&format!("/preauthkey{query}")).await?;
    let keys = answer.get("preAuthKeys");
    // Only older versions of headscale have `--user` here, so it selects their columns.
    let (key_header, last_header) = match user {
        Some(_) => ("Key", "Tags"),
        None => ("Key/Prefix", "Owner"),
    };
    let mut table = Table::new(&[
        "ID",
        key_header,
        "Reusable",
        "Ephemeral",
        "Used",
        "Expiration",
        "Created",
        last_header,
    ]);
    for key in keys.items() {
        table.row([
            key.text("id").into(),
            key.text("key").into(),
            key.flag("reusable").into(),
            key.flag("ephemeral").into(),
            key.flag("used").into(),
            time::expiry(key, "expiration", "-"),
            time::shown(key, "createdAt").into(),
            match user {
                Some(_) => key.texts("aclTags").join(",").into(),
                None => owner(key).into(),
            },
        ]);
    }
    table.optional_column("Preapproved", keys.items(), |key| {
        if key.flag("preapproved") { "true" } else { "" }.to_owned()
    });
    context.out.list(&table, keys)
}

/// Returns the tags of a key, or else its user, or else a dash.
fn owner(key: &Value) -> String {
    let tags = key.texts("aclTags");
    if !tags.is_empty() {
        return tags.join("\n");
    }
    let user = key.get("user").text("name");
    if user.is_empty() {
        "-".to_owned()
    } else {
        user
    }
}

/// Returns the id of a key that is specified by its id or its text.
async fn find(api: &ApiClient, which: &KeyArgs) -> anyhow::Result<String> {
    if let Some(id) = which.id {
        return Ok(id.to_string());
    }
    let key = which.key.as_deref().context("no key given: use --id ID")?;
    let public = key.rsplit_once('-').map_or(key, |(public, _)| public);
    let answer = api.get("/preauthkey").await?;
    let found = answer.get("preAuthKeys").items().iter().find(|listed| {
        let text = listed.text("key");
        text == key
            || text
                .rsplit_once('-')
                .is_some_and(|(listed, _)| listed == public)
    });
    match found {
        Some(key) => Ok(key.text("id")),
        None => {
            bail!("no pre-auth key has this prefix: use --id ID with an id from `preauthkeys list`")
        }
    }
}

//! The `preauthkeys` commands.

use std::time::Duration;

use clap::{Args, Subcommand};
use hydrascale_api_types::preauthkeys::{
    CREATE_PRE_AUTH_KEY, CreateRequest, DELETE_PRE_AUTH_KEY, EXPIRE_PRE_AUTH_KEY, ExpireRequest,
    LIST_PRE_AUTH_KEYS,
};
use hydrascale_api_types::{Empty, PreAuthKeyJson};

use super::users;
use crate::client::ApiClient;
use crate::context::Context;
use crate::table::{Cell, Table};
use crate::targets::{Kind, for_each, is_key};
use crate::time;

const KEYS: Kind<PreAuthKeyJson> = Kind {
    noun: "pre-auth key",
    command: "preauthkeys",
    has_id: |key, text| text.parse::<u64>() == Ok(key.id) || is_key(&key.key, text),
    name: |key| key.description.as_str(),
};

/// The `preauthkeys` commands.
#[derive(Debug, Subcommand)]
pub enum PreauthkeysCommand {
    /// Create a pre-auth key; it is shown only once
    Create(CreateArgs),
    /// List pre-auth keys
    List {
        /// Show only the keys with these IDs, prefixes or descriptions
        #[arg(value_name = "KEY")]
        names: Vec<String>,
        /// Show only keys of this user (ID or name), with their tags in place of the owner
        #[arg(short, long)]
        user: Option<String>,
    },
    /// Expire pre-auth keys now
    Expire(KeyArgs),
    /// Delete pre-auth keys
    Delete(KeyArgs),
}

/// Arguments of `preauthkeys create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// User who will own the nodes (ID or name)
    #[arg(short, long)]
    user: Option<String>,
    /// Allow the key to register more than one node
    #[arg(long)]
    reusable: bool,
    /// Register ephemeral nodes, which are deleted after they go offline
    #[arg(long)]
    ephemeral: bool,
    /// Skip device approval for nodes that register with this key
    #[arg(long)]
    preapproved: bool,
    /// When the key expires, such as 24h, 90d or 2027-01-31
    #[arg(short, long, default_value = "1h")]
    #[arg(value_name = "TIME", value_parser = time::parse_lifetime)]
    expiration: Duration,
    /// Tags of the nodes, separated by commas; tagged nodes do not belong to a user
    #[arg(long, value_delimiter = ',')]
    tags: Vec<String>,
    /// Purpose of the key, shown in lists
    #[arg(long)]
    description: Option<String>,
}

/// Selection of pre-auth keys.
#[derive(Debug, Args)]
pub struct KeyArgs {
    /// ID of the key
    #[arg(short, long, conflicts_with = "keys")]
    id: Option<u64>,
    /// Owner of the keys that are given by description; older scripts pass it with any key
    #[arg(short, long, hide = true)]
    user: Option<String>,
    /// Whole keys, or their IDs, prefixes or descriptions
    #[arg(value_name = "KEY", required_unless_present = "id")]
    keys: Vec<String>,
}

/// Runs a command of this group.
pub async fn run(command: PreauthkeysCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    match command {
        PreauthkeysCommand::Create(args) => create(args, context).await,
        PreauthkeysCommand::List { names, user } => list(&names, user, context).await,
        PreauthkeysCommand::Expire(which) => {
            let keys = find(context.api()?, &which).await?;
            for_each(keys, context, async |(id, name), context| expire(id, &name, context).await)
                .await
        }
        PreauthkeysCommand::Delete(which) => {
            let keys = find(context.api()?, &which).await?;
            for_each(keys, context, async |(id, name), context| delete(id, &name, context).await)
                .await
        }
    }
}

async fn expire(id: u64, name: &str, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let sentence = context.wording(format!("Expired pre-auth key {name}"), "Key expired");
    if is_missing_without_error(id, context).await? {
        return context.out.result(&sentence, &Empty {});
    }
    let body = ExpireRequest { id: Some(id.into()) };
    let answer = context.api()?.send(EXPIRE_PRE_AUTH_KEY.call([]), &body).await?;
    context.warn(&answer.warnings);
    context.out.result(&sentence, &answer)
}

async fn delete(id: u64, name: &str, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let sentence = context.wording(format!("Deleted pre-auth key {name}"), "Key deleted");
    if is_missing_without_error(id, context).await? {
        return context.out.result(&sentence, &Empty {});
    }
    let answer = context.api()?.call(DELETE_PRE_AUTH_KEY.call([]).query("id", id)).await?;
    context.warn(&answer.warnings);
    context.out.result(&sentence, &answer)
}

/// Returns true, after a warning, if the key does not exist and the caller expects headscale 0.29,
/// which reports success. Old keys are deleted here, so a script that cleans up meets more of them.
async fn is_missing_without_error(id: u64, context: &mut Context<'_, '_>) -> anyhow::Result<bool> {
    // headscale refuses the id 0.
    if !context.is_headscale() || id == 0 {
        return Ok(false);
    }
    let listed = context.api()?.call(LIST_PRE_AUTH_KEYS.call([])).await?;
    let is_missing = listed.pre_auth_keys.iter().all(|key| key.id != id);
    if is_missing {
        let warning = format!("`preauthkeys list` has no key with id {id}; nothing was changed");
        context.warn(&[warning]);
    }
    Ok(is_missing)
}

async fn create(mut args: CreateArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    args.tags.retain(|tag| !tag.is_empty());
    let user = match &args.user {
        Some(user) => Some(users::find_id(context.api()?, user).await?),
        None => None,
    };
    let body = CreateRequest {
        user: user.map(Into::into),
        reusable: Some(args.reusable),
        ephemeral: Some(args.ephemeral),
        preapproved: Some(args.preapproved),
        expiration: None,
        lifetime_ms: Some(time::lifetime_ms(args.expiration)),
        acl_tags: Some(args.tags),
        description: args.description,
    };
    let call = CREATE_PRE_AUTH_KEY.call([]);
    let key = context.api()?.send(call, &body).await?.pre_auth_key;
    if let Some(warning) = time::zero_lifetime_warning(args.expiration) {
        context.warn(&[warning]);
    } else {
        context.out.hint(&format!(
            "The key is valid for {}, until {}, and registers {}.",
            time::duration(args.expiration),
            time::shown(key.expiration),
            if key.reusable { "any number of nodes" } else { "one node" },
        ));
    }
    if key.user.as_ref().is_some_and(|user| !user.suspended_by.is_empty()) {
        context.warn(&["the key registers no node while its user is suspended".to_owned()]);
    }
    context.out.result(&key.key, &key)
}

async fn list(
    names: &[String],
    user: Option<String>,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let mut call = LIST_PRE_AUTH_KEYS.call([]);
    if let Some(user) = &user {
        call = call.query("user", users::find_id(context.api()?, user).await?);
    }
    context.api()?;
    // Scripts that were written for headscale count the columns.
    let has_details = !context.is_headscale() && user.is_none();
    let call = call.optional_query("details", has_details.then_some(true));
    let mut keys = context.api()?.call(call).await?.pre_auth_keys;
    KEYS.retain(&mut keys, names)?;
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
    for key in &keys {
        table.row([
            key.id.to_string().into(),
            key.key.as_str().into(),
            key.reusable.into(),
            key.ephemeral.into(),
            match has_details && key.reusable {
                // Only a key for one node is used up.
                true => "-".into(),
                false => key.used.into(),
            },
            match key.revoked && !context.is_headscale() {
                true => Cell::status("revoked", false),
                false if key.stopped.is_some() => Cell::status("stopped", false),
                false => time::expiry(key.expiration, "-"),
            },
            time::shown(key.created_at).into(),
            match user {
                Some(_) => key.acl_tags.join(",").into(),
                None => owner(key).into(),
            },
        ]);
    }
    table.optional_column("Preapproved", &keys, |key| {
        if key.preapproved { "true" } else { "" }.to_owned()
    });
    if has_details {
        table.wide_only(&["Created", "Creator"]);
        table.optional_column("Creator", &keys, |key| key.creator.clone().unwrap_or_default());
        table.optional_column("Description", &keys, |key| key.description.clone());
    }
    context.warn(&Vec::from_iter(keys.iter().filter_map(|key| key.stopped.clone())));
    context.out.list(&table, &keys)
}

/// Returns the tags of a key, or else its user, or else a dash.
fn owner(key: &PreAuthKeyJson) -> String {
    match &key.user {
        _ if !key.acl_tags.is_empty() => key.acl_tags.join("\n"),
        Some(user) => user.name.clone(),
        None => "-".to_owned(),
    }
}

/// Returns the ID of each key, and its name for messages.
async fn find(api: &ApiClient, which: &KeyArgs) -> anyhow::Result<Vec<(u64, String)>> {
    if let Some(id) = which.id {
        return Ok(vec![(id, id.to_string())]);
    }
    let mut keys = api.call(LIST_PRE_AUTH_KEYS.call([])).await?.pre_auth_keys;
    let is_description = |text: &String| keys.iter().all(|key| !KEYS.is_id_of(key, text));
    if let Some(user) = &which.user
        && which.keys.iter().any(is_description)
    {
        let id = users::find_id(api, user).await?;
        keys.retain(|key| key.user.as_ref().is_some_and(|user| user.id == id));
    }
    which
        .keys
        .iter()
        .map(|text| KEYS.find(&keys, text).map(|key| (key.id, key.key.clone())))
        .collect()
}

//! The `apikeys` commands.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::{Args, Subcommand};
use hydrascale_api_types::apikeys::{
    CREATE_API_KEY, CREATE_SIGN_IN_LINK, CreateRequest, DELETE_API_KEY, EXPIRE_API_KEY,
    ExpireRequest, LIST_API_KEYS,
};
use hydrascale_api_types::users::LIST_USERS;
use hydrascale_api_types::{ApiKeyJson, IdText};

use super::nodes::if_allowed;
use super::users::label;
use crate::client::ApiClient;
use crate::context::Context;
use crate::lockout::caller_last;
use crate::table::{Cell, Table};
use crate::targets::{Kind, Target, for_each, is_key};
use crate::time;

const KEYS: Kind<ApiKeyJson> = Kind {
    noun: "API key",
    command: "apikeys",
    has_id: |key, text| text.parse::<u64>() == Ok(key.id) || is_key(&key.prefix, text),
    name: |key| key.description.as_str(),
};

/// The `apikeys` commands.
#[derive(Debug, Subcommand)]
pub enum ApikeysCommand {
    /// Create an API key; it is shown only once
    Create {
        /// Same as --description
        #[arg(conflicts_with = "description")]
        name: Option<String>,
        /// When the key expires, such as 12h, 90d or 2027-01-31
        #[arg(short, long, default_value = "90d")]
        #[arg(value_name = "TIME", value_parser = time::parse_lifetime)]
        expiration: Duration,
        /// Limit the key to these scopes, such as all:read, devices:core, auth_keys or
        /// policy_file:read; add user:ID or tag:NAME to limit it to their nodes and pre-auth keys
        /// [default: your own permissions, without cluster:secrets]
        #[arg(long = "scope", value_name = "SCOPE", value_delimiter = ',')]
        scopes: Vec<String>,
        /// Purpose of the key, shown in lists
        #[arg(long)]
        description: Option<String>,
    },
    /// Print a one-time sign-in link for the console
    Link {
        /// How long the link is valid
        #[arg(short, long, default_value = "5m")]
        #[arg(value_name = "TIME", value_parser = time::parse_lifetime)]
        expiration: Duration,
        /// Limit the session to these scopes, as for `apikeys create`
        #[arg(long = "scope", value_name = "SCOPE", value_delimiter = ',')]
        scopes: Vec<String>,
    },
    /// List API keys
    List {
        /// Show only the keys with these IDs, prefixes or descriptions
        #[arg(value_name = "KEY")]
        names: Vec<String>,
    },
    /// Expire API keys now
    Expire(KeyArgs),
    /// Delete API keys
    Delete(KeyArgs),
}

/// Selection of API keys.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct KeyArgs {
    /// Whole keys, or their IDs, prefixes or descriptions
    #[arg(value_name = "KEY")]
    keys: Vec<String>,
    /// Prefix of the key, as shown by `apikeys list`
    #[arg(short, long)]
    prefix: Option<String>,
    /// ID of the key
    #[arg(short, long)]
    id: Option<u64>,
}

impl Target for ApiKeyJson {
    fn error_label(&self) -> String {
        format!("ID {}", self.id)
    }
}

/// Runs a command of this group.
pub async fn run(command: ApikeysCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    match command {
        ApikeysCommand::Create { name, expiration, scopes, description } => {
            let body = CreateRequest {
                expiration: None,
                lifetime_ms: Some(time::lifetime_ms(expiration)),
                scopes: Some(scopes.into_iter().collect()),
                description: description.or(name),
            };
            let created = context.api()?.send(CREATE_API_KEY.call([]), &body).await?;
            context.warn(&created.warnings);
            context.warn(time::zero_lifetime_warning(expiration).as_slice());
            context.out.result(&created.api_key, &created.api_key)
        }
        ApikeysCommand::Link { expiration, scopes } => {
            let body = CreateRequest {
                lifetime_ms: Some(time::lifetime_ms(expiration)),
                scopes: Some(scopes.into_iter().collect()),
                ..CreateRequest::default()
            };
            let call = CREATE_SIGN_IN_LINK.call([]);
            let link = context.api()?.send(call, &body).await?;
            context.out.result(&link.url, &link)
        }
        ApikeysCommand::List { names } => list(&names, context).await,
        // These flags need no permission to list the keys.
        ApikeysCommand::Expire(KeyArgs { keys, prefix, id }) if keys.is_empty() => {
            expire(ExpireRequest { prefix, id: id.map(IdText::from) }, "Key expired", context).await
        }
        ApikeysCommand::Delete(KeyArgs { prefix: Some(prefix), .. }) => {
            delete(&prefix, "Key deleted", context).await
        }
        ApikeysCommand::Expire(which) => {
            let keys = find(context.api()?, which).await?;
            let body = |id: u64| ExpireRequest { prefix: None, id: Some(IdText::from(id)) };
            let keys = caller_last(keys, context, async |api, key| {
                Ok(api.dry_run(&EXPIRE_API_KEY.call([]), &body(key.id)).await?)
            })
            .await?;
            for_each(keys, context, async |key, context| {
                expire(body(key.id), &format!("Expired API key {}", key.prefix), context).await
            })
            .await
        }
        ApikeysCommand::Delete(which) => {
            let keys = find(context.api()?, which).await?;
            let keys = caller_last(keys, context, async |api, key| {
                Ok(api.preview(DELETE_API_KEY.call([&key.prefix])).await?)
            })
            .await?;
            for_each(keys, context, async |key, context| {
                let sentence =
                    context.wording(format!("Deleted API key {}", key.prefix), "Key deleted");
                delete(&key.prefix, &sentence, context).await
            })
            .await
        }
    }
}

async fn expire(
    body: ExpireRequest,
    sentence: &str,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let answer = context.api()?.send(EXPIRE_API_KEY.call([]), &body).await?;
    context.warn(&answer.warnings);
    context.out.result(sentence, &answer)
}

async fn delete(prefix: &str, sentence: &str, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let answer = context.api()?.call(DELETE_API_KEY.call([&prefix])).await?;
    context.warn(&answer.warnings);
    context.out.result(sentence, &answer)
}

async fn list(names: &[String], context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let mut keys = context.api()?.call(LIST_API_KEYS.call([])).await?.api_keys;
    KEYS.retain(&mut keys, names)?;
    // The use of a key must not change the table that scripts for headscale read.
    let shows_use = !context.is_headscale();
    let has_more = |key: &ApiKeyJson| {
        !key.scopes.is_empty() || shows_use && (key.user_id.is_some() || key.last_seen.is_some())
    };
    let columns = if shows_use && keys.iter().any(|key| !key.description.is_empty()) {
        8
    } else if keys.iter().any(has_more) {
        7
    } else {
        4
    };
    let header =
        ["ID", "Prefix", "Expiration", "Created", "Last used", "Scopes", "User", "Description"];
    let mut table = Table::new(&header[..columns]);
    table.wide_only(&["Created"]);
    let users = match keys.iter().any(|key| key.user_id.is_some()) {
        true => if_allowed(context.api()?, LIST_USERS.call([])).await?.map(|list| list.users),
        false => None,
    };
    let users = BTreeMap::from_iter(users.iter().flatten().map(|user| (user.id.to_string(), user)));
    let user_name = |id: &String| users.get(id).map_or_else(|| id.clone(), |user| label(user));
    for key in &keys {
        let user = key.user_id.as_ref().and_then(|id| users.get(id));
        let cells = [
            key.id.to_string().into(),
            key.prefix.as_str().into(),
            match shows_use && user.is_some_and(|user| !user.suspended_by.is_empty()) {
                true => Cell::status("stopped", false),
                false => time::expiry(key.expiration, "-"),
            },
            time::shown(key.created_at).into(),
            time::shown(key.last_seen).into(),
            scopes(key).into(),
            key.user_id.as_ref().map(user_name).unwrap_or_default().into(),
            key.description.as_str().into(),
        ];
        table.row(cells.into_iter().take(columns));
    }
    context.out.list(&table, &keys)
}

/// A key without scopes has the scope `all`, as far as the role of its user allows.
fn scopes(key: &ApiKeyJson) -> String {
    match (key.scopes.as_slice(), &key.user_id) {
        ([], None) => "all".to_owned(),
        ([], Some(_)) => "by the user's role".to_owned(),
        (scopes, _) => scopes.join(", "),
    }
}

async fn find(api: &ApiClient, mut which: KeyArgs) -> anyhow::Result<Vec<ApiKeyJson>> {
    let mut keys = api.call(LIST_API_KEYS.call([])).await?.api_keys;
    if let Some(id) = which.id {
        keys.retain(|key| key.id == id);
        which.keys.push(id.to_string());
    }
    which.keys.iter().map(|text| KEYS.find(&keys, text).cloned()).collect()
}

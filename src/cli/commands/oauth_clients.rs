//! The `oauth-clients` commands.

use anyhow::ensure;
use clap::{Args, Subcommand};
use hydrascale_api_types::creators::ROTATE_CLIENT_SECRET;
use hydrascale_api_types::v2::OWN_TAILNET;
use hydrascale_api_types::v2::keys::{
    CREATE_KEY, DELETE_KEY, GET_KEY, KeyJson, KeyRequest, LIST_KEYS, UPDATE_KEY,
};
use hydrascale_config::OutputForm;
use hydrascale_state::secret::PREFIX_DIGITS;

use super::users::find_id;
use crate::args::without_empty;
use crate::client::ApiClient;
use crate::context::Context;
use crate::lockout::caller_last;
use crate::table::Table;
use crate::targets::{Kind, for_each};
use crate::time;
use crate::value::Value;

/// Key type of OAuth clients.
const KEY_TYPE: &str = "client";

const CLIENTS: Kind<KeyJson> = Kind {
    noun: "OAuth client",
    command: "oauth-clients",
    has_id: |key, text| key.id == text,
    name: |key| key.description.as_str(),
};

/// The `oauth-clients` commands.
#[derive(Debug, Subcommand)]
pub enum OauthClientsCommand {
    /// Create an OAuth client; its secret is shown only once
    Create {
        /// Same as --description
        #[arg(conflicts_with = "description")]
        name: Option<String>,
        /// Scope of the client, such as auth_keys, devices:core or all:read; can be repeated
        #[arg(short, long = "scope", value_name = "SCOPE", value_delimiter = ',', required = true)]
        scopes: Vec<String>,
        /// Tag that the client can give to nodes, required for auth_keys and devices:core; can be
        /// repeated
        #[arg(short, long = "tag", value_name = "TAG", value_delimiter = ',')]
        tags: Vec<String>,
        /// Purpose of the client, at most 50 characters
        #[arg(short, long)]
        description: Option<String>,
        /// User (ID or name) who gets the secret and is responsible for the client; only over the
        /// local socket [default: you]
        #[arg(long)]
        user: Option<String>,
    },
    /// List OAuth clients
    List {
        /// Show only the clients with these IDs or descriptions
        #[arg(value_name = "NAME")]
        names: Vec<String>,
    },
    /// Update OAuth clients; their secrets remain valid
    Update {
        /// Clients to change.
        #[command(flatten)]
        which: ClientArgs,
        /// Properties to change.
        #[command(flatten)]
        changes: Changes,
    },
    /// Replace the secret of an OAuth client and revoke its tokens; the new secret is shown only
    /// once
    Rotate(ClientArgs),
    /// Delete OAuth clients and their tokens
    Delete(ClientArgs),
}

/// Selection of OAuth clients or federated identities.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct ClientArgs {
    /// Client IDs or descriptions
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    /// Client ID, as an alternative to the argument
    #[arg(short, long)]
    id: Option<String>,
}

impl ClientArgs {
    /// Returns the client IDs. Only a description needs permission to list the keys.
    pub(super) async fn ids(
        self,
        kind: &Kind<KeyJson>,
        key_type: &str,
        context: &mut Context<'_, '_>,
    ) -> anyhow::Result<Vec<String>> {
        let is_id = |text: &String| {
            text.len() == PREFIX_DIGITS && text.chars().all(|c| c.is_ascii_hexdigit())
        };
        if self.names.iter().all(is_id) {
            return Ok(self.names.into_iter().chain(self.id).collect());
        }
        let keys = list_of_type(context, key_type).await?;
        self.names.iter().map(|text| kind.find(&keys, text).map(|key| key.id.clone())).collect()
    }
}

/// Returns the description of a client, or else its ID.
pub(super) fn label(key: &KeyJson) -> &str {
    if key.description.is_empty() { &key.id } else { &key.description }
}

/// New properties of an OAuth client.
#[derive(Clone, Debug, Args)]
#[group(required = true, multiple = true)]
pub struct Changes {
    /// Complete list of scopes, separated by commas
    #[arg(short, long = "scope", value_name = "SCOPE", value_delimiter = ',')]
    scopes: Option<Vec<String>>,
    /// Complete list of tags, separated by commas; "" for none
    #[arg(short, long = "tag", value_name = "TAG", value_delimiter = ',')]
    tags: Option<Vec<String>>,
    /// Purpose of the client, at most 50 characters
    #[arg(short, long)]
    description: Option<String>,
}

impl Changes {
    fn into_request(self, old: KeyJson) -> KeyRequest {
        KeyRequest {
            key_type: Some(KEY_TYPE.to_owned()),
            scopes: Some(self.scopes.map_or(old.scopes, without_empty)),
            tags: Some(self.tags.map_or(old.tags, without_empty)),
            description: self.description.or(Some(old.description)),
            ..KeyRequest::default()
        }
    }
}

/// Runs a command of this group.
pub async fn run(
    command: OauthClientsCommand,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    context.api()?;
    // headscale 0.29 lacks these commands, so their output has only one form.
    context.out.set_form(OutputForm::RestApi);
    match command {
        OauthClientsCommand::Create { name, scopes, tags, description, user } => {
            let request = KeyRequest {
                key_type: Some(KEY_TYPE.to_owned()),
                scopes: Some(scopes),
                tags: Some(tags),
                description: description.or(name),
                ..KeyRequest::default()
            };
            create(request, user.as_deref(), context).await
        }
        OauthClientsCommand::List { names } => list(&names, context).await,
        OauthClientsCommand::Update { which, changes } => {
            let ids = which.ids(&CLIENTS, KEY_TYPE, context).await?;
            let ids = caller_last(ids, context, async |api, id| {
                let body = changes.clone().into_request(get(api, id).await?);
                Ok(api.dry_run(&UPDATE_KEY.call([&OWN_TAILNET, id]), &body).await?)
            })
            .await?;
            for_each(ids, context, async |id, context| update(context, &id, changes.clone()).await)
                .await
        }
        OauthClientsCommand::Rotate(which) => {
            let ids = which.ids(&CLIENTS, KEY_TYPE, context).await?;
            let ids = caller_last(ids, context, async |api, id| {
                Ok(api.preview(ROTATE_CLIENT_SECRET.call([id])).await?)
            })
            .await?;
            for_each(ids, context, async |id, context| {
                let answer = context.api()?.call(ROTATE_CLIENT_SECRET.call([&id])).await?;
                context.out.result(&answer.key, &answer)
            })
            .await
        }
        OauthClientsCommand::Delete(which) => {
            let ids = which.ids(&CLIENTS, KEY_TYPE, context).await?;
            let ids = order_deletions(ids, context).await?;
            for_each(ids, context, async |id, context| delete(context, &id).await).await
        }
    }
}

async fn create(
    mut body: KeyRequest,
    user: Option<&str>,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    if let Some(user) = user {
        body.creator_id = Some(find_id(context.api()?, user).await?);
    }
    let made = context.api()?.send(CREATE_KEY.call([&OWN_TAILNET]), &body).await?;
    context.warn(&made.warnings);
    let text = format!(
        "OAuth client {} created.\nSecret (shown once, store it now): {}",
        made.id,
        made.key.as_deref().unwrap_or_default()
    );
    context.out.result(&text, &made)
}

/// Orders OAuth clients or federated identities so that the caller's own is deleted last.
pub(super) async fn order_deletions(
    ids: Vec<String>,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<Vec<String>> {
    caller_last(ids, context, async |api, id| {
        Ok(api.preview(DELETE_KEY.call([&OWN_TAILNET, id])).await?)
    })
    .await
}

async fn delete(context: &mut Context<'_, '_>, id: &str) -> anyhow::Result<()> {
    let key = get(context.api()?, id).await?;
    let answer = context.api()?.call(DELETE_KEY.call([&OWN_TAILNET, &id])).await?;
    context.warn(&answer.warnings);
    let text = context.wording(
        format!("Deleted OAuth client {}", label(&key)),
        &format!("OAuth client {id} deleted"),
    );
    context.out.result(&text, &Value::object(&[("id", id)]))
}

async fn get(api: &ApiClient, id: &str) -> anyhow::Result<KeyJson> {
    let call = GET_KEY.call([&OWN_TAILNET, &id]);
    let key = api.call(call).await?;
    ensure!(
        key.key_type == KEY_TYPE,
        "{id} is not the id of an OAuth client: see `oauth-clients list`"
    );
    Ok(key)
}

async fn update(context: &mut Context<'_, '_>, id: &str, changes: Changes) -> anyhow::Result<()> {
    let body = changes.into_request(get(context.api()?, id).await?);
    let call = UPDATE_KEY.call([&OWN_TAILNET, &id]);
    let changed = context.api()?.send(call, &body).await?;
    context.warn(&changed.warnings);
    let text = format!("Updated OAuth client {}", label(&changed));
    context.out.result(&text, &changed)
}

async fn list(names: &[String], context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let mut clients = list_of_type(context, KEY_TYPE).await?;
    CLIENTS.retain(&mut clients, names)?;
    let mut table = Table::new(&["ID", "Scopes", "Tags", "Description", "Created"]);
    // A table wraps only at spaces.
    let separator = if context.out.table_style().is_wide { "," } else { ", " };
    for client in &clients {
        table.row([
            client.id.as_str().into(),
            client.scopes.join(separator).into(),
            client.tags.join(separator).into(),
            client.description.as_str().into(),
            time::shown(client.created).into(),
        ]);
    }
    add_details(&mut table, &clients);
    context.warn(&Vec::from_iter(clients.iter().flat_map(|client| client.warnings.clone())));
    context.out.list(&table, &clients)
}

/// Returns the keys of a type, with creator and last use unless scripts expect headscale's results.
pub(crate) async fn list_of_type(
    context: &mut Context<'_, '_>,
    key_type: &str,
) -> anyhow::Result<Vec<KeyJson>> {
    let details = (!context.is_headscale()).then_some("true");
    let call = LIST_KEYS.call([&OWN_TAILNET]).optional_query("details", details);
    let mut keys = context.api()?.call(call).await?.keys;
    keys.retain(|key| key.key_type == key_type);
    Ok(keys)
}

/// Adds the columns for creator and last use.
pub(crate) fn add_details(table: &mut Table, keys: &[KeyJson]) {
    table.optional_column("Creator", keys, |key| key.creator.clone().unwrap_or_default());
    table.optional_column("Last used", keys, |key| match key.last_used {
        None if key.creator.is_some() => "never".to_owned(),
        at => time::shown(at),
    });
}

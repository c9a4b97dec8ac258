//! The `oauth-clients` commands.

use anyhow::ensure;
use clap::Subcommand;
use hydrascale_config::OutputForm;
use serde_json::json;

use super::client::escape;
use super::context::Context;
use super::table::Table;
use super::time;
use super::value::Value;

const KEYS: &str = "/api/v2/tailnet/-/keys";

#[derive(Debug, Subcommand)]
pub(super) enum OauthClientsCommand {
    /// Create an OAuth client; its secret is shown only once
    #[command(visible_aliases = ["c", "new"])]
    Create {
        /// Scope of the client, such as auth_keys, devices:core or all:read; can be repeated
        #[arg(
            short,
            long = "scope",
            value_name = "SCOPE",
            value_delimiter = ',',
            required = true
        )]
        scopes: Vec<String>,
        /// Tag that the client can give to nodes, required for auth_keys and devices:core; can be
        /// repeated
        #[arg(short, long = "tag", value_name = "TAG", value_delimiter = ',')]
        tags: Vec<String>,
        /// Purpose of the client, at most 50 characters
        #[arg(short, long)]
        description: Option<String>,
    },
    /// List OAuth clients
    #[command(visible_aliases = ["ls", "show"])]
    List,
    /// Delete an OAuth client and its tokens
    #[command(visible_aliases = ["remove", "del"])]
    Delete {
        /// Id of the client
        #[arg(short, long)]
        id: String,
    },
}

pub(super) async fn run(
    command: OauthClientsCommand,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    context.api()?;
    // headscale 0.29 lacks these commands, so their output has only one form.
    context.out.set_form(OutputForm::RestApi);
    match command {
        OauthClientsCommand::Create {
            scopes,
            tags,
            description,
        } => {
            let body = json!({
                "keyType": "client", "scopes": scopes, "tags": tags, "description": description,
            });
            let made = context.api()?.post(KEYS, body).await?;
            let text = format!(
                "OAuth client {} created.\nSecret (shown once, store it now): {}",
                made.text("id"),
                made.text("key")
            );
            context.out.result(&text, &made)
        }
        OauthClientsCommand::List => list(context).await,
        OauthClientsCommand::Delete { id } => {
            let path = format!("{KEYS}/{}", escape(&id));
            let key = context.api()?.get(&path).await?;
            ensure!(
                is_client(&key),
                "{id} is not the id of an OAuth client: see `oauth-clients list`"
            );
            context.api()?.delete(&path).await?;
            context.out.result(
                &format!("OAuth client {id} deleted"),
                &Value::object(&[("id", &id)]),
            )
        }
    }
}

async fn list(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let answer = context.api()?.get(KEYS).await?;
    let mut clients = answer.get("keys").items().to_vec();
    clients.retain(is_client);
    let mut table = Table::new(&["ID", "Scopes", "Tags", "Description", "Created"]);
    for client in &clients {
        table.row([
            client.text("id").into(),
            client.texts("scopes").join(",").into(),
            client.texts("tags").join(",").into(),
            client.text("description").into(),
            time::shown(client, "created").into(),
        ]);
    }
    context.out.list(&table, &Value::List(clients))
}

fn is_client(key: &Value) -> bool {
    key.text("keyType") == "client"
}

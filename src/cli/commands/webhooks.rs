//! The `webhooks` commands.

use anyhow::bail;
use clap::Subcommand;
use hydrascale_api_types::v2::OWN_TAILNET;
use hydrascale_api_types::v2::webhooks::{
    CREATE_WEBHOOK, CreateRequest, DELETE_WEBHOOK, LIST_WEBHOOKS, ROTATE_SECRET, TEST_WEBHOOK,
    UPDATE_WEBHOOK, UpdateRequest, WebhookJson,
};

use crate::client::ApiClient;
use crate::context::Context;
use crate::table::Table;

/// The `webhooks` commands.
#[derive(Debug, Subcommand)]
pub enum WebhooksCommand {
    /// Create a webhook and print the secret of its signatures
    Create {
        /// URL that receives the events
        url: String,
        /// Event types or categories, separated by commas
        #[arg(long, value_delimiter = ',', default_value = "categoryTailnetManagement")]
        events: Vec<String>,
        /// Send chat messages for slack, mattermost, googlechat or discord
        #[arg(long)]
        provider: Option<String>,
    },
    /// List webhooks and the lengths of their queues
    #[command(visible_aliases = ["ls", "show"])]
    List,
    /// Replace the events that a webhook receives
    Update {
        /// URL or id of the webhook
        webhook: String,
        /// Complete list of event types or categories, separated by commas
        #[arg(long, value_delimiter = ',', required = true)]
        events: Vec<String>,
    },
    /// Send a test event
    Test {
        /// URL or id of the webhook
        webhook: String,
    },
    /// Replace the secret of a webhook and print the new one
    Rotate {
        /// URL or id of the webhook
        webhook: String,
    },
    /// Delete a webhook and its undelivered events
    #[command(visible_aliases = ["remove", "del"])]
    Delete {
        /// URL or id of the webhook
        webhook: String,
    },
}

/// Runs a command of this group.
pub async fn run(command: WebhooksCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let api = context.api()?;
    match command {
        WebhooksCommand::Create { url, events, provider } => {
            let body = CreateRequest {
                endpoint_url: Some(url),
                provider_type: provider,
                subscriptions: Some(events),
            };
            let answer = api.send(CREATE_WEBHOOK.call([&OWN_TAILNET]), &body).await?;
            context.out.result(answer.secret.as_deref().unwrap_or_default(), &answer)
        }
        WebhooksCommand::List => {
            let webhooks = api.call(LIST_WEBHOOKS.call([&OWN_TAILNET])).await?.webhooks;
            context.out.list(&table(&webhooks), &webhooks)
        }
        WebhooksCommand::Update { webhook, events } => {
            let id = find_id(api, &webhook).await?;
            let body = UpdateRequest { subscriptions: Some(events) };
            let answer = api.send(UPDATE_WEBHOOK.call([&id]), &body).await?;
            context.out.result("Webhook updated", &answer)
        }
        WebhooksCommand::Test { webhook } => {
            let id = find_id(api, &webhook).await?;
            let answer = api.call(TEST_WEBHOOK.call([&id])).await?;
            context.out.result("Test event queued", &answer)
        }
        WebhooksCommand::Rotate { webhook } => {
            let id = find_id(api, &webhook).await?;
            let answer = api.call(ROTATE_SECRET.call([&id])).await?;
            context.out.result(answer.secret.as_deref().unwrap_or_default(), &answer)
        }
        WebhooksCommand::Delete { webhook } => {
            let id = find_id(api, &webhook).await?;
            let answer = api.call(DELETE_WEBHOOK.call([&id])).await?;
            context.out.result("Webhook deleted", &answer)
        }
    }
}

/// Returns the id of the webhook with this URL or id.
async fn find_id(api: &ApiClient, text: &str) -> anyhow::Result<String> {
    if text.parse::<u64>().is_ok() {
        return Ok(text.to_owned());
    }
    let mut webhooks = api.call(LIST_WEBHOOKS.call([&OWN_TAILNET])).await?.webhooks;
    webhooks.retain(|webhook| webhook.endpoint_url == text);
    // The errors omit the URL, which can contain a secret.
    match webhooks.as_slice() {
        [webhook] => Ok(webhook.endpoint_id.clone()),
        [] => bail!("there is no webhook with this URL: see `webhooks list`"),
        several => {
            bail!("{} webhooks have this URL: use an id from `webhooks list`", several.len())
        }
    }
}

fn table(webhooks: &[WebhookJson]) -> Table {
    let mut table = Table::new(&["ID", "URL", "Provider", "Queued", "Events"]);
    for webhook in webhooks {
        table.row([
            webhook.endpoint_id.as_str().into(),
            webhook.endpoint_url.as_str().into(),
            webhook.provider_type.as_str().into(),
            webhook.queued_events.to_string().into(),
            webhook.subscriptions.join(", ").into(),
        ]);
    }
    table
}

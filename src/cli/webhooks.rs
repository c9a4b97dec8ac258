//! The `webhooks` commands.

use clap::Subcommand;
use hydrascale_api_types::v2::OWN_TAILNET;
use hydrascale_api_types::v2::webhooks::{
    CREATE_WEBHOOK, CreateRequest, DELETE_WEBHOOK, LIST_WEBHOOKS, ROTATE_SECRET, TEST_WEBHOOK,
    UPDATE_WEBHOOK, UpdateRequest, WebhookJson,
};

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
        #[arg(
            long,
            value_delimiter = ',',
            default_value = "categoryTailnetManagement"
        )]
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
        /// ID of the webhook
        id: u64,
        /// Complete list of event types or categories, separated by commas
        #[arg(long, value_delimiter = ',', required = true)]
        events: Vec<String>,
    },
    /// Send a test event
    Test {
        /// ID of the webhook
        id: u64,
    },
    /// Replace the secret of a webhook and print the new one
    Rotate {
        /// ID of the webhook
        id: u64,
    },
    /// Delete a webhook and its undelivered events
    #[command(visible_aliases = ["remove", "del"])]
    Delete {
        /// ID of the webhook
        id: u64,
    },
}

/// Runs a command of this group.
pub async fn run(command: WebhooksCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let api = context.api()?;
    match command {
        WebhooksCommand::Create {
            url,
            events,
            provider,
        } => {
            let body = CreateRequest {
                endpoint_url: Some(url),
                provider_type: provider,
                subscriptions: Some(events),
            };
            let answer = api.send(CREATE_WEBHOOK.call([&OWN_TAILNET]), &body).await?;
            context
                .out
                .result(answer.secret.as_deref().unwrap_or_default(), &answer)
        }
        WebhooksCommand::List => {
            let webhooks = api.call(LIST_WEBHOOKS.call([&OWN_TAILNET])).await?.webhooks;
            context.out.list(&table(&webhooks), &webhooks)
        }
        WebhooksCommand::Update { id, events } => {
            let body = UpdateRequest {
                subscriptions: Some(events),
            };
            let answer = api.send(UPDATE_WEBHOOK.call([&id]), &body).await?;
            context.out.result("Webhook updated", &answer)
        }
        WebhooksCommand::Test { id } => {
            let answer = api.call(TEST_WEBHOOK.call([&id])).await?;
            context.out.result("Test event queued", &answer)
        }
        WebhooksCommand::Rotate { id } => {
            let answer = api.call(ROTATE_SECRET.call([&id])).await?;
            context
                .out
                .result(answer.secret.as_deref().unwrap_or_default(), &answer)
        }
        WebhooksCommand::Delete { id } => {
            let answer = api.call(DELETE_WEBHOOK.call([&id])).await?;
            context.out.result("Webhook deleted", &answer)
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

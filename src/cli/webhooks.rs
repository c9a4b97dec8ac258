//! The `webhooks` commands.

use clap::Subcommand;
use serde_json::json;

use super::context::Context;
use super::table::Table;
use super::value::Value;

const ALL: &str = "/api/v2/tailnet/-/webhooks";
const ONE: &str = "/api/v2/webhooks";

#[derive(Debug, Subcommand)]
pub(super) enum WebhooksCommand {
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

pub(super) async fn run(
    command: WebhooksCommand,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let api = context.api()?;
    match command {
        WebhooksCommand::Create {
            url,
            events,
            provider,
        } => {
            let body =
                json!({ "endpointUrl": url, "subscriptions": events, "providerType": provider });
            let answer = api.post(ALL, body).await?;
            context.out.result(&answer.text("secret"), &answer)
        }
        WebhooksCommand::List => {
            let answer = api.get(ALL).await?;
            let webhooks = answer.get("webhooks");
            context.out.list(&table(webhooks), webhooks)
        }
        WebhooksCommand::Test { id } => {
            let answer = api.post(&format!("{ONE}/{id}/test"), json!({})).await?;
            context.out.result("Test event queued", &answer)
        }
        WebhooksCommand::Rotate { id } => {
            let answer = api.post(&format!("{ONE}/{id}/rotate"), json!({})).await?;
            context.out.result(&answer.text("secret"), &answer)
        }
        WebhooksCommand::Delete { id } => {
            let answer = api.delete(&format!("{ONE}/{id}")).await?;
            context.out.result("Webhook deleted", &answer)
        }
    }
}

fn table(webhooks: &Value) -> Table {
    let mut table = Table::new(&["ID", "URL", "Provider", "Queued", "Events"]);
    for webhook in webhooks.items() {
        let keys = ["endpointId", "endpointUrl", "providerType", "queuedEvents"];
        let texts = keys.map(|key| webhook.text(key)).into_iter();
        let events = webhook.texts("subscriptions").join(", ");
        table.row(texts.chain([events]).map(Into::into));
    }
    table
}

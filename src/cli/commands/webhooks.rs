//! The `webhooks` commands.

mod test_event;

use clap::Subcommand;
use hydrascale_api_types::v2::OWN_TAILNET;
use hydrascale_api_types::v2::webhooks::{
    CREATE_WEBHOOK, CreateRequest, DELETE_WEBHOOK, LIST_WEBHOOKS, ROTATE_SECRET, UPDATE_WEBHOOK,
    UpdateRequest, WebhookJson,
};

use crate::client::ApiClient;
use crate::context::Context;
use crate::table::{Table, or_empty};
use crate::targets::{Kind, Reference, for_each};

pub use self::test_event::TestArgs;

const WEBHOOKS: Kind<WebhookJson> = Kind {
    noun: "webhook",
    command: "webhooks",
    has_id: |webhook, text| webhook.endpoint_id == text,
    name: |webhook| webhook.endpoint_url.as_str(),
};

/// The `webhooks` commands.
#[derive(Debug, Subcommand)]
pub enum WebhooksCommand {
    /// Create a webhook and print its signing secret
    Create {
        /// URL that receives the events
        #[arg(required_unless_present = "url_flag")]
        url: Option<String>,
        /// The URL, as an alternative to the argument
        #[arg(long = "url", value_name = "URL", conflicts_with = "url")]
        url_flag: Option<String>,
        /// Event types or categories, separated by commas
        #[arg(long, value_delimiter = ',', default_value = "categoryTailnetManagement")]
        events: Vec<String>,
        /// Send chat messages for slack, mattermost, googlechat or discord
        #[arg(long)]
        provider: Option<String>,
    },
    /// List webhooks and their queue lengths
    List {
        /// Show only the webhooks with these URLs or IDs
        #[arg(value_name = "WEBHOOK")]
        names: Vec<String>,
    },
    /// Replace the events that a webhook receives
    Update {
        /// URL or ID of the webhook
        webhook: String,
        /// Complete list of event types or categories, separated by commas
        #[arg(long, value_delimiter = ',', required = true)]
        events: Vec<String>,
    },
    /// Send a test event, and report whether it was delivered
    Test(TestArgs),
    /// Replace the secret of a webhook and print the new one
    Rotate {
        /// URL or ID of the webhook
        webhook: String,
    },
    /// Delete webhooks and their undelivered events
    Delete {
        /// URLs or IDs of the webhooks
        #[arg(required = true, value_name = "WEBHOOK")]
        names: Vec<String>,
    },
}

/// Runs a command of this group.
pub async fn run(command: WebhooksCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let api = context.api()?;
    match command {
        WebhooksCommand::Create { url, url_flag, events, provider } => {
            let body = CreateRequest {
                endpoint_url: url.or(url_flag),
                provider_type: provider,
                subscriptions: Some(events),
            };
            let answer = api.send(CREATE_WEBHOOK.call([&OWN_TAILNET]), &body).await?;
            context.out.result(answer.secret.as_deref().unwrap_or_default(), &answer)
        }
        WebhooksCommand::List { names } => {
            let mut webhooks = api.call(LIST_WEBHOOKS.call([&OWN_TAILNET])).await?.webhooks;
            WEBHOOKS.retain(&mut webhooks, &names)?;
            context.warn(&Vec::from_iter(webhooks.iter().filter_map(|one| one.paused.clone())));
            context.out.list(&table(&webhooks), &webhooks)
        }
        WebhooksCommand::Update { webhook, events } => {
            let id = find_id(api, &webhook).await?;
            let body = UpdateRequest { subscriptions: Some(events) };
            let answer = api.send(UPDATE_WEBHOOK.call([&id]), &body).await?;
            context.out.result(&format!("Updated webhook {id}"), &answer)
        }
        WebhooksCommand::Test(args) => test_event::run(args, context).await,
        WebhooksCommand::Rotate { webhook } => {
            let id = find_id(api, &webhook).await?;
            let answer = api.call(ROTATE_SECRET.call([&id])).await?;
            context.warn(answer.paused.as_slice());
            context.out.result(answer.secret.as_deref().unwrap_or_default(), &answer)
        }
        WebhooksCommand::Delete { names } => {
            let mut ids = Vec::new();
            for name in &names {
                ids.push(find_id(api, name).await?);
            }
            for_each(ids, context, async |id, context| {
                let answer = context.api()?.call(DELETE_WEBHOOK.call([&id])).await?;
                // The result omits the URL, which can contain a secret.
                context.out.result(&format!("Deleted webhook {id}"), &answer)
            })
            .await
        }
    }
}

/// Returns the id of the webhook with this URL or id.
async fn find_id(api: &ApiClient, text: &str) -> anyhow::Result<String> {
    if let Some(id) = Reference::of(text).number() {
        return Ok(id.to_string());
    }
    let webhooks = api.call(LIST_WEBHOOKS.call([&OWN_TAILNET])).await?.webhooks;
    Ok(WEBHOOKS.find(&webhooks, text)?.endpoint_id.clone())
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
    table.optional_column("Failure", webhooks, |webhook| or_empty(webhook.failure.as_ref()));
    table
}

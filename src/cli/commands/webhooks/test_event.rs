//! The command `webhooks test`.

use std::time::Duration;

use anyhow::ensure;
use clap::Args;
use hydrascale_api_types::v2::webhooks::{GET_WEBHOOK, TEST_WEBHOOK, WebhookJson};
use serde::Serialize;
use tokio::time::Instant;

use super::find_id;
use crate::context::Context;
use crate::time;

/// Time between two requests for the result.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Arguments of `webhooks test`.
#[derive(Debug, Args)]
pub struct TestArgs {
    /// URL or ID of the webhook
    webhook: String,
    /// Longest wait for the result
    #[arg(long, value_name = "DURATION", default_value = "15s", value_parser = time::parse_duration)]
    wait: Duration,
    /// Fail unless the event was delivered
    #[arg(long)]
    check: bool,
}

#[derive(Serialize)]
#[serde(tag = "result", rename_all = "lowercase")]
enum Outcome {
    Delivered,
    Failed { failure: String },
    Queued,
}

impl Outcome {
    fn of(webhook: WebhookJson) -> Self {
        match (webhook.paused, webhook.queued_events, webhook.failure) {
            (None, 0, _) => Self::Delivered,
            (Some(failure), ..) | (None, _, Some(failure)) => Self::Failed { failure },
            (None, _, None) => Self::Queued,
        }
    }

    fn sentence(&self) -> String {
        match self {
            Self::Delivered => "The test event was delivered".to_owned(),
            Self::Failed { failure } => format!("The test event was not delivered: {failure}"),
            Self::Queued => "The test event is still queued; see `webhooks list`".to_owned(),
        }
    }
}

pub(super) async fn run(args: TestArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let api = context.api()?;
    let id = find_id(api, &args.webhook).await?;
    let earlier_failure = api.call(GET_WEBHOOK.call([&id])).await?.failure;
    api.call(TEST_WEBHOOK.call([&id])).await?;
    let start = Instant::now();
    let outcome = loop {
        let webhook = api.call(GET_WEBHOOK.call([&id])).await?;
        // An earlier failure stays until the next attempt, which may succeed.
        let has_failed = webhook.failure.is_some() && webhook.failure != earlier_failure;
        let has_ended = webhook.queued_events == 0 || webhook.paused.is_some() || has_failed;
        if has_ended || start.elapsed() >= args.wait {
            break Outcome::of(webhook);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    context.out.result(&outcome.sentence(), &outcome)?;
    ensure!(!args.check || matches!(outcome, Outcome::Delivered), "the test has not succeeded");
    Ok(())
}

//! Taking over the credentials of a user who has lost rights.

use clap::Args;
use hydrascale_api_types::creators::{EntityJson, TAKE_OVER};
use hydrascale_api_types::log_streams::LIST_LOG_STREAMS;
use hydrascale_api_types::v2::webhooks::GET_WEBHOOK;
use serde::Serialize;

use crate::context::Context;

const DECLINED: &str = "Credential not taken over";

/// Flag of the commands that can stop credentials.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct TakeOverArgs {
    /// Replace and print the secrets of the OAuth clients and keys that stop; you become their holder
    #[arg(long)]
    take_over: bool,
}

/// Result of a command, with the secrets that it has replaced.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct WithSecrets<'a, T> {
    #[serde(flatten)]
    result: &'a T,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    taken_over: Vec<NewSecret>,
}

#[derive(Serialize)]
struct NewSecret {
    id: String,
    key: String,
}

/// Runs `credentials take-over` for one credential.
pub(super) async fn run(id: &str, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let question = question(id, context).await?;
    if !context.confirm(&question, DECLINED)? {
        return Ok(());
    }
    let answer = context.api()?.call(TAKE_OVER.call([&id])).await?;
    let text = if answer.key.is_empty() { format!("Took over {id}") } else { answer.key.clone() };
    context.out.result(&text, &answer)
}

/// A webhook or a stream keeps the URL that its former holder chose, so the new one must see it.
async fn question(id: &str, context: &mut Context<'_, '_>) -> anyhow::Result<String> {
    if let Some(name) = id.strip_prefix("stream:") {
        let streams = context.api()?.call(LIST_LOG_STREAMS.call([])).await?.streams;
        let stream = streams.iter().find(|stream| stream.name == name);
        let receiver = stream.map_or("nothing", |stream| &stream.summary);
        return Ok(format!("Take over {id}, which sends the audit log as {receiver}?"));
    }
    let Some(webhook) = id.strip_prefix("webhook:") else {
        return Ok(format!("Take over {id}, and replace its secret?"));
    };
    let url = context.api()?.call(GET_WEBHOOK.call([&webhook])).await?.endpoint_url;
    Ok(format!("Take over {id}, replace its secret, and send its events to {url}?"))
}

impl TakeOverArgs {
    /// Offers to take over the credentials that a command has stopped, and prints its result.
    pub(crate) async fn finish(
        self,
        (sentence, result): (&str, &impl Serialize),
        (stopped, warnings): (&[EntityJson], &[String]),
        context: &mut Context<'_, '_>,
    ) -> anyhow::Result<()> {
        let is_resolved = |warning: &&String| {
            let mut taken = stopped.iter().filter(|one| self.takes(&one.kind));
            taken.any(|one| warning.contains(&format!("take-over {}`", one.id)))
        };
        context.warn(&Vec::from_iter(warnings.iter().filter(|one| !is_resolved(one)).cloned()));
        let mut taken_over = Vec::new();
        // A failure must not lose the secrets that were already replaced.
        let outcome = self.take_over(stopped, &mut taken_over, context).await;
        let secrets =
            taken_over.iter().map(|new| format!("\nNew secret of {}: {}", new.id, new.key));
        let text = format!("{sentence}{}", String::from_iter(secrets));
        context.out.result(&text, &WithSecrets { result, taken_over })?;
        outcome
    }

    /// The URL of a webhook or a stream needs a look, so the flag does not cover them.
    fn takes(self, kind: &str) -> bool {
        self.take_over && !matches!(kind, "webhook" | "stream")
    }

    async fn take_over(
        self,
        stopped: &[EntityJson],
        taken_over: &mut Vec<NewSecret>,
        context: &mut Context<'_, '_>,
    ) -> anyhow::Result<()> {
        for EntityJson { id, kind, .. } in stopped.iter().filter(|one| one.kind != "join-token") {
            let is_wanted = if self.takes(kind) {
                true
            } else if context.shows_preview() && !context.skips_prompts() {
                let question = question(id, context).await?;
                context.out.confirm(&question)?
            } else {
                false
            };
            if is_wanted {
                // A review would repeat the question of the command.
                let key = context.api()?.without_review().call(TAKE_OVER.call([id])).await?.key;
                taken_over.extend((!key.is_empty()).then(|| NewSecret { id: id.clone(), key }));
            }
        }
        Ok(())
    }
}

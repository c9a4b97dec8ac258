//! The `undo` command, and the preview that it shares with the commands that restore nodes and users.

pub(super) mod deleted;

use std::time::Duration;

use anyhow::bail;
use clap::Args;
use hydrascale_api_types::Endpoint;
use hydrascale_api_types::undo::{KeptChange, RestoredNode, UNDO, UndoRequest, UndoResponse};
use hydrascale_config::OutputForm;
use hydrascale_types::Timestamp;
use serde::Serialize;

use crate::context::Context;
use crate::time;

pub use self::deleted::RestoreArgs;

/// Time that an undo gets in addition to `cli.timeout`: a replica's own limit for a request.
const UNDO_TIME: Duration = Duration::from_secs(30);

/// Arguments of `undo`.
#[derive(Debug, Args)]
pub struct UndoArgs {
    /// ID of the audit record to undo, from `audit list`
    #[arg(required_unless_present = "actor", conflicts_with_all = ["actor", "since"])]
    record: Option<u64>,
    /// Undo all changes of this person (by any name, email address or ID, with all their sign-ins and
    /// keys), API key prefix or OAuth client, or of this actor in `audit list`
    #[arg(long, requires = "since")]
    actor: Option<String>,
    /// Undo the changes since this time, such as 30m, 2027-01-31 or 2027-01-31T09:30:00Z
    #[arg(long, value_name = "TIME", value_parser = time::parse_start)]
    since: Option<Timestamp>,
    /// Skip conflicting changes instead of failing
    #[arg(long)]
    skip_conflicts: bool,
}

/// Runs the command.
pub async fn run(args: UndoArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    if let Some(since) = args.since {
        context.out.hint(&format!("Looking for changes since {}", time::format(since)));
    }
    let body = |skip_conflicts| UndoRequest {
        record: args.record.map(Into::into),
        actor: args.actor.clone(),
        since: args.since,
        skip_conflicts,
    };
    revert(&UNDO, body, args.skip_conflicts, context).await
}

/// Previews an undo, asks, and sends it. `body` builds the request for a value of `skipConflicts`.
async fn revert<Q: Serialize>(
    endpoint: &Endpoint<Q, UndoResponse>,
    body: impl Fn(bool) -> Q,
    skip_conflicts: bool,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let call = endpoint.call([]);
    if !context.skips_prompts() {
        // Only a request that skips the conflicts gets a response with all of them.
        let dry_run = context.api()?.dry_run(&call, &body(true)).await?;
        let plan: UndoResponse = serde_json::from_value(dry_run.response.unwrap_or_default())?;
        let is_blocked = !plan.conflicts.is_empty() && !skip_conflicts;
        if is_blocked || !context.shows_preview() {
            context.out.note(&describe_plan(&plan));
        }
        if is_blocked {
            bail!("nothing was changed: resolve the conflicts, or skip them with --skip-conflicts");
        }
    }
    context.describe_response(describe_plan);
    if !context.confirm("Apply these changes?", "Nothing was changed")? {
        return Ok(());
    }
    if !context.skips_prompts() && !context.shows_preview() {
        // An answer from a pipe is not echoed, so the line of the question has not ended.
        context.out.hint("");
    }
    let result = context.api()?.waiting_longer(UNDO_TIME).send(call, &body(skip_conflicts)).await?;
    context.out.set_form(OutputForm::RestApi);
    context.out.result(
        &describe(&result, ["Restored nodes", "Applied changes", "Skipped conflicts"]),
        &result,
    )
}

fn describe_plan(plan: &UndoResponse) -> String {
    describe(plan, ["Nodes to restore", "Planned changes", "Conflicts"])
}

/// Lists all parts of an undo below these titles.
fn describe(undo: &UndoResponse, [nodes, reverted, conflicts]: [&str; 3]) -> String {
    let with_reason = |change: &KeptChange| format!("{}: {}", change.subject, change.reason);
    let sections: [(&str, Vec<String>); 4] = [
        (nodes, undo.nodes.iter().map(describe_node).collect()),
        (reverted, undo.reverted.clone()),
        (conflicts, undo.conflicts.iter().map(with_reason).collect()),
        ("Not undone", undo.permanent.iter().map(with_reason).collect()),
    ];
    let mut texts: Vec<String> = sections
        .iter()
        .filter(|(_, lines)| !lines.is_empty())
        .map(|(title, lines)| format!("{title} ({}):\n  {}", lines.len(), lines.join("\n  ")))
        .collect();
    if undo.nodes.is_empty() && undo.reverted.is_empty() && undo.conflicts.is_empty() {
        texts.push("Nothing is left to undo.".to_owned());
    }
    texts.join("\n")
}

fn describe_node(node: &RestoredNode) -> String {
    let line = format!(
        "node {} ({}): {}; {}{}",
        node.id,
        node.name,
        owner(node),
        node.ip_addresses.join(", "),
        if node.expired { "; expired, must log in again" } else { "" }
    );
    match node.approved_routes.as_slice() {
        [] => line,
        routes => format!("{line}; routes {}", routes.join(", ")),
    }
}

fn owner(node: &RestoredNode) -> String {
    if node.tags.is_empty() { node.user.clone() } else { node.tags.join(", ") }
}

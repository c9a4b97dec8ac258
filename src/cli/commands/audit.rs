//! The `audit` commands.

mod copy;
mod streams;
mod verify;

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use hydrascale_api_types::audit::{
    AuditRecord, AuditResult, FieldChange, LIST_AUDIT_RECORDS, RecordsResponse,
};
use hydrascale_api_types::session::GET_SESSION;
use hydrascale_api_types::tailnets::LIST_TAILNETS;
use hydrascale_api_types::users::LIST_USERS;
use hydrascale_api_types::{Call, NoBody};
use hydrascale_types::Timestamp;

pub use self::copy::{CopyError, LogCopy};
pub use self::streams::{StreamArgs, StreamsCommand};
pub use self::verify::VerifyArgs;
use super::status;
use crate::client::ApiClient;
use crate::context::Context;
use crate::table::{Cell, Table};
use crate::time;

/// The `audit` commands.
#[derive(Debug, Subcommand)]
pub enum AuditCommand {
    /// List changes and refused attempts, newest first
    List(ListArgs),
    /// Print records as JSON lines, oldest first
    Export {
        /// Print only records with a greater ID, to continue an export
        #[arg(long, value_name = "ID", default_value_t = 0)]
        after: u64,
        /// Conditions on the records.
        #[command(flatten)]
        filter: Filter,
    },
    /// Verify the hash chains to check that no record was edited or removed
    Verify(VerifyArgs),
    /// Manage streams, which send the audit log, connections or sessions to other systems
    #[command(subcommand)]
    Streams(StreamsCommand),
}

/// Arguments of `audit list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    #[command(flatten)]
    filter: Filter,
    /// Number of records, at most 1000
    #[arg(long, default_value_t = 50)]
    limit: u32,
    /// Also show routine successes, such as scheduled backups. The table omits them unless you
    /// filter by actor, action, target or object; -o and `audit export` always have them
    #[arg(long)]
    all: bool,
}

/// Conditions on the records of `audit list` and `audit export`.
#[derive(Debug, Default, PartialEq, Eq, Args)]
pub struct Filter {
    /// Show only this actor: a person by any name, email address or ID, with all their sign-ins and
    /// keys; or else actors that contain the text, such as a key prefix
    #[arg(long)]
    actor: Option<String>,
    /// Show only actions that contain this text, such as node.delete or policy
    #[arg(long)]
    action: Option<String>,
    /// Show only targets that contain this text, or any object that --object accepts
    #[arg(long)]
    target: Option<String>,
    /// Changed object: a current or former name, "node 7", "user 2", group:ops, tag:web or policy
    #[arg(long, conflicts_with = "target")]
    object: Option<String>,
    /// IP address of the caller
    #[arg(long)]
    source: Option<String>,
    /// Result of the action
    #[arg(long, value_parser = ["done", "requested", "refused"])]
    result: Option<String>,
    /// Show records since this time, such as 7d, 2027-01-31 or 2027-01-31T09:30:00Z
    #[arg(long, value_name = "TIME", value_parser = time::parse_start)]
    since: Option<Timestamp>,
    /// Show records until this time; a date means the start of that day
    #[arg(long, value_name = "TIME", value_parser = time::parse_past)]
    until: Option<Timestamp>,
    /// Show only records with a lower ID, to get the next page
    #[arg(long, value_name = "ID")]
    before: Option<u64>,
}

/// Runs a command of this group.
pub async fn run(command: AuditCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    match command {
        AuditCommand::List(args) => list(args, context).await,
        AuditCommand::Export { after, filter } => {
            if filter != Filter::default() {
                context
                    .out
                    .note("A filtered export lacks records, so `audit verify` may refuse it.");
            }
            let (api, out, _) = context.api_and_output()?;
            let print =
                |record: &AuditRecord| Ok(writeln!(out, "{}", serde_json::to_string(record)?)?);
            for_each_record(api, after, &filter, print).await
        }
        AuditCommand::Verify(args) => args.run(context).await,
        AuditCommand::Streams(command) => Box::pin(streams::run(command, context)).await,
    }
}

/// Calls `visit` for the records of the cluster after an id, oldest first.
async fn for_each_record(
    api: &ApiClient,
    after: u64,
    filter: &Filter,
    mut visit: impl FnMut(&AuditRecord) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut next = Some(after.to_string());
    while let Some(after) = next {
        let call = build_call(filter, 1000);
        let page = api.call(call.query("after", after)).await?;
        page.records.iter().try_for_each(&mut visit)?;
        next = page.next;
    }
    Ok(())
}

async fn list(args: ListArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let ListArgs { filter, limit, all } = args;
    let is_selective = [&filter.actor, &filter.action, &filter.target, &filter.object]
        .iter()
        .any(|text| text.is_some());
    let hides_routine = context.out.is_text() && !all && !is_selective;
    let call = build_call(&filter, limit).optional_query("routine", hides_routine.then_some(false));
    let is_reversed = filter.since.zip(filter.until).is_some_and(|(since, until)| since > until);
    let RecordsResponse { records, next, .. } = context.api()?.call(call).await?;
    let names = match context.out.is_text() {
        true => Box::pin(fetch_names(context.api()?, &records)).await.unwrap_or_default(),
        false => BTreeMap::new(),
    };
    let mut table = Table::new(&[
        "ID", "Time", "Actor", "Source", "Replica", "Action", "Target", "Result", "Changes",
    ]);
    table.wide_only(&["Source", "Replica", "Changes"]);
    for record in &records {
        table.row([
            record.id.as_str().into(),
            time::shown(record.time).into(),
            actor(&record.actor, &names).into(),
            record.source.as_str().into(),
            record.replica.as_str().into(),
            record.action.as_str().into(),
            target(record, &names).into(),
            result(record),
            changes(record, &names).into(),
        ]);
    }
    context.out.list(&table, &records)?;
    if let Some(next) = next {
        context.out.note(&format!("There are older records: add --before {next}"));
    } else if is_reversed {
        context.out.hint("No records match, because --since is later than --until.");
    } else if records.is_empty() {
        context.out.hint("No records match.");
    }
    Ok(())
}

/// Returns the names that the caller can read, by their form in a record: `user 7` or `tailnet 3`.
async fn fetch_names(api: &ApiClient, records: &[AuditRecord]) -> Option<BTreeMap<String, String>> {
    let session = api.call(GET_SESSION.call([])).await.ok()?;
    let mut names = BTreeMap::new();
    if let Ok(Some(list)) = status::read(api, &session, LIST_USERS.call([])).await {
        names.extend(list.users.into_iter().map(|user| (format!("user {}", user.id), user.name)));
    }
    if records.iter().any(|record| record.actor.contains(" of tailnet "))
        && let Ok(Some(list)) = status::read(api, &session, LIST_TAILNETS.call([])).await
    {
        for tailnet in list.tailnets {
            names.insert(format!("tailnet {}", tailnet.id), tailnet.name);
        }
    }
    Some(names)
}

/// Adds the name to an actor that ends with an ID, such as `API key 0123456789ab of tailnet 3`.
fn actor(text: &str, names: &BTreeMap<String, String>) -> String {
    match text.rsplit_once(" of ").and_then(|(_, owner)| names.get(owner)) {
        Some(name) => format!("{text} ({name})"),
        None => text.to_owned(),
    }
}

/// Adds names to the parts of a target that are only IDs, preferring the name in the record.
fn target(record: &AuditRecord, names: &BTreeMap<String, String>) -> String {
    let named = |part: &str| {
        let object = part.strip_prefix("to ").unwrap_or(part);
        let change =
            record.changes.iter().find(|change| change.object == object && change.field == "name");
        let name = change.map(|change| &change.after).or_else(|| names.get(object));
        match name.filter(|name| !name.is_empty()) {
            Some(name) => format!("{part} ({name})"),
            None => part.to_owned(),
        }
    };
    Vec::from_iter(record.target.split(", ").map(named)).join(", ")
}

fn build_call(filter: &Filter, limit: u32) -> Call<NoBody, RecordsResponse> {
    LIST_AUDIT_RECORDS
        .call([])
        .query("limit", limit)
        .optional_query("actor", filter.actor.as_ref())
        .optional_query("action", filter.action.as_ref())
        .optional_query("target", filter.target.as_ref())
        .optional_query("object", filter.object.as_ref())
        .optional_query("result", filter.result.as_ref())
        .optional_query("source", filter.source.as_ref())
        .optional_query("since", filter.since)
        .optional_query("until", filter.until)
        .optional_query("before", filter.before)
}

fn result(record: &AuditRecord) -> Cell {
    let AuditRecord { count, reason, .. } = record;
    let mut text = match record.result {
        AuditResult::Done => "done",
        AuditResult::Requested => "requested",
        AuditResult::Refused => "refused",
    }
    .to_owned();
    if *count != 1 {
        text = format!("{text} {count} times");
    }
    if reason.is_empty() {
        return text.into();
    }
    Cell::status(format!("{text}: {reason}"), false)
}

/// Describes the first changed fields; the machine-readable output has all.
fn changes(record: &AuditRecord, names: &BTreeMap<String, String>) -> String {
    const SHOWN: usize = 2;
    let all = &record.changes;
    let describe = |change: &FieldChange| {
        let [before, after] = change.values(|id| {
            names.get(&format!("user {id}")).map_or_else(|| id.to_string(), String::clone)
        });
        format!("{}: {before:.40} -> {after:.40}", change.label())
    };
    let mut texts: Vec<String> = all.iter().take(SHOWN).map(describe).collect();
    texts.extend((all.len() > SHOWN).then(|| "...".to_owned()));
    texts.join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_actor_from_another_tailnet_is_shown_with_its_name() {
        let names = BTreeMap::from([("tailnet 3".to_owned(), "acme".to_owned())]);
        assert_eq!(actor("API key ab of tailnet 3", &names), "API key ab of tailnet 3 (acme)");
        for text in ["API key ab of tailnet 30", "API key ab of user 3 (ann)", ""] {
            assert_eq!(actor(text, &names), text);
        }
    }
}

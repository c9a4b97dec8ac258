//! The `audit` commands.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use hydrascale_api_types::audit::{AuditRecord, Verifier};
use hydrascale_core::types::Timestamp;

use super::args::parse_duration;
use super::client::{ApiClient, escape};
use super::context::Context;
use super::table::{Cell, Table};
use super::time;
use super::value::Value;

#[derive(Debug, Subcommand)]
pub(super) enum AuditCommand {
    /// List changes and refused attempts, the newest first
    #[command(visible_aliases = ["ls", "show"])]
    List(ListArgs),
    /// Print all records as JSON lines, the oldest first
    Export {
        /// Print only records with a greater id, to continue an export
        #[arg(long, value_name = "ID", default_value_t = 0)]
        after: u64,
    },
    /// Check by the hash chains that no record was edited or removed
    Verify {
        /// File from `audit export` [default: the records of the cluster]
        file: Option<PathBuf>,
    },
}

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// Part of the actor, such as an e-mail address or the prefix of a key
    #[arg(long)]
    actor: Option<String>,
    /// Part of the action, such as node.delete or policy
    #[arg(long)]
    action: Option<String>,
    /// Part of the target, such as the name of a node
    #[arg(long)]
    target: Option<String>,
    /// IP address of the caller
    #[arg(long)]
    source: Option<String>,
    /// Result of the action
    #[arg(long, value_parser = ["done", "requested", "refused"])]
    result: Option<String>,
    /// Maximum age of the records, such as 30m or 7d
    #[arg(long, value_parser = parse_duration)]
    since: Option<Duration>,
    /// Minimum age of the records
    #[arg(long, value_parser = parse_duration)]
    until: Option<Duration>,
    /// List only records with a lower id, to get the next page
    #[arg(long, value_name = "ID")]
    before: Option<u64>,
    /// Number of records, at most 1000
    #[arg(long, default_value_t = 50)]
    limit: u32,
}

pub(super) async fn run(
    command: AuditCommand,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    match command {
        AuditCommand::List(args) => list(args, context).await,
        AuditCommand::Export { after } => {
            let (api, out, _) = context.api_and_output()?;
            let print = |record: &Value| Ok(writeln!(out, "{}", serde_json::to_string(record)?)?);
            for_each_record(api, after, print).await
        }
        AuditCommand::Verify { file } => verify(file.as_deref(), context).await,
    }
}

/// Calls `visit` for the records of the cluster after an id, the oldest first.
async fn for_each_record(
    api: &ApiClient,
    after: u64,
    mut visit: impl FnMut(&Value) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut after = after.to_string();
    while !after.is_empty() {
        let page = api
            .get(&format!("/audit?limit=1000&after={}", escape(&after)))
            .await?;
        page.get("records")
            .items()
            .iter()
            .try_for_each(&mut visit)?;
        after = page.text("next");
    }
    Ok(())
}

async fn verify(file: Option<&Path>, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let mut verifier = Verifier::default();
    match file {
        Some(path) => verify_file(path, &mut verifier)?,
        None => {
            let push = |record: &Value| Ok(verifier.push(&record.decode()?)?);
            for_each_record(context.api()?, 0, push).await?;
        }
    }
    let chains = verifier.finish()?;
    anyhow::ensure!(!chains.is_empty(), "there are no records to verify");
    let mut table = Table::new(&["Chain", "Records", "First", "Last", "Hash of the last"]);
    for chain in &chains {
        let start = if chain.is_complete {
            ""
        } else {
            " (older ones are absent)"
        };
        let cells = [
            chain.chain.to_owned(),
            chain.records.to_string(),
            format!("{}{start}", chain.first_id),
            chain.last_id.to_string(),
            chain.last_hash.clone(),
        ];
        table.row(cells.map(Cell::from));
    }
    let chains: Value = serde_json::from_str(&serde_json::to_string(&chains)?)?;
    context.out.list(&table, &chains)
}

fn verify_file(path: &Path, verifier: &mut Verifier) -> anyhow::Result<()> {
    let unreadable = || format!("cannot read {}", path.display());
    let lines = BufReader::new(File::open(path).with_context(unreadable)?).lines();
    for (number, line) in (1_u64..).zip(lines) {
        let record: AuditRecord = serde_json::from_str(&line.with_context(unreadable)?)
            .with_context(|| format!("line {number} is not a record of `audit export`"))?;
        verifier.push(&record)?;
    }
    Ok(())
}

async fn list(args: ListArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let answer = context.api()?.get(&build_path(args)).await?;
    let records = answer.get("records");
    let mut table = Table::new(&[
        "ID", "Time", "Actor", "Source", "Replica", "Action", "Target", "Result", "Changes",
    ]);
    for record in records.items() {
        let start = [record.text("id"), time::shown(record, "time")];
        let texts = ["actor", "source", "replica", "action", "target"].map(|key| record.text(key));
        table.row(
            start
                .into_iter()
                .chain(texts)
                .map(Cell::from)
                .chain([result(record), changes(record).into()]),
        );
    }
    context.out.list(&table, records)?;
    let next = answer.text("next");
    if !next.is_empty() {
        context
            .out
            .note(&format!("There are older records: add --before {next}"));
    }
    Ok(())
}

fn build_path(args: ListArgs) -> String {
    let time_of = |age: Duration| {
        let age = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
        Timestamp::from_unix_ms((time::now().unix_ms() - age).max(0)).to_string()
    };
    let filters = [
        ("actor", args.actor),
        ("action", args.action),
        ("target", args.target),
        ("result", args.result),
        ("source", args.source),
        ("since", args.since.map(time_of)),
        ("until", args.until.map(time_of)),
        ("before", args.before.map(|id| id.to_string())),
    ];
    let query =
        filters.map(|(name, value)| format!("{name}={}", escape(&value.unwrap_or_default())));
    format!("/audit?limit={}&{}", args.limit, query.join("&"))
}

fn result(record: &Value) -> Cell {
    let [mut text, count, reason] = ["result", "count", "reason"].map(|key| record.text(key));
    if count != "1" {
        text = format!("{text} {count} times");
    }
    if reason.is_empty() {
        return text.into();
    }
    Cell::status(format!("{text}: {reason}"), false)
}

/// Describes the first changed fields; the machine-readable output has all.
fn changes(record: &Value) -> String {
    const SHOWN: usize = 2;
    let all = record.get("changes").items();
    let describe = |change: &Value| {
        let [field, before, after] = ["field", "before", "after"].map(|key| change.text(key));
        format!("{field}: {before:.40} -> {after:.40}")
    };
    let mut texts: Vec<String> = all.iter().take(SHOWN).map(describe).collect();
    texts.extend((all.len() > SHOWN).then(|| "...".to_owned()));
    texts.join("; ")
}

//! The `connections` commands.

use std::time::Duration;

use anyhow::ensure;
use clap::{Args, Subcommand};
use hydrascale_api_types::archive::{
    AgentStatus, ArchiveStatus, ConnectionRow, GET_ARCHIVE, LIST_CONNECTIONS, Party,
};
use hydrascale_api_types::readable::format_size;
use hydrascale_types::Timestamp;

use crate::columns::{self, Column};
use crate::context::Context;
use crate::table::{on_or_off, or_empty};
use crate::time;

/// Time that a search of the archive gets in addition to `cli.timeout`: a replica's own limit.
pub(super) const SEARCH_TIME: Duration = Duration::from_secs(30);

const PER_PEER: &str = "all traffic";

const TABLE: [Column<ConnectionRow>; 10] = [
    ("Who", |row| owner(&row.source)),
    ("Device", |row| vec![row.source.node.clone()]),
    ("Destination", |row| vec![row.destination.clone()]),
    ("Via", |row| Vec::from_iter(router(row))),
    ("Port", |row| vec![port(row)]),
    ("Connections", count),
    ("Sent", |row| vec![format_size(row.bytes_sent)]),
    ("Received", |row| vec![format_size(row.bytes_received)]),
    ("First", |row| vec![time::format(row.first)]),
    ("Last", |row| vec![time::format(row.last)]),
];

const CSV: [Column<ConnectionRow>; 13] = [
    ("User", |row| vec![row.source.user.clone()]),
    ("Tags", |row| row.source.tags.clone()),
    TABLE[1],
    TABLE[2],
    ("Protocol", |row| vec![row.protocol.clone()]),
    ("Port", |row| vec![or_empty(row.port)]),
    TABLE[5],
    ("Bytes sent", |row| vec![row.bytes_sent.to_string()]),
    ("Bytes received", |row| vec![row.bytes_received.to_string()]),
    TABLE[8],
    TABLE[9],
    ("Reported by", |row| vec![row.reporter.node.clone()]),
    ("Per peer", |row| Vec::from_iter(row.per_peer.then(|| "yes".to_owned()))),
];

const AGENTS: [Column<AgentStatus>; 4] = [
    ("Node", |agent| vec![agent.node.clone()]),
    ("Last report", |agent| vec![time::format(agent.last_report)]),
    ("Complete since", |agent| {
        vec![agent.complete_since.map_or_else(|| "stopped".to_owned(), time::format)]
    }),
    ("Cannot see", |agent| match agent.per_peer {
        true => vec!["ports and connections".to_owned()],
        false => agent.hidden_ports.iter().map(|port| format!("tcp:{port}")).collect(),
    }),
];

/// The `connections` commands.
#[derive(Debug, Subcommand)]
pub enum ConnectionsCommand {
    /// List who has connected to what, the most recent first
    List(ListArgs),
    /// Show whether connections are logged, the size of the archive, and the agents
    Status,
}

/// Arguments of `connections list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// Destination: a node, tag, address, subnet or internet, with an optional :PORT
    #[arg(long, value_name = "DESTINATION")]
    to: Option<String>,
    /// List only connections with this IP protocol, such as tcp
    #[arg(long)]
    proto: Option<String>,
    /// List only the connections of the user with this name, email address or ID
    #[arg(short, long)]
    user: Option<String>,
    /// List only the connections from this node or tag
    #[arg(long, value_name = "NODE|TAG")]
    from: Option<String>,
    /// Start of the period, such as 90d or 2026-10-01 [default: a week before its end]
    #[arg(long, value_name = "TIME", value_parser = time::parse_start)]
    since: Option<Timestamp>,
    /// End of the period; a date means the start of that day [default: now]
    #[arg(long, value_name = "TIME", value_parser = time::parse_past)]
    until: Option<Timestamp>,
    /// Print CSV instead of a table
    #[arg(long)]
    csv: bool,
}

/// Runs a command of this group.
pub async fn run(command: ConnectionsCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    match command {
        ConnectionsCommand::List(args) => list(args, context).await,
        ConnectionsCommand::Status => status(context).await,
    }
}

async fn list(args: ListArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let ListArgs { to, proto, user, from, since, until, csv } = args;
    ensure!(until.is_none() || since <= until, "--since is later than --until");
    let call = LIST_CONNECTIONS
        .call([])
        .optional_query("to", to)
        .optional_query("proto", proto)
        .optional_query("user", user)
        .optional_query("from", from)
        .optional_query("since", since)
        .optional_query("until", until);
    let found = context.api()?.waiting_longer(SEARCH_TIME).call(call).await?;
    let [since, until] = [found.since, found.until].map(time::format);
    context.out.hint(&format!("Connections from {since} to {until}."));
    context.warn(&found.warnings);
    if csv {
        return context.out.bytes(columns::csv(&CSV, &found.rows).as_bytes());
    }
    if found.rows.is_empty() {
        return context.out.result("No agent has reported such a connection", &found);
    }
    let text = columns::table(&TABLE, &found.rows).render(context.out.table_style());
    context.out.text_or(&(text + "\n"), &found)?;
    if found.rows.iter().any(|row| row.per_peer) {
        context.out.hint(&format!(
            "A row with \"{PER_PEER}\" is from an agent that cannot see ports. It counts the bytes \
             between the two nodes, whichever has connected."
        ));
    }
    Ok(())
}

async fn status(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let status = context.api()?.waiting_longer(SEARCH_TIME).call(GET_ARCHIVE.call([])).await?;
    context.warn(&status.warnings);
    let agents = match status.agents.is_empty() {
        true => "No agent has reported.".to_owned(),
        false => columns::table(&AGENTS, &status.agents).render(context.out.table_style()),
    };
    context.out.text_or(&format!("{}\n{agents}\n", summary(&status)), &status)?;
    if !status.logs_connections {
        context.out.hint("To log connections, run `settings set connection_logs.enabled true`.");
    }
    Ok(())
}

fn summary(status: &ArchiveStatus) -> String {
    format!(
        "Connection logs:       {}\n\
         Internet destinations: {}\n\
         Archive:               {} of {}, {}\n\
         Retention:             {}\n",
        on_or_off(status.logs_connections),
        on_or_off(status.logs_internet_destinations),
        format_size(status.used_bytes),
        format_size(status.max_bytes),
        if status.in_bucket { "in a bucket" } else { "on the disks of the replicas" },
        time::duration(Duration::from_millis(status.max_age_ms)),
    )
}

/// Returns the person of a node, or else its tags.
pub(super) fn owner(party: &Party) -> Vec<String> {
    match (party.user.as_str(), party.tags.as_slice()) {
        ("", []) => vec!["unknown".to_owned()],
        ("", tags) => tags.to_vec(),
        (user, _) => vec![user.to_owned()],
    }
}

fn router(row: &ConnectionRow) -> Option<String> {
    (row.reporter.node != row.destination).then(|| row.reporter.node.clone())
}

fn port(row: &ConnectionRow) -> String {
    match row.port {
        _ if row.per_peer => PER_PEER.to_owned(),
        Some(port) => format!("{}:{port}", row.protocol),
        None => row.protocol.clone(),
    }
}

fn count(row: &ConnectionRow) -> Vec<String> {
    Vec::from_iter((!row.per_peer).then(|| row.connections.to_string()))
}

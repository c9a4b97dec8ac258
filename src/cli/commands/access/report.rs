//! The `access report` command.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{bail, ensure};
use clap::Args;
use hydrascale_api_types::access::GET_ACCESS_REPORT;
use hydrascale_api_types::access_history::{GET_ACCESS_HISTORY, GET_PAST_ACCESS};
use hydrascale_api_types::{Call, NoBody};
use hydrascale_policy::Engine;
use hydrascale_policy::explain::{AccessReport, ReportQuery, ReportRow, access_report};
use hydrascale_state::State;
use hydrascale_types::Timestamp;

use super::{history, usage};
use crate::columns::{self, Column, variant};
use crate::context::Context;
use crate::table::or_empty;
use crate::time;

/// Time that a report gets in addition to `cli.timeout`: a replica's own limit.
const HISTORY_TIME: Duration = Duration::from_secs(30);

const NO_ACCESS: &str = "No rule gives this access";

const COLUMNS: [Column<ReportRow>; 15] = [
    ("Name", |row| vec![row.name.clone()]),
    ("Kind", |row| variant(row.kind)),
    ("Devices", |row| row.devices.clone()),
    ("Access", |row| variant(row.access)),
    ("Source", |row| vec![row.source.clone()]),
    ("Destination", |row| vec![row.destination.clone()]),
    ("Hosts", |row| row.hosts.clone()),
    ("Ports", |row| row.ports.clone()),
    ("SSH users", |row| row.ssh_users.clone()),
    ("Rule", |row| vec![row.rule.clone()]),
    ("Line", |row| vec![or_empty((row.line > 0).then_some(row.line))]),
    ("Approvers", |row| row.approvers.clone()),
    ("Until", |row| vec![time::shown(row.until)]),
    ("Notes", |row| row.notes.clone()),
    (usage::HEADING, |row| usage::cell(row.usage)),
];

/// Arguments of `access report`.
#[derive(Debug, Args)]
pub struct ReportArgs {
    /// Node, tag, address, subnet, host, service, internet or *, with an optional :PORT
    #[arg(required_unless_present_any = ["user", "group", "unused"])]
    destination: Option<String>,
    /// List only the access of the user with this name, email address or ID
    #[arg(short, long)]
    user: Option<String>,
    /// List only the access that this group gives
    #[arg(long)]
    group: Option<String>,
    /// List only the access with this IP protocol, such as tcp
    #[arg(long)]
    proto: Option<String>,
    /// List everyone who had access at any time since this one, such as 90d or 2026-10-01
    #[arg(long, value_name = "TIME", value_parser = time::parse_start)]
    since: Option<Timestamp>,
    /// End of that period; a date means the start of that day [default: now]
    #[arg(long, value_name = "TIME", value_parser = time::parse_past)]
    until: Option<Timestamp>,
    /// Report the access as it was at this time
    #[arg(long, value_name = "TIME", value_parser = time::parse_start)]
    #[arg(conflicts_with_all = ["since", "until"])]
    at: Option<Timestamp>,
    /// List only the access that connection logs show to be unused since this time, such as 90d
    #[arg(long, value_name = "TIME", value_parser = time::parse_start)]
    #[arg(conflicts_with_all = ["since", "until", "at", "backup"])]
    unused: Option<Timestamp>,
    /// Print CSV instead of a table
    #[arg(long)]
    csv: bool,
    /// Report the access at the time of this backup: a file, a directory or an s3:// URL
    #[arg(long, value_name = "BACKUP", conflicts_with_all = ["since", "until", "at"])]
    pub backup: Option<PathBuf>,
}

impl ReportArgs {
    pub(super) async fn run(self, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
        ensure!(
            self.backup.is_none(),
            "this executable cannot read backups; run the command with the server's executable"
        );
        let api = context.api()?;
        if let Some(at) = self.at {
            let call = self.filtered(GET_PAST_ACCESS.call([])).query("at", at);
            let report = api.waiting_longer(HISTORY_TIME).call(call).await?.0;
            return print_past(&report, self.csv, context);
        }
        if self.since.or(self.until).is_some() {
            ensure!(
                self.until.is_none() || self.since <= self.until,
                "--since is later than --until"
            );
            let call = self
                .filtered(GET_ACCESS_HISTORY.call([]))
                .optional_query("since", self.since)
                .optional_query("until", self.until);
            let history = api.waiting_longer(HISTORY_TIME).call(call).await?;
            return history::print(&history, self.csv, context);
        }
        let is_unfiltered =
            self.destination.is_none() && self.user.is_none() && self.group.is_none();
        let call = self
            .filtered(GET_ACCESS_REPORT.call([]))
            .optional_query("destination", is_unfiltered.then_some("*"))
            .optional_query("unusedSince", self.unused);
        let report = api.waiting_longer(HISTORY_TIME).call(call).await?.0;
        let Some(since) = self.unused else { return print(&report, self.csv, NO_ACCESS, context) };
        // An older replica ignores the parameter, and lists all access.
        ensure!(
            report.rows.iter().all(|row| row.usage.is_some()),
            "the server cannot tell which access is unused: upgrade it"
        );
        let nothing = format!("No access is known to be unused since {}", time::format(since));
        print(&report, self.csv, &nothing, context)
    }

    fn filtered<R>(&self, call: Call<NoBody, R>) -> Call<NoBody, R> {
        call.optional_query("destination", self.destination.as_ref())
            .optional_query("user", self.user.as_ref())
            .optional_query("group", self.group.as_ref())
            .optional_query("proto", self.proto.as_ref())
    }

    /// Prints the report for a state that was saved at the time `at`.
    pub fn run_offline(
        self,
        saved: &State,
        at: Timestamp,
        context: &mut Context<'_, '_>,
    ) -> anyhow::Result<()> {
        let Self { destination, user, group, proto, .. } = self;
        let query = ReportQuery { destination, user, group, proto };
        let state = saved.without_expired_access(at).unwrap_or_else(|| saved.clone());
        let engine = Engine::of(&state);
        if let Some(errors) = engine.parse_errors() {
            bail!("this version cannot read the policy in the backup: {errors}");
        }
        let report = access_report(&engine, &state, &query, at)?;
        print_past(&report, self.csv, context)
    }
}

fn print_past(
    report: &AccessReport,
    as_csv: bool,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    context.out.hint(&format!("Access at {}", time::format(report.at)));
    print(report, as_csv, NO_ACCESS, context)
}

fn print(
    report: &AccessReport,
    as_csv: bool,
    if_empty: &str,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    context.warn(&report.warnings);
    let rows = &report.rows;
    if as_csv {
        let has_usage = rows.iter().any(|row| row.usage.is_some());
        let shown = &COLUMNS[..COLUMNS.len() - usize::from(!has_usage)];
        return context.out.bytes(columns::csv(shown, rows).as_bytes());
    }
    if rows.is_empty() {
        return context.out.result(if_empty, report);
    }
    let text = columns::table(&COLUMNS, rows).render(context.out.table_style());
    context.out.result(&text, report)
}

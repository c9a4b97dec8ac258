//! Output of `access report` for a period.

use hydrascale_api_types::access_history::{AccessCause, AccessHistory, AccessPeriod};

use crate::columns::{self, Column, variant};
use crate::context::Context;
use crate::table::or_empty;
use crate::time;

const TABLE: [Column<AccessPeriod>; 13] = [
    ("Name", |row| vec![row.access.name.clone()]),
    ("Kind", |row| variant(row.access.kind)),
    ("Access", |row| variant(row.access.access)),
    ("Source", |row| vec![row.access.source.clone()]),
    ("Destination", |row| vec![row.access.destination.clone()]),
    ("Ports", |row| row.access.ports.clone()),
    ("SSH users", |row| row.access.ssh_users.clone()),
    ("Start", |row| vec![time::shown(row.start)]),
    ("End", |row| vec![row.end.map_or_else(|| "not ended".to_owned(), time::format)]),
    ("Rule", |row| vec![rule(row)]),
    ("Granted", |row| vec![granted(row)]),
    ("Ended", |row| Vec::from_iter(row.ended.as_ref().map(ended))),
    ("Notes", |row| row.access.notes.clone()),
];

const CSV: [Column<AccessPeriod>; 22] = [
    TABLE[0],
    TABLE[1],
    TABLE[2],
    TABLE[3],
    TABLE[4],
    TABLE[5],
    TABLE[6],
    TABLE[7],
    ("End", |row| vec![time::shown(row.end)]),
    ("Rule", |row| vec![row.access.rule.clone()]),
    ("Line", |row| vec![or_empty((row.access.line > 0).then_some(row.access.line))]),
    ("Policy version", |row| vec![row.policy_version.to_string()]),
    ("Granting change", |row| part(row.granted.as_ref(), |cause| Some(&cause.change))),
    ("Granted by", |row| part(row.granted.as_ref(), |cause| Some(&cause.author))),
    ("Approver", |row| vec![row.approver.clone()]),
    ("Reason", |row| vec![row.reason.clone()]),
    ("Granting record", |row| part(row.granted.as_ref(), |cause| cause.record.as_ref())),
    ("Ending change", |row| part(row.ended.as_ref(), |cause| Some(&cause.change))),
    ("Ended by", |row| part(row.ended.as_ref(), |cause| Some(&cause.author))),
    ("Reason for the end", |row| part(row.ended.as_ref(), |cause| Some(&cause.reason))),
    ("Ending record", |row| part(row.ended.as_ref(), |cause| cause.record.as_ref())),
    TABLE[12],
];

pub(super) fn print(
    history: &AccessHistory,
    as_csv: bool,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let [since, until, complete] =
        [history.since, history.until, history.complete_since].map(time::format);
    context.out.hint(&format!(
        "Access from {since} to {until}. The history is complete since {complete}."
    ));
    context.warn(&history.warnings);
    if as_csv {
        return context.out.bytes(columns::csv(&CSV, &history.rows).as_bytes());
    }
    if history.rows.is_empty() {
        return context.out.result("No rule gave this access in the period", history);
    }
    let mut table = columns::table(&TABLE, &history.rows);
    table.wide_only(&["Kind", "Source"]);
    let text = table.render(context.out.table_style());
    context.out.text_or(&(text + "\n"), history)
}

fn part(cause: Option<&AccessCause>, get: fn(&AccessCause) -> Option<&String>) -> Vec<String> {
    Vec::from_iter(cause.and_then(get).cloned())
}

fn rule(row: &AccessPeriod) -> String {
    match row.policy_version {
        0 => row.access.rule.clone(),
        version => format!("{}\nversion {version}", row.access.rule),
    }
}

fn granted(row: &AccessPeriod) -> String {
    let cause = row.granted.as_ref();
    lines(&[
        ("", cause.map_or("before the period", |cause| &cause.change)),
        ("by ", cause.map_or("", |cause| &cause.author)),
        ("approver: ", &row.approver),
        ("reason: ", &row.reason),
    ])
}

fn ended(cause: &AccessCause) -> String {
    lines(&[("", &cause.change), ("by ", &cause.author), ("reason: ", &cause.reason)])
}

/// Puts each text that is not empty on its own line, after its label.
fn lines(texts: &[(&str, &str)]) -> String {
    let present = texts.iter().filter(|(_, text)| !text.is_empty());
    Vec::from_iter(present.map(|(label, text)| format!("{label}{text}"))).join("\n")
}

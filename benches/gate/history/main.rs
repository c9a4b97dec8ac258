//! The row `history`: reports on a year of changes, and the memory of that history.

#![expect(clippy::print_stdout, reason = "a program that prints figures")]

mod year;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use hydrascale_company::Company;
use hydrascale_policy::Engine;
use hydrascale_policy::explain::{ReportQuery, Tenure, access_report, period_report};
use hydrascale_state::{State, table_name};
use hydrascale_types::Timestamp;
use mimalloc::MiMalloc;

use self::year::{START, Year};

/// The server's allocator. With the system's, a report takes longer.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

const NODES: usize = 10_000;
const QUARTER: Duration = Duration::from_hours(92 * 24);
const REPORT_TIME_MAX: Duration = Duration::from_secs(2);
const MEMORY_MAX: usize = 50 << 20;
/// Number of runs of each report, of which the median counts.
const RUNS: usize = 3;

/// Prints the figures, and fails if one misses its target.
fn main() -> Result<()> {
    let Year { state, now, .. } = Year::of(Company::new(NODES))?;
    let is_history = |key: &[u8]| table_name(key) == Some("access_changes");
    let changes = state.rows().filter(|row| is_history(&row.key)).count();
    // The first copy fills the pages that the allocator has in reserve.
    let mut copies = Vec::new();
    let mut load = |with_history: bool| -> Result<usize> {
        let before = resident_bytes()?;
        copies.push(State::load(state.rows().filter(|row| with_history || !is_history(&row.key)))?);
        Ok(resident_bytes()?.saturating_sub(before))
    };
    load(true)?;
    let bytes = load(true)?.saturating_sub(load(false)?);
    let mebibytes = bytes as f64 / f64::from(1 << 20);
    println!("{} nodes; {changes} stored changes take {mebibytes:.1} MiB", state.node_count());

    let quarters = [
        ("first", [START, START.saturating_add(QUARTER)]),
        ("last", [now.saturating_sub(QUARTER), now]),
    ];
    let mut slowest = Duration::ZERO;
    // One team, those on call and CI nodes reach the first tag. Everybody reaches the second.
    for tag in [format!("tag:team{}", Company::SUPPORTED_TEAM), "tag:server".to_owned()] {
        let query = ReportQuery { destination: Some(tag.clone()), ..ReportQuery::default() };
        check(&state, &query, now)?;
        for (name, period) in quarters {
            let (mut times, mut rows) = (Vec::new(), 0);
            for _ in 0..RUNS {
                let begin = Instant::now();
                rows = period_report(&state, &query, period)?.rows.len();
                times.push(begin.elapsed());
            }
            times.sort();
            slowest = slowest.max(times[RUNS / 2]);
            println!("{tag}, {name} quarter: {rows} rows in {:.2?}", times[RUNS / 2]);
        }
    }
    ensure!(bytes < MEMORY_MAX, "the history exceeds {} MiB", MEMORY_MAX >> 20);
    ensure!(slowest < REPORT_TIME_MAX, "a report exceeds {REPORT_TIME_MAX:?}");
    Ok(())
}

fn resident_bytes() -> Result<usize> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let field = status.split_once("RssAnon:").and_then(|(_, rest)| rest.split_whitespace().next());
    Ok(field.context("/proc/self/status has no RssAnon")?.parse::<usize>()? << 10)
}

/// Checks that the rows that last to the end of a quarter are those of the present report.
fn check(state: &State, query: &ReportQuery, now: Timestamp) -> Result<()> {
    let present = access_report(&Engine::of(state), state, query, now)?.rows.into_iter();
    let period = period_report(state, query, [now.saturating_sub(QUARTER), now])?.rows.into_iter();
    let held = present.filter(|row| row.access != Tenure::Requestable);
    let lasting = period.filter(|row| row.end.is_none()).map(|row| row.row);
    let [held, lasting] = [Vec::from_iter(held), Vec::from_iter(lasting)]
        .map(|rows| BTreeSet::from_iter(rows.into_iter().map(|row| (row.kind, row.id, row.ports))));
    ensure!(!held.is_empty() && held == lasting, "{query:?} differs from the present report");
    Ok(())
}

//! Row `preview`: time to compute the effects of a change and an access report, without a server.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use hydrascale_kit::load::Figure;
use hydrascale_netmap::effects::Comparison;
use hydrascale_netmap::{NetmapConfig, NetmapInput};
use hydrascale_policy::explain::{ReportQuery, access_report};
use hydrascale_state::Authority;
use hydrascale_types::Timestamp;

use super::change;
use super::team::Team;
use crate::bench::Bench;

const SIZES: [usize; 2] = [1_000, 10_000];

pub(crate) async fn run(bench: &Bench) -> Result<()> {
    bench.once("preview", &SIZES, async |nodes| times(nodes)).await
}

fn times(nodes: usize) -> Result<Vec<Figure>> {
    let team = Team::new(nodes)?;
    let running = NetmapInput::of(0, Arc::new(team.state.clone()));
    let mut figures = Vec::new();
    for name in ["rule", "tag", "open"] {
        figures.push(Figure::millis(name, preview(name, team.clone(), &running)?));
    }
    figures.push(Figure::millis("report", report(&running)?));
    Ok(figures)
}

/// Lists who can reach the servers with one tag.
fn report(running: &NetmapInput) -> Result<Duration> {
    let query = ReportQuery { destination: Some("tag:t1".to_owned()), ..ReportQuery::default() };
    let begin = Instant::now();
    let report = access_report(&running.engine, &running.state, &query, Timestamp::default())?;
    ensure!(!report.rows.is_empty(), "the report is empty");
    Ok(begin.elapsed())
}

/// Applies the change with this name to a copy, and computes its effects.
fn preview(name: &str, mut copy: Team, running: &NetmapInput) -> Result<Duration> {
    let begin = Instant::now();
    let changed = change(name, &mut copy)?;
    let (after, _) = running.follow(1, Arc::new(copy.state), changed);
    let comparison =
        Comparison::of(running, &after, &NetmapConfig::default(), Timestamp::default());
    let effects = comparison.effects(&Authority::UNLIMITED);
    ensure!(!effects.is_empty() && !effects.incomplete, "the preview of {name} lacks effects");
    Ok(begin.elapsed())
}

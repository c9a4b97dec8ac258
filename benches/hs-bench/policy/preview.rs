//! Row `preview`: time of a dry run and of an access report. It takes the steps of the API's handlers,
//! without a server.

use std::hint::black_box;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use hydrascale_cluster::{Sandbox, attach_references};
use hydrascale_explain::effects::Comparison;
use hydrascale_kit::load::Figure;
use hydrascale_machine::FEATURE_LEVELS;
use hydrascale_netmap::{NetmapConfig, NetmapInput};
use hydrascale_policy::explain::{ReportQuery, access_report};
use hydrascale_proto::state::v1::SetPolicy;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::{ApplyContext, Authority};
use hydrascale_types::TailnetId;

use super::team::{self, NOW, Team};
use crate::bench::Bench;

const SIZES: [usize; 2] = [1_000, 10_000];

pub(crate) async fn run(bench: &Bench) -> Result<()> {
    bench.once("preview", &SIZES, async |nodes| times(nodes)).await
}

fn times(nodes: usize) -> Result<Vec<Figure>> {
    let team = Team::new(nodes)?;
    let context = ApplyContext { index: team.index, now: NOW, level: FEATURE_LEVELS.max };
    let mut leader = Sandbox::new(team.state.clone().into(), TailnetId::FIRST, context);
    ensure!(leader.settle(), "the tailnet does not settle");
    let running = NetmapInput::of(team.index, leader.state());
    // A new sandbox has no pending changes. Its index is beyond that of the follow-up work.
    let context = ApplyContext { index: 2 * team.index, now: NOW, level: FEATURE_LEVELS.max };
    let mut original = Sandbox::new(leader.tailnets(), TailnetId::FIRST, context);
    // A replica has parsed its current policy.
    black_box(original.policy(&running.state));
    let edited = team::policy(nodes, Some(501));
    let retag = team.retag_command(nodes / 6 * 3 + 2)?;
    Ok(vec![
        Figure::millis("rule", preview(&original, &running, || set_policy(&running, &edited))?),
        Figure::millis("tag", preview(&original, &running, || Ok(retag))?),
        Figure::millis("open", preview(&original, &running, || set_policy(&running, "{}"))?),
        Figure::millis("report", report(&running)?),
    ])
}

/// Lists who can reach the servers with one tag.
fn report(running: &NetmapInput) -> Result<Duration> {
    let query = ReportQuery { destination: Some("tag:t1".to_owned()), ..ReportQuery::default() };
    let begin = Instant::now();
    let report = access_report(&running.engine, &running.state, &query, NOW)?;
    ensure!(!report.rows.is_empty(), "the report is empty");
    Ok(begin.elapsed())
}

/// Validates a policy, and returns the command that sets it.
fn set_policy(running: &NetmapInput, text: &str) -> Result<Op> {
    let checked = running.engine.check_policy(&running.state, text, &running.state)?;
    let draft = SetPolicy { text: text.to_owned(), author: "bench".into(), ..SetPolicy::default() };
    Ok(Op::SetPolicy(attach_references(draft, checked.references)))
}

/// Applies a command to a copy, runs the follow-up work with and without it, and compares the results.
fn preview(
    original: &Sandbox,
    running: &NetmapInput,
    command: impl FnOnce() -> Result<Op>,
) -> Result<Duration> {
    let begin = Instant::now();
    let (mut baseline, mut copy) = (original.clone(), original.clone());
    copy.apply(command()?).map_err(|refusal| anyhow!("command refused: {}", refusal.message))?;
    ensure!(baseline.settle() && copy.settle(), "the follow-up work does not end");
    let (before, after) = (baseline.netmap_input(running), copy.netmap_input(running));
    let comparison = Comparison::of(&before, &after, &NetmapConfig::default(), NOW);
    let effects = comparison.effects(&Authority::UNLIMITED);
    ensure!(!effects.is_empty() && !effects.incomplete, "a preview lacks effects");
    Ok(begin.elapsed())
}

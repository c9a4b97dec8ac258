//! Generated cases of the property test of explanations, with official clients and real packets.
//!
//! Each case is tried without the faults of its nodes and users, with them, and after its remedies.
//! Every time, the cluster must name the same problems as the unit test, and a connection must work
//! exactly if the cluster says so.

mod site;

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use hydrascale_explain::cases::{Case, End};
use hydrascale_explain::connection::Answer;
use hydrascale_kit::Context;
use hydrascale_kit::program::is_tailscale_at_least;
use serde_json::json;

use self::site::Site;

const CASES: usize = 30;
/// Number of seeds among which the cases are chosen.
const SEEDS: u64 = 1500;

pub(crate) async fn some_cases(context: Context) -> Result<()> {
    let mut kinds = BTreeSet::new();
    let all = candidates().filter(|(_, case, _)| !case.locked);
    let different = all.filter(|(.., answer)| kinds.insert(problems(answer).into_iter().next()));
    let cases = different.take(5).map(|(seed, case, _)| (seed, case)).collect();
    run(&context, cases).await
}

/// Runs a case for each kind of first obstacle, and then the same kinds with other destinations.
pub(crate) async fn all_cases(context: Context) -> Result<()> {
    let mut kinds = BTreeSet::new();
    let mut variants = BTreeSet::new();
    let mut cases = Vec::new();
    let mut further = Vec::new();
    for (seed, case, answer) in candidates() {
        let kind = problems(&answer).into_iter().next();
        let is_variant = variants.insert((kind.clone(), case.dst.name()));
        if kinds.insert(kind) {
            cases.push((seed, case));
        } else if is_variant {
            further.push((seed, case));
        }
    }
    cases.append(&mut further);
    ensure!(cases.len() >= CASES, "only {} cases differ", cases.len());
    cases.truncate(CASES);
    // Tailnet Lock is enabled once.
    cases.sort_by_key(|(_, case)| case.locked);
    run(&context, cases).await
}

async fn run(context: &Context, cases: Vec<(u64, Case)>) -> Result<()> {
    if !is_tailscale_at_least(94) {
        context.step("NOT APPLICABLE: the cases need services and a reported exit node");
        return Ok(());
    }
    let mut site = Site::start(context).await?;
    for (seed, case) in cases {
        let expected = case.answer(&case.build()).map(|answer| problems(&answer));
        context.step(&format!("seed {seed}, to {}: {expected:?}", case.target()));
        let fixed = fixed(&case).context("the case has no remedy")?;
        for case in [without_faults(&case), case, fixed] {
            site.change_to(&case).await?;
            let checked = site.check().await;
            checked.with_context(|| format!("seed {seed}: {case:?}"))?;
        }
    }
    Ok(())
}

/// Returns the cases that can run here, with their seeds and answers.
fn candidates() -> impl Iterator<Item = (u64, Case, Answer)> {
    (0..SEEDS).filter_map(|seed| {
        let case = Some(Case::generated(seed)).filter(can_run)?;
        fixed(&case).filter(can_run)?;
        let answer = case.answer(&case.build())?;
        Some((seed, case, answer))
    })
}

/// Returns true if Linux clients can have these settings, and the choice of a router or host does
/// not depend on earlier cases.
fn can_run(case: &Case) -> bool {
    let [laptop, desk, ..] = &case.devices;
    let routes = case.devices.iter().flat_map(|device| &device.advertised | &device.approved);
    let routes = Vec::from_iter(routes);
    let hosts = case.devices.iter().filter(|device| !device.served.is_empty());
    (case.src, case.protocol) == (End::Node(0), "tcp")
        && laptop.advertised.is_empty()
        && [laptop, desk].iter().all(|device| device.tags.is_empty() && device.served.is_empty())
        && case.devices.iter().all(|device| !device.is_phone)
        && BTreeSet::from_iter(&routes).len() == routes.len()
        && hosts.count() <= 1
}

/// Returns a case in which all users and nodes have access and are online.
fn without_faults(case: &Case) -> Case {
    let mut case = case.clone();
    case.suspended = [false; 2];
    for device in &mut case.devices {
        (device.waits, device.expired, device.offline) = (false, false, false);
    }
    case
}

/// Returns a case after all remedies, with every node signed.
fn fixed(case: &Case) -> Option<Case> {
    let mut case = without_faults(case);
    case.devices.iter_mut().for_each(|device| device.unsigned = false);
    let (case, answer) = case.fixed().pop()?;
    answer.allowed.then_some(case)
}

/// Returns the stage and the remedy of each problem.
fn problems(answer: &Answer) -> Vec<String> {
    let steps = answer.steps.iter().filter_map(|step| {
        let remedy = json!(step.problem.as_ref()?.remedy);
        Some(format!("{} {}", json!(step.stage), remedy["action"]).replace('"', ""))
    });
    steps.collect()
}

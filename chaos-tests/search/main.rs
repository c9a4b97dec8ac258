//! Search for inputs that cost the server far more than their size. See `DESIGN.md`.

#![allow(clippy::print_stdout, reason = "a run prints one line for each case")]

mod cases;
mod completeness;
mod dimension;
mod growth;
mod meter;
mod protobuf;
mod protocols;
mod replica;
mod script;
mod subjects;
mod trial;
mod vary;

use std::env;

use parking_lot::Mutex;

use self::cases::Case;
use self::dimension::{Dimension, Shape};
use self::growth::Plan;
use self::meter::Cost;
use self::script::Block;
use self::trial::{LIMITS, Trial};

/// Costs are those of the whole process, so only one test at a time runs a replica.
static ALONE: Mutex<()> = Mutex::new(());
/// Number of generated cases in the short run.
const SAMPLE: usize = 24;

#[test]
fn inputs_that_were_expensive_stay_cheap() {
    let _alone = ALONE.lock();
    let script = subjects::complete_script();
    let dimensions = dimension::all(&script);
    let plan = |sizes| Plan::Fixed { sizes, ignores_cpu: true };
    let mut cases = regressions(&dimensions);
    // Thousands of objects take too long to create, so only `make search` runs those cases.
    cases.retain(|(case, _)| case.iter().all(|dimension| dimension.shape != Shape::Copies));
    check(&script, cases.into_iter().map(|(case, sizes)| (case, plan(sizes))));
}

#[test]
fn a_sample_of_the_cases_finds_no_expensive_input() {
    let _alone = ALONE.lock();
    let script = subjects::complete_script();
    let dimensions = searched_dimensions(&script);
    let mut cases = cases::generate(&script, &dimensions, "");
    // Hundreds of objects with long lists take many seconds to create, and the random pairs
    // change with each new field.
    cases.retain(|case| {
        case.iter()
            .all(|dimension| dimension.shape != Shape::Copies && dimension.block == case[0].block)
    });
    let plan = || Plan::Fixed { sizes: LIMITS.sizes[..2].to_vec(), ignores_cpu: true };
    check(&script, cases.into_iter().take(SAMPLE).map(|case| (case, plan())));
}

#[test]
#[ignore = "run by `make search`"]
fn no_case_finds_an_expensive_input() {
    let _alone = ALONE.lock();
    let script = subjects::complete_script();
    let dimensions = searched_dimensions(&script);
    let generated = cases::generate(&script, &dimensions, &option("SEED").unwrap_or_default());
    let mut cases: Vec<_> = generated.into_iter().map(|case| (case, Plan::Adaptive)).collect();
    for (case, sizes) in regressions(&dimensions) {
        cases.push((case, Plan::Fixed { sizes, ignores_cpu: false }));
    }
    let filter = option("FILTER").unwrap_or_default();
    cases.retain(|(case, _)| cases::name(case).contains(&filter));
    assert!(!cases.is_empty(), "no case has {filter:?} in its name");
    println!("{} dimensions, {} cases", dimensions.len(), cases.len());
    let (number, count) = shard().expect("SHARD has the form 1/4");
    let selected = cases.into_iter().skip(number - 1).step_by(count);
    if option("LIST").is_some() {
        return selected.for_each(|(case, _)| println!("{}", cases::name(&case)));
    }
    check(&script, selected);
}

fn searched_dimensions(script: &[Block]) -> Vec<Dimension> {
    let mut dimensions = dimension::all(script);
    let exempt = script::lines("exempt.txt");
    dimensions.retain(|dimension| !exempt.iter().any(|start| dimension.name.starts_with(start)));
    dimensions
}

/// Returns the cases of `regressions.txt` with their sizes.
fn regressions(dimensions: &[Dimension]) -> Vec<(Case<'_>, Vec<usize>)> {
    let lines = script::lines(&option("CASES").unwrap_or_else(|| "regressions.txt".to_owned()));
    let cases = lines.iter().map(|line| {
        let (name, sizes) = line.split_once(" @ ").expect("a line has the form NAME @ SIZES");
        (cases::parse(name, dimensions), script::decode(sizes))
    });
    cases.collect()
}

/// Returns the number of this shard, from 1, and the number of shards; `None` if they are invalid.
fn shard() -> Option<(usize, usize)> {
    let Some(text) = option("SHARD") else { return Some((1, 1)) };
    let (before, after) = text.split_once('/')?;
    let number: usize = before.parse().ok()?;
    let count: usize = after.parse().ok()?;
    (1..=count).contains(&number).then_some((number, count))
}

/// Runs all cases, and then fails if any has a finding.
fn check<'a>(script: &[Block], cases: impl Iterator<Item = (Case<'a>, Plan)>) {
    let mut findings = Vec::new();
    for (case, plan) in cases {
        let name = cases::name(&case);
        println!("{name}");
        let before = Cost::so_far().cpu_ms;
        let mut trials = growth::trials(script, &case, &plan);
        println!("  {:.0} ms; {}", Cost::so_far().cpu_ms - before, summary(&trials));
        if option("VERBOSE").is_some() {
            print_costs(&trials);
        }
        if let Some(finding) = trials.pop().and_then(|trial| trial.finding) {
            println!("  EXPENSIVE: {finding}");
            findings.push(format!("{name}\n  {finding}"));
        }
    }
    assert!(
        findings.is_empty(),
        "these inputs need a better algorithm or a limit:\n{}",
        findings.join("\n")
    );
}

/// Describes the largest accepted size, the slowest step and the first refusal.
fn summary(trials: &[Trial]) -> String {
    let accepted =
        trials.iter().rfind(|trial| trial.refusal.is_none()).map_or(0, |trial| trial.size);
    let mut text = format!("accepted size {accepted}");
    let costs = trials.iter().flat_map(|trial| &trial.costs);
    if let Some((step, cost)) = costs.max_by(|one, other| one.1.cpu_ms.total_cmp(&other.1.cpu_ms)) {
        text += &format!("; slowest: {cost} for {step}");
    }
    if let Some(refusal) = trials.iter().find_map(|trial| trial.refusal.as_ref()) {
        text += &format!("; refused: {refusal:.240}");
    }
    text
}

/// Prints the cost of each step at each size.
fn print_costs(trials: &[Trial]) {
    for step in trials.iter().take(1).flat_map(|first| first.costs.keys()) {
        let costs = trials.iter().filter_map(|trial| trial.costs.get(step)).map(Cost::to_string);
        println!("    {step} | {}", costs.collect::<Vec<_>>().join(" | "));
    }
}

fn option(name: &str) -> Option<String> {
    env::var(format!("HYDRASCALE_SEARCH_{name}")).ok().filter(|value| !value.is_empty())
}

//! Proves that the simulation finds each planted bug: `make planted`.

use std::thread;

use hydrascale_machine::Bug;
use serde_json::json;

use crate::series::{Report, Tier, chosen_bug, number, workers, write_results};

/// Returns the report of the first seed that fails with the bug and passes without it.
fn find(bug: Bug, tier: Tier, seeds_max: u64) -> Option<Report> {
    let seeds: Vec<u64> = (1..=seeds_max).collect();
    let finds = |seed: u64| {
        let report = tier.run(seed, Some(bug));
        let is_found = !report.violations.is_empty() && tier.run(seed, None).violations.is_empty();
        is_found.then_some(report)
    };
    seeds.chunks(workers()).find_map(|seeds| {
        thread::scope(|scope| {
            let running: Vec<_> = seeds.iter().map(|seed| scope.spawn(|| finds(*seed))).collect();
            running.into_iter().find_map(|one| one.join().expect("a seed does not panic"))
        })
    })
}

#[test]
#[ignore = "run by `make planted`"]
fn every_planted_bug_is_found() {
    let seeds_max = number("HYDRASCALE_SIM_SEEDS", 500);
    let mut rows = Vec::new();
    let mut missed = Vec::new();
    for bug in chosen_bug().map_or_else(|| Bug::ALL.to_vec(), |bug| vec![bug]) {
        let is_of_state = Bug::OF_STATE.contains(&bug) || bug == Bug::ApplyPanics;
        let tier = if is_of_state {
            Tier::Log
        } else if Bug::OF_RIGHTS.contains(&bug) {
            Tier::Attacker
        } else if Bug::OF_TAILNETS.contains(&bug) {
            Tier::Tailnets
        } else {
            Tier::Cluster
        };
        let found = find(bug, tier, seeds_max);
        let after = found.as_ref().map_or(seeds_max, |report| report.seed);
        let violation = found.map(|mut report| report.violations.swap_remove(0));
        let name = bug.name();
        let test = format!("simulation, {} tier", tier.name());
        let what = violation.as_deref().unwrap_or("NOT FOUND");
        println!("| {name} | {test} | {after} seeds | {what:.200} |");
        missed.extend(violation.is_none().then_some(name));
        rows.push(json!({
            "name": name, "test": test, "violation": violation, "after": after, "unit": "seed",
        }));
        write_results("planted", &json!({ "bugs": rows }));
    }
    assert!(missed.is_empty(), "not found: {missed:?}");
}

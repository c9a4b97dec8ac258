//! Proves that the simulation finds each planted bug: `make planted`.

use std::path::Path;
use std::sync::LazyLock;
use std::{fs, thread};

use hydrascale_planted::Bug;
use serde_json::json;

use crate::series::{Report, Tier, chosen_bug, number, workers, write_results};

/// Returns each bug with the tier that must find it.
pub(crate) fn bugs() -> impl Iterator<Item = (Bug, Tier)> {
    static BUGS: LazyLock<Vec<(String, Tier)>> = LazyLock::new(|| {
        Tier::ALL
            .into_iter()
            .flat_map(|tier| patch_names(tier).map(move |name| (name, tier)))
            .collect()
    });
    BUGS.iter().map(|(name, tier)| (name.as_str(), *tier))
}

fn patch_names(tier: Tier) -> impl Iterator<Item = String> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../planted").join(tier.name());
    let files = fs::read_dir(directory).into_iter().flatten().flatten();
    files.filter_map(|file| Some(file.file_name().to_str()?.strip_suffix(".patch")?.to_owned()))
}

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
    for (name, tier) in bugs().filter(|(bug, _)| chosen_bug().is_none_or(|chosen| chosen == *bug)) {
        let found = find(name, tier, seeds_max);
        let after = found.as_ref().map_or(seeds_max, |report| report.seed);
        let violation = found.map(|mut report| report.violations.swap_remove(0));
        let test = format!("simulation, {} tier", tier.name());
        let what = violation.as_deref().unwrap_or("NOT FOUND");
        println!("| {name} | {test} | {after} seeds | {what:.200} |");
        missed.extend(violation.is_none().then_some(name));
        rows.push(json!({
            "name": name, "test": test, "violation": violation, "after": after, "unit": "seed",
        }));
        write_results("planted", &json!({ "bugs": rows }));
    }
    assert!(!rows.is_empty(), "chaos-tests/planted has no patches");
    assert!(missed.is_empty(), "not found: {missed:?}");
}

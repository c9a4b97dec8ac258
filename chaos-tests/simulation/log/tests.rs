//! Fixed seeds, regression files, and tests of the shrinker.

use std::fs;
use std::ops::Range;
use std::path::Path;

use hydrascale_machine::{Bug, plant};
use hydrascale_proto::state::v1::Command;
use hydrascale_state::State;

use super::{Entry, file, replay, run, shrink, shrink_and_save};
use crate::commands::{Coverage, name};

/// Seeds that every test run has.
const FIXED_SEEDS: Range<u64> = 0..24;

#[test]
fn fixed_seeds_keep_the_invariants_and_apply_every_command() {
    let mut coverage = Coverage::default();
    for seed in FIXED_SEEDS {
        let report = run(seed);
        if report.failure.is_some() {
            panic!(
                "{}",
                shrink_and_save(&format!("log-seed-{seed}"), report.log)
            );
        }
        coverage.add(&report.coverage);
    }
    let missing = coverage.never_applied();
    assert!(missing.is_empty(), "void run: {missing:?} never succeeded");
}

#[test]
fn regression_files_keep_the_invariants() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("log/regressions");
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let log = file::read(&fs::read_to_string(&path).unwrap());
        let log = log.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        replay(&log).unwrap_or_else(|failure| panic!("{}: {failure}", path.display()));
    }
}

#[test]
fn a_seed_gives_the_same_log_again_and_its_file_has_the_same_entries() {
    let log = run(1).log;
    assert!(run(1).log == log);
    assert!(file::read(&file::write("two\nlines", &log)).unwrap() == log);
}

#[test]
fn a_panic_of_apply_fails_a_seed_and_shrinks_to_its_command() {
    plant(Some(Bug::ApplyPanics));
    let failed = FIXED_SEEDS.map(run).find(|it| it.failure.is_some());
    let panics = |log: &[Entry]| replay(log).is_err_and(|failure| failure.kind == "Panic");
    let short = shrink::shrink(failed.unwrap().log, panics);
    let names: Vec<_> = short.iter().map(|entry| name(&entry.op)).collect();
    assert_eq!(names, ["InitTailnet", "CreateUser"]);
}

fn state_after(log: &[Entry]) -> State {
    let mut state = State::default();
    for Entry { ctx, op } in log {
        let op = Some(op.clone());
        state.apply(ctx, &Command { op }).unwrap();
    }
    state
}

#[test]
fn a_log_shrinks_to_the_commands_that_its_last_state_needs() {
    let has_revoked_node = |log: &[Entry]| state_after(log).nodes().any(|it| it.approval_revoked);
    let logs = FIXED_SEEDS.map(|seed| Vec::from_iter(run(seed).log.into_iter().take(150)));
    let log = logs.into_iter().find(|log| has_revoked_node(log)).unwrap();
    let short = shrink::shrink(log, has_revoked_node);
    let names: Vec<_> = short.iter().map(|entry| name(&entry.op)).collect();
    assert!(has_revoked_node(&short) && names.len() <= 6, "{names:?}");
}

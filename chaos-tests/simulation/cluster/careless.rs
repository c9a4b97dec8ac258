//! The careless tier: an operator recovers, restores, copies, reverts and wipes the data directories
//! of complete replicas. See `careless/DESIGN.md`.

mod balancer;
mod fleet;
mod history;
mod invariants;
mod mistakes;
mod operator;
mod process;
mod settle;
mod view;

use std::path::Path;

use self::operator::Operator;
use super::world::{self, chance, random};
use crate::series::Report;

/// Counts that must not be zero in a series of seeds.
pub(crate) const REQUIRED_COUNTS: [&str; 9] = [
    "recoveries",
    "restores",
    "revocations",
    "fenced clusters",
    "copies booted beside production",
    "rejoins",
    "rollbacks caught",
    "clusters that yielded",
    "survivors picked",
];

/// Runs the simulation of a seed, with its files in `dir`.
pub(super) fn run(seed: u64, dir: &Path) -> Report {
    let mut operator = Operator::new(dir, if chance(10) { 5 } else { 3 });
    operator.install();
    // Consecutive seeds begin with different mistakes, so that a few seeds cover all of them.
    operator.make_mistake(seed);
    for _ in 0..random(0..3) {
        if chance(40) {
            operator.settle();
        }
        operator.make_mistake(random(0..u64::MAX));
    }
    operator.boot_all();
    operator.settle();
    let mut violations = world::violations();
    if !violations.is_empty() {
        violations.extend(history::lines());
    }
    let mut counts = world::counts();
    counts.insert("simulated seconds".to_owned(), world::passed().as_secs());
    // The end of the processes is not part of the simulation.
    std::mem::forget(operator);
    Report { seed, counts, trace: world::trace(), violations, ..Report::default() }
}

//! Shrinks a failing plan, and keeps it as a test.
//!
//! A change of the plan changes the order of all later events, so that a smaller plan often passes
//! by chance. The result is small, but not minimal.

use std::fs;
use std::path::{Path, PathBuf};

use super::plan::{Plan, Then};

/// Maximum number of simulations for one failure.
const ATTEMPTS_MAX: usize = 60;

/// Returns the smallest plan found for which `fails` is true.
pub(super) fn shrink(mut plan: Plan, fails: impl Fn(&Plan) -> bool) -> Plan {
    let mut attempts = 0..ATTEMPTS_MAX;
    loop {
        let mut candidates = smaller(&plan).into_iter().zip(&mut attempts);
        match candidates.find(|(candidate, _)| fails(candidate)) {
            Some((candidate, _)) => plan = candidate,
            None => return plan,
        }
    }
}

/// Returns plans that are smaller in one respect, the most promising first.
fn smaller(plan: &Plan) -> Vec<Plan> {
    let mut plans = Vec::new();
    let mut add = |change: &dyn Fn(&mut Plan)| {
        let mut changed = plan.clone();
        change(&mut changed);
        if changed != *plan && !plans.contains(&changed) {
            plans.push(changed);
        }
    };
    let faults = plan.faults.len();
    add(&|plan| plan.faults.truncate(faults / 2));
    add(&|plan| plan.faults = plan.faults.split_off(faults / 2));
    add(&|plan| plan.has_clients = false);
    add(&|plan| plan.writers /= 2);
    add(&|plan| plan.commands_max = plan.commands_max.min(1_024) / 4);
    for place in (0..faults).rev() {
        add(&|plan| _ = plan.faults.remove(place));
    }
    add(&|plan| plan.loses_power = false);
    add(&|plan| plan.latency_ms = 0);
    add(&|plan| plan.history = 0);
    add(&|plan| (plan.voters, plan.odd_one) = (3, plan.odd_one.min(3)));
    for place in (0..faults).filter(|place| plan.faults[*place].then == Then::Overlap) {
        add(&|plan| plan.faults[place].then = Then::Continue);
    }
    plans
}

/// Writes a plan to the temporary directory; returns its path.
pub(super) fn save(plan: &Plan) -> PathBuf {
    let path = std::env::temp_dir().join(format!("hydrascale-seed-{}.json", plan.seed));
    let text = serde_json::to_string_pretty(plan).expect("a plan can be serialised");
    fs::write(&path, text + "\n").expect("the plan can be written");
    path
}

/// Returns the plans that are kept as tests, with their paths.
pub(super) fn saved() -> Vec<(PathBuf, Plan)> {
    let read = |entry: fs::DirEntry| {
        let text = fs::read_to_string(entry.path()).expect("a saved plan can be read");
        let plan = serde_json::from_str(&text).expect("a saved plan is valid");
        (entry.path(), plan)
    };
    let entries = fs::read_dir(dir()).expect("the directory of saved plans can be read");
    entries.flatten().map(read).collect()
}

fn dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("cluster/regressions")
}

#[test]
fn a_plan_shrinks_to_the_fault_that_matters() {
    let plan = Plan::of(1);
    let culprit = plan.faults[2].seed;
    let has_culprit = |plan: &Plan| plan.faults.iter().any(|fault| fault.seed == culprit);
    let small = shrink(plan, has_culprit);
    assert_eq!((small.faults.len(), small.writers), (1, 0));
    assert!(has_culprit(&small) && !small.has_clients);
}

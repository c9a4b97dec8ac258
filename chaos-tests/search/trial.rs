//! One run of the script at one size, and the verdict on the cost of its steps.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::Deserialize;
use tokio::time::sleep;

use crate::meter::Cost;
use crate::replica::{Replica, SETTLE};
use crate::script::{self, Action, Block, Role};

/// Factor by which a cost may exceed n log n, for caches and for containers that double.
const TOLERANCE: f64 = 2.0;
/// If the input grows by a factor of n and a cost by more than n plus this, larger sizes are tried.
const MARGIN: f64 = 0.6;

/// Content of `limits.json`.
#[derive(Deserialize)]
pub(crate) struct Limits {
    /// Sizes of the trials. They are just below powers of two, which many of the server's limits are.
    pub(crate) sizes: Vec<usize>,
    /// Size from which a case continues only if its growth is suspicious.
    pub(crate) usual_size: usize,
    /// Size to which costs are extrapolated: about the elements in a request of the maximum size.
    projected_size: usize,
    /// Bytes of all inputs, and CPU time of a trial, at which a case ends.
    pub(crate) input_bytes: usize,
    pub(crate) trial_cpu_ms: f64,
    /// Cost below which the growth of a step is ignored.
    negligible: Cost,
    /// Highest cost of a command.
    command: Cost,
    /// Highest cost of a step that grows faster than n log n.
    superlinear: Cost,
    /// Highest cost of any step.
    any: Cost,
}

pub(crate) static LIMITS: LazyLock<Limits> =
    LazyLock::new(|| script::decode(&script::read("limits.json")));

/// Results of one run.
#[derive(Default)]
pub(crate) struct Trial {
    pub(crate) size: usize,
    /// Bytes by which the inputs have grown.
    pub(crate) bytes: usize,
    /// True if only allocated bytes count, which do not depend on the machine or its load.
    pub(crate) ignores_cpu: bool,
    /// True if the setup is unchanged, so that the trial starts from a copy of its result.
    pub(crate) skips_setup: bool,
    /// True if linear growth would take a step above its ceiling.
    pub(crate) nears_ceiling: bool,
    /// Highest cost of each step.
    pub(crate) costs: BTreeMap<String, Cost>,
    pub(crate) cpu_ms: f64,
    /// Refusal of the setup or of a subject, which ends the trial.
    pub(crate) refusal: Option<String>,
    pub(crate) failed_probes: Vec<String>,
    /// Step that costs too much, which also ends the trial.
    pub(crate) finding: Option<String>,
}

impl Trial {
    /// Runs a script, and compares its costs with the trials at `smaller` sizes.
    pub(crate) fn run(mut self, script: &[Block], smaller: &[Self]) -> Self {
        let with_role = |role| script.iter().filter(move |block| block.role == role);
        let once = |role| with_role(role).map(|block| (block, 0));
        // The copies come last, so that the first objects keep their IDs.
        let copies =
            script.iter().flat_map(|block| (1..=block.copies).map(move |copy| (block, copy)));
        let skips_setup = self.skips_setup;
        let setup = once(Role::Setup).filter(|_| !skips_setup);
        let runs = setup.chain(copies).chain(once(Role::Subject)).chain(once(Role::Probe));
        let work = async |mut replica: Replica| {
            for (block, copy) in runs {
                self.perform(&mut replica, block, copy, smaller).await;
            }
        };
        if skips_setup {
            Replica::run_after_setup(work);
        } else {
            Replica::run(work);
        }
        self
    }

    async fn perform(
        &mut self,
        replica: &mut Replica,
        block: &Block,
        copy: usize,
        smaller: &[Self],
    ) {
        for (index, step) in block.steps.iter().enumerate() {
            if self.refusal.is_some() || self.finding.is_some() {
                return;
            }
            let name = format!("{}[{index}]: {}", block.name, step.name);
            let (response, cost) = replica.perform(step, copy).await;
            let is_command = matches!(step.action, Action::Command(_));
            self.record(&name, cost, if is_command { LIMITS.command } else { LIMITS.any }, smaller);
            if copy == 0 || copy == block.copies {
                let ((), cost) = Cost::of(sleep(SETTLE)).await;
                self.record(&format!("after {name}"), cost, LIMITS.any, smaller);
            }
            let refusal = response.err().map(|error| format!("{name}: {error:#}"));
            match block.role {
                Role::Setup | Role::Subject => self.refusal = refusal,
                Role::Probe => self.failed_probes.extend(refusal),
            }
        }
    }

    fn record(&mut self, step: &str, mut cost: Cost, limit: Cost, smaller: &[Self]) {
        if self.ignores_cpu {
            cost.cpu_ms = 0.0;
        }
        let remaining_growth = (LIMITS.projected_size / self.size.max(1)).max(2);
        self.nears_ceiling |= cost.times(remaining_growth as f64).exceeds(limit);
        self.cpu_ms += cost.cpu_ms;
        let highest = self.costs.entry(step.to_owned()).or_default();
        *highest = highest.max(cost);
        let history = || smaller.iter().filter_map(|trial| Some((trial, *trial.costs.get(step)?)));
        let is_superlinear = history().any(|(trial, before)| {
            let logarithm = (self.size as f64).ln() / (trial.size as f64).ln();
            let allowed = before.times(self.growth_since(trial) * logarithm * TOLERANCE);
            cost.exceeds(allowed.max(LIMITS.superlinear))
        });
        if is_superlinear || cost.exceeds(limit) {
            let earlier: Vec<_> = history()
                .rev()
                .take(3)
                .map(|(trial, cost)| format!("{cost} at {}", trial.size))
                .collect();
            let text =
                format!("{step} takes {cost} at size {} ({})", self.size, earlier.join("; "));
            self.finding.get_or_insert(text);
        }
    }

    /// Returns true if a step nears its ceiling, or has grown faster than the input, which is
    /// `growth` times that of `smaller`.
    pub(crate) fn is_suspicious(&self, smaller: &Self, growth: f64) -> bool {
        self.nears_ceiling
            || self.costs.iter().any(|(step, cost)| {
                let before = smaller.costs.get(step).copied().unwrap_or_default();
                cost.exceeds(before.times(growth + MARGIN).max(LIMITS.negligible))
            })
    }

    /// Returns true if a comparison with smaller trials could lead to a finding.
    pub(crate) fn needs_comparison(&self) -> bool {
        self.costs.values().any(|cost| cost.exceeds(LIMITS.superlinear))
    }

    /// Returns the factor by which the input has grown.
    pub(crate) fn growth_since(&self, smaller: &Self) -> f64 {
        let of_bytes = self.bytes as f64 / smaller.bytes.max(1) as f64;
        of_bytes.max(self.size as f64 / smaller.size as f64)
    }
}

#[test]
fn quadratic_growth_is_a_finding_and_linear_growth_to_the_same_cost_is_not() {
    let finding = |exponent: i32| {
        let mut trials = Vec::new();
        for size in [1000, 2000, 4000, 8000] {
            let cost = LIMITS.superlinear.times(1.1 * (size as f64 / 8000.0).powi(exponent));
            let mut trial = Trial { size, bytes: size, ..Trial::default() };
            trial.record("step", cost, LIMITS.any, &trials);
            trials.push(trial);
        }
        trials.iter().find(|trial| trial.finding.is_some()).map(|trial| trial.size)
    };
    assert_eq!(finding(1), None);
    assert_eq!(finding(2), Some(8000));
}

#[test]
fn a_case_continues_if_its_cost_is_quadratic_or_will_reach_a_ceiling() {
    let trial = |size, cpu_ms| {
        let mut trial = Trial { size, ..Trial::default() };
        trial.record("step", Cost { cpu_ms, allocated_mb: 0.0 }, LIMITS.command, &[]);
        trial
    };
    let continues = |before, after| trial(896, after).is_suspicious(&trial(112, before), 8.0);
    assert!(!continues(1.0, 8.0));
    assert!(continues(0.125, 8.0));
    assert!(continues(10.0, 80.0));
}

#[test]
fn a_slow_machine_cannot_fail_a_trial_that_ignores_cpu_time() {
    let mut trial = Trial { size: 896, ignores_cpu: true, ..Trial::default() };
    trial.record("slow", Cost { cpu_ms: 1e6, allocated_mb: 1.0 }, LIMITS.any, &[]);
    assert_eq!(trial.finding, None);
    trial.record("large", Cost { cpu_ms: 1.0, allocated_mb: 1e6 }, LIMITS.any, &[]);
    assert!(trial.finding.is_some());
}

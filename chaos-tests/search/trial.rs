//! One run of the script at one size, and the verdict on the cost of its steps.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use serde::Deserialize;
use tokio::time::sleep;

use crate::meter::Cost;
use crate::replica::Replica;
use crate::script::{self, Action, Block, Role};

/// Simulated time after a step, in which the policy is compiled and the map streams are served.
const SETTLE: Duration = Duration::from_secs(1);
/// Factor by which a cost may exceed n log n, for caches and for containers that double.
const TOLERANCE: f64 = 2.0;
/// Factor above linear growth at which larger sizes are worth trying.
const SUSPICIOUS: f64 = 1.35;

/// Content of `limits.json`.
#[derive(Deserialize)]
pub(crate) struct Limits {
    /// Sizes of the trials. They are just below powers of two, which many of the server's limits are.
    pub(crate) sizes: Vec<usize>,
    /// Size from which a case continues only if its growth is suspicious.
    pub(crate) usual_size: usize,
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
    pub(crate) fn run(script: &[Block], size: usize, bytes: usize, smaller: &[Self]) -> Self {
        let with_role = |role| script.iter().filter(move |block| block.role == role);
        let once = |role| with_role(role).map(|block| (block, 0));
        // The copies come last, so that the first objects keep their IDs.
        let copies =
            script.iter().flat_map(|block| (1..=block.copies).map(move |copy| (block, copy)));
        let runs =
            once(Role::Setup).chain(copies).chain(once(Role::Subject)).chain(once(Role::Probe));
        let mut trial = Self { size, bytes, ..Self::default() };
        Replica::run(async |mut replica| {
            for (block, copy) in runs {
                trial.perform(&mut replica, block, copy, smaller).await;
            }
        });
        trial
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

    fn record(&mut self, step: &str, cost: Cost, limit: Cost, smaller: &[Self]) {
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

    /// Returns true if a step has grown clearly faster than the input, or is nearly too expensive.
    pub(crate) fn is_suspicious(&self, previous: &Self) -> bool {
        let factor = self.growth_since(previous) * SUSPICIOUS;
        self.costs.iter().any(|(step, cost)| {
            let before = previous.costs.get(step).copied().unwrap_or_default();
            cost.exceeds(before.times(factor).max(LIMITS.negligible))
                || cost.exceeds(LIMITS.command)
        })
    }

    fn growth_since(&self, smaller: &Self) -> f64 {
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

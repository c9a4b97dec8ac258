//! Trials of one case at growing sizes.

use std::sync::LazyLock;

use crate::cases::Case;
use crate::dimension::Shape;
use crate::script::{self, Action, Block, Role};
use crate::trial::{LIMITS, Trial};

/// Number of runs that must all have a finding. Other processes can only add to a CPU time.
const CONFIRMATIONS: usize = 3;
/// Size of a dimension that the server refuses at the first size.
const SMALLEST_SIZE: usize = 7;

/// Costs of the unchanged script, which are a lower bound for those of any size.
static BASELINE: LazyLock<Trial> = LazyLock::new(|| {
    let unchanged = select(&script::blocks(), &Vec::new());
    // The first run also pays for what the process initializes once.
    Trial::default().run(&unchanged, &[]);
    Trial::default().run(&unchanged, &[])
});

/// Way in which a case is run.
pub(crate) enum Plan {
    /// The case grows for as long as its costs are suspicious.
    Adaptive,
    /// The case runs at these sizes.
    Fixed { sizes: Vec<usize>, ignores_cpu: bool },
}

/// Returns the trials of a case, by size. Only the last one can have a finding.
pub(crate) fn trials(script: &[Block], case: &Case<'_>, plan: &Plan) -> Vec<Trial> {
    let mut case = case.clone();
    case.sort_by_key(|dimension| dimension.shape);
    let caps =
        case.iter().map(|dimension| (dimension.shape == Shape::Plain).then_some(0)).collect();
    let growth = Growth {
        script: select(script, &case),
        case,
        caps,
        ignores_cpu: matches!(plan, Plan::Fixed { ignores_cpu: true, .. }),
        screening: None,
        trials: Vec::new(),
    };
    match plan {
        Plan::Adaptive => growth.run_adaptively(),
        Plan::Fixed { sizes, .. } => growth.run(sizes, usize::MAX),
    }
}

/// Returns the script with steps only in the blocks that a case needs.
pub(crate) fn select(script: &[Block], case: &Case<'_>) -> Vec<Block> {
    let only_reads = case.iter().any(|dimension| {
        let action = &script[dimension.block].steps[dimension.step].action;
        matches!(action, Action::Request { method, .. } if method == "GET")
    });
    let selected = |(index, block): (usize, &Block)| {
        let is_needed = match block.role {
            Role::Setup => true,
            Role::Subject => case.iter().any(|dimension| dimension.block == index),
            Role::Probe => !only_reads,
        };
        if is_needed { block.clone() } else { Block::new("", block.role, Vec::new()) }
    };
    script.iter().enumerate().map(selected).collect()
}

struct Growth<'a> {
    script: Vec<Block>,
    case: Case<'a>,
    /// Size of each dimension that no longer grows, because the server refuses more.
    caps: Vec<Option<usize>>,
    ignores_cpu: bool,
    /// Trial that has run ahead of its turn, with the current `caps`.
    screening: Option<Trial>,
    trials: Vec<Trial>,
}

impl Growth<'_> {
    /// Tries the usual size first. Most cases are so cheap there that they need no other trial.
    fn run_adaptively(mut self) -> Vec<Trial> {
        if let Some(trial) = self.confirmed(LIMITS.usual_size) {
            let growth = trial.size as f64 / LIMITS.sizes[0] as f64;
            let is_cheap = trial.refusal.is_none() && !trial.is_suspicious(&BASELINE, growth);
            if is_cheap || trial.finding.is_some() {
                return vec![trial];
            }
            self.screening = (!trial.needs_comparison()).then_some(trial);
        }
        self.run(&LIMITS.sizes, LIMITS.usual_size)
    }

    /// Tries the sizes in order, and those above `sufficient_size` only while growth is suspicious.
    fn run(mut self, sizes: &[usize], sufficient_size: usize) -> Vec<Trial> {
        for &size in sizes {
            let Some(trial) = self.at(size) else { break };
            let is_linear =
                |before: &Trial| !trial.is_suspicious(before, trial.growth_since(before));
            let is_cheap = size >= sufficient_size && self.trials.last().is_some_and(is_linear);
            // A single dimension continues after a refusal, because refusing can be expensive too.
            let is_stuck = self.caps.iter().all(Option::is_some)
                || (trial.refusal.is_some() && self.case.len() > 1);
            let is_slow = trial.finding.is_some() || trial.cpu_ms > LIMITS.trial_cpu_ms;
            self.trials.push(trial);
            if is_cheap || is_stuck || is_slow {
                break;
            }
        }
        self.trials
    }

    /// Runs the trial of a size. If one of several dimensions has reached a limit of the server, it
    /// keeps its previous size from now on.
    fn at(&mut self, size: usize) -> Option<Trial> {
        let screening = self.screening.take_if(|trial| trial.size == size);
        let trial = screening.or_else(|| self.confirmed(size))?;
        let growing: Vec<usize> =
            (0..self.caps.len()).filter(|index| self.caps[*index].is_none()).collect();
        if trial.refusal.is_none() || trial.finding.is_some() || growing.len() < 2 {
            return Some(trial);
        }
        self.screening = None;
        for index in growing {
            self.caps[index] =
                Some(self.trials.last().map_or(SMALLEST_SIZE, |previous| previous.size));
            let capped = self.confirmed(size)?;
            if capped.refusal.is_none() || capped.finding.is_some() {
                return Some(capped);
            }
            self.caps[index] = None;
        }
        Some(trial)
    }

    /// Runs a trial until its finding is certain; `None` if the input is too large to try.
    fn confirmed(&self, size: usize) -> Option<Trial> {
        let mut grown = self.script.clone();
        for (dimension, cap) in self.case.iter().zip(&self.caps) {
            dimension.grow(&mut grown, cap.unwrap_or(size));
        }
        let bytes_of = |script: &[Block]| script.iter().map(Block::bytes).sum::<usize>();
        let bytes = bytes_of(&grown).saturating_sub(bytes_of(&self.script));
        if bytes > LIMITS.input_bytes {
            return None;
        }
        let mut blocks = grown.iter().zip(&self.script);
        let skips_setup = blocks.all(|(new, old)| new.role != Role::Setup || new == old);
        let ignores_cpu = self.ignores_cpu;
        (1..=CONFIRMATIONS).find_map(|run| {
            let empty = Trial { size, bytes, ignores_cpu, skips_setup, ..Trial::default() };
            let trial = empty.run(&grown, &self.trials);
            (trial.finding.is_none() || run == CONFIRMATIONS).then_some(trial)
        })
    }
}

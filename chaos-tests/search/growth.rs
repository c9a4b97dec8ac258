//! Trials of one case at growing sizes.

use crate::cases::Case;
use crate::dimension::Shape;
use crate::script::{Action, Block, Role};
use crate::trial::{LIMITS, Trial};

/// Number of runs that must all have a finding. Other processes can only add to a CPU time.
const CONFIRMATIONS: usize = 3;

/// Returns the trials of a case, by size. Only the last one can have a finding.
pub(crate) fn trials(script: &[Block], case: &Case<'_>, sizes: &[usize]) -> Vec<Trial> {
    let mut case = case.clone();
    case.sort_by_key(|dimension| dimension.shape);
    let caps =
        case.iter().map(|dimension| (dimension.shape == Shape::Plain).then_some(0)).collect();
    let mut growth = Growth { script: select(script, &case), case, caps, trials: Vec::new() };
    for &size in sizes {
        let Some(trial) = growth.at(size) else { break };
        let is_cheap = size >= LIMITS.usual_size
            && growth.trials.last().is_some_and(|previous| !trial.is_suspicious(previous));
        // A single dimension continues after a refusal, because refusing can be expensive too.
        let is_stuck = growth.caps.iter().all(Option::is_some)
            || (trial.refusal.is_some() && growth.case.len() > 1);
        let is_slow = trial.finding.is_some() || trial.cpu_ms > LIMITS.trial_cpu_ms;
        growth.trials.push(trial);
        if is_cheap || is_stuck || is_slow {
            break;
        }
    }
    growth.trials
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
    trials: Vec<Trial>,
}

impl Growth<'_> {
    /// Runs the trial of a size. If one of several dimensions has reached a limit of the server, it
    /// keeps its previous size from now on.
    fn at(&mut self, size: usize) -> Option<Trial> {
        let trial = self.confirmed(size)?;
        let growing: Vec<usize> =
            (0..self.caps.len()).filter(|index| self.caps[*index].is_none()).collect();
        if trial.refusal.is_none() || trial.finding.is_some() || growing.len() < 2 {
            return Some(trial);
        }
        for index in growing {
            self.caps[index] = Some(self.trials.last().map_or(1, |previous| previous.size));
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
        (1..=CONFIRMATIONS).find_map(|run| {
            let trial = Trial::run(&grown, size, bytes, &self.trials);
            (trial.finding.is_none() || run == CONFIRMATIONS).then_some(trial)
        })
    }
}

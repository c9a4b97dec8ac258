//! Parameters and result of one run in a series.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{
    checker::{Verdict, connections::Longest},
    coverage::Exercised,
    nemesis::Nemesis,
    outcome::Outcome,
    summary::{Conclusion, Summary},
};

/// Conclusion of a green run.
const GREEN: &str = "GREEN";
/// Start of the conclusion of a void run.
const VOID: &str = "VOID";

/// Parameters of a run in a series.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RunParameters {
    pub(super) seed: u64,
    pub(super) voters: usize,
    /// Value of `--workload`.
    pub(super) workloads: &'static str,
    pub(super) sites: bool,
    pub(super) nemeses: Vec<Nemesis>,
}

/// Result of a finished run; one line of the results file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RunResult {
    pub(super) seed: u64,
    pub(super) voters: usize,
    #[serde(default)]
    pub(super) workloads: String,
    #[serde(default)]
    pub(super) sites: bool,
    /// Commit of the executables, read before the first run.
    pub(super) commit: String,
    pub(super) ok: usize,
    pub(super) failed: usize,
    pub(super) unknown: usize,
    /// Nemeses of the run with the number of their faults, which may be 0.
    pub(super) faults: Vec<(String, usize)>,
    pub(super) leader_changes: usize,
    pub(super) snapshots: u64,
    /// Checkers that found no violation, with their number of observations. Checkers without
    /// observations are missing.
    pub(super) held: Vec<(String, usize)>,
    #[serde(default)]
    pub(super) commands: BTreeMap<String, Exercised>,
    /// Longest times for which connections of official clients behaved wrongly.
    #[serde(default)]
    pub(super) connections: Vec<Longest>,
    /// Conclusion of the run, such as `GREEN`.
    pub(super) conclusion: String,
}

impl RunResult {
    pub(super) fn of(parameters: &RunParameters, summary: &Summary, commit: String) -> Self {
        let held = summary.verdicts().iter().filter_map(|(name, verdict)| match verdict {
            Verdict::Holds(count) => Some(((*name).to_owned(), *count)),
            Verdict::Violated(_) | Verdict::GaveUp(_) | Verdict::NothingSeen => None,
        });
        let faults = parameters.nemeses.iter().map(|one| {
            let count = summary.faults().get(one.name()).copied();
            (one.name().to_owned(), count.unwrap_or_default())
        });
        Self {
            seed: parameters.seed,
            voters: parameters.voters,
            workloads: parameters.workloads.to_owned(),
            sites: parameters.sites,
            commit,
            ok: summary.count(Outcome::Ok),
            failed: summary.count(Outcome::Failed),
            unknown: summary.count(Outcome::Unknown),
            faults: faults.collect(),
            leader_changes: summary.leader_changes(),
            snapshots: summary.snapshots(),
            held: held.collect(),
            commands: summary.commands().clone(),
            connections: summary.connections().to_vec(),
            conclusion: match summary.conclusion() {
                Conclusion::Green => GREEN.to_owned(),
                Conclusion::Red => "RED".to_owned(),
                Conclusion::Unclear => "UNCLEAR".to_owned(),
                Conclusion::Void(why) => format!("{VOID}: {why}"),
            },
        }
    }

    /// Makes the run red. An error that ends a run may be a fault of the product, which a
    /// repetition with another seed would hide.
    pub(super) fn mark_aborted(&mut self) {
        "RED: the run ended with an error".clone_into(&mut self.conclusion);
    }

    /// Returns true if this is the result of the given run.
    pub(super) fn is_of(&self, parameters: &RunParameters) -> bool {
        let names = self.faults.iter().map(|(name, _)| name.as_str());
        (self.seed, self.voters) == (parameters.seed, parameters.voters)
            && self.workloads == parameters.workloads
            && self.sites == parameters.sites
            && names.eq(parameters.nemeses.iter().map(|one| one.name()))
    }

    pub(super) fn is_void(&self) -> bool {
        self.conclusion.starts_with(VOID)
    }

    pub(super) fn is_green(&self) -> bool {
        self.conclusion == GREEN
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::History;

    #[test]
    fn a_run_is_done_when_its_faults_and_voters_are_the_same_too() {
        let drawn = |seed, voters, nemeses: &[Nemesis]| RunParameters {
            seed,
            voters,
            workloads: "all",
            sites: false,
            nemeses: nemeses.to_vec(),
        };
        let both = [Nemesis::Kill, Nemesis::Bridge];
        let summary = Summary::of(&History::default(), Verdict::NothingSeen);
        let done = RunResult::of(&drawn(7, 3, &both), &summary, "abc".to_owned());
        assert!(done.is_of(&drawn(7, 3, &both)));
        assert!(!done.is_of(&drawn(8, 3, &both)));
        assert!(!done.is_of(&drawn(7, 5, &both)));
        assert!(!done.is_of(&drawn(7, 3, &[Nemesis::Kill])));
        // Nemeses without faults are listed too: the command to repeat the run needs them.
        let named = [("kill".to_owned(), 0), ("bridge".to_owned(), 0)];
        assert_eq!(done.faults, named);
    }
}

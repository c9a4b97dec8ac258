//! Commands of the state machine that a fault run has exercised. Pure.
//!
//! The numbers are lower bounds: a killed replica loses what it has counted since the last query.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::history::{FaultPeriod, History};

/// Counts of one command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exercised {
    /// Times that it changed the state.
    pub applied: u64,
    /// Times that the state machine refused it.
    pub refused: u64,
    /// Times that it ended, with any result, between two queries within one fault.
    pub in_flight: u64,
}

/// Returns the counts by the name of the command.
pub fn of(history: &History) -> BTreeMap<String, Exercised> {
    let mut all: BTreeMap<String, Exercised> = BTreeMap::new();
    let mut queried = BTreeMap::new();
    for query in &history.commands {
        let since = queried.insert(query.replica, query.at).unwrap_or_default();
        let covers = |fault: &FaultPeriod| {
            fault.from <= since && fault.until.is_none_or(|until| query.at <= until)
        };
        let in_fault = history.faults.iter().any(covers);
        for one in &query.counts {
            let total = all.entry(one.command.clone()).or_default();
            let count_if = |holds| if holds { one.count } else { 0 };
            total.applied += count_if(one.result == "applied");
            total.refused += count_if(one.result == "refused");
            total.in_flight += count_if(in_fault);
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{CommandCount, CommandQuery};

    #[test]
    fn a_command_is_in_flight_only_if_both_queries_around_it_are_within_the_fault() {
        let query = |(at, result): (u64, &str)| CommandQuery {
            at,
            replica: 0,
            counts: vec![CommandCount {
                command: "Tick".to_owned(),
                result: result.to_owned(),
                count: at,
            }],
        };
        let queries = [(11, "applied"), (15, "unknown"), (21, "refused")];
        let history = History {
            faults: vec![FaultPeriod { from: 10, until: Some(20), ..FaultPeriod::default() }],
            commands: queries.map(query).into(),
            ..History::default()
        };
        let expected = Exercised { applied: 11, refused: 21, in_flight: 15 };
        assert_eq!(of(&history)["Tick"], expected);
    }
}

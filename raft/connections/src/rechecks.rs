//! Order in which the credentials of open connections are checked again.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Weak};

use crate::Permit;
use crate::ledger::Id;

/// Maximum number of checks in one round, which then takes about a millisecond.
const ROUND_MAX: usize = 1024;
/// Number of checks in a round while nothing changes. They find credentials that have expired.
const IDLE_ROUND: usize = 64;

/// Function that returns true while the credential of a connection is valid.
#[derive(Clone)]
pub(crate) struct Check(pub(crate) Arc<dyn Fn() -> bool + Send + Sync>);

impl fmt::Debug for Check {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Check")
    }
}

#[derive(Debug, Default)]
pub(crate) struct Rechecks {
    pub(crate) permits: BTreeMap<Id, Weak<Permit>>,
    /// The next round starts below this connection. It goes from newer to older ones, so that a
    /// flood of new connections cannot keep it from returning.
    last: Id,
    /// Number of connections that were not checked since the last change.
    due: usize,
}

impl Rechecks {
    pub(crate) fn next_round(&mut self, has_changed: bool) -> Vec<Weak<Permit>> {
        if has_changed {
            self.due = self.permits.len();
        }
        let count = self.due.clamp(IDLE_ROUND, ROUND_MAX);
        self.due = self.due.saturating_sub(count);
        let all = self.permits.range(self.last..).chain(self.permits.range(..self.last));
        let mut round = Vec::new();
        for (id, permit) in all.rev().take(count) {
            self.last = *id;
            round.push(Weak::clone(permit));
        }
        round
    }
}

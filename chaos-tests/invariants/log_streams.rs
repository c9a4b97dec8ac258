//! The cursor of a log stream never goes back, and never passes the audit log.

use crate::Invariant::Streams;
use crate::Violation;
use crate::audit::last_id;
use crate::operation::Operation;
use crate::violation::require;

/// Checks an accepted operation.
pub(crate) fn check(operation: &Operation<'_>, found: &mut Vec<Violation>) {
    let (before, after) = (&operation.before, &operation.after);
    for name in after.log_streams().map(|stream| &stream.name) {
        let (old, new) = (before.log_cursor(name), after.log_cursor(name));
        let is_allowed = (old..=last_id(after)).contains(&new);
        require!(found, Streams, is_allowed, "the cursor of {name} went from {old} to {new}");
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::{AdvanceLogStream, LogCursorRow, PutLogStream};
    use hydrascale_state::testing::op;

    use super::*;
    use crate::testing::{Monitored, edited};

    #[test]
    fn a_cursor_that_goes_back_or_passes_the_log_is_reported() {
        let put = PutLogStream { name: "siem".to_owned(), ..Default::default() };
        let advance = AdvanceLogStream { name: put.name.clone(), start_id: 1, record_id: 1 };
        let net = Monitored::new().with(put.into()).with(advance.into());
        for record_id in [0, 2] {
            let edit = |row: &mut LogCursorRow| row.record_id = record_id;
            let falsify = |state: &mut _, _: &mut _| *state = edited(state, "log_cursors", edit);
            assert_eq!(net.clone().forge(op::tick(), falsify), [Streams]);
        }
    }
}

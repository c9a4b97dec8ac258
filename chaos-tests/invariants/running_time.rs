//! Rows age only by the time that a leader has measured, whatever the clocks do.

use std::time::Duration;

use hydrascale_proto::state::v1::command::Op;
use hydrascale_types::{TailnetId, Timestamp};

use crate::Invariant::Retention;
use crate::Violation;
use crate::operation::Operation;
use crate::violation::require;

/// Longest pause between two measurements that can count too.
const PAUSE_MAX: Duration = Duration::from_secs(10);
const DELETION_DELAY: Duration = Duration::from_hours(7 * 24);

/// Checks an accepted operation.
pub(crate) fn check(operation: &Operation<'_>, found: &mut Vec<Violation>) {
    let (before, after) = (operation.before.running_time(), operation.after.running_time());
    let measured = if let Op::RecordRunningTime(op) = operation.op {
        Duration::from_millis(op.elapsed_ms) + PAUSE_MAX
    } else {
        Duration::ZERO
    };
    let ages_slowly = |at| after.since(at) <= before.since(at) + measured;
    require!(
        found,
        Retention,
        (before.total()..=before.total() + measured).contains(&after.total())
            && ages_slowly(Timestamp::default())
            && ages_slowly(operation.earlier)
            && after.since(operation.now).is_zero(),
        "the running time went from {before:?} to {after:?} at {}",
        operation.now
    );
    check_removals(operation, found);
}

fn check_removals(operation: &Operation<'_>, found: &mut Vec<Violation>) {
    let age = |at_ms| operation.after.running_time().since(Timestamp::from_unix_ms(at_ms));
    for entry in operation.before.additional_tailnets().iter() {
        require!(
            found,
            Retention,
            operation.after.additional_tailnets().get(TailnetId(entry.id)).is_some()
                || matches!(operation.op, Op::DeleteTailnet(op) if op.force && op.id == entry.id)
                || entry.deleted_at_ms.map(age) >= Some(DELETION_DELAY),
            "tailnet {} was removed within its retention",
            entry.id
        );
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::RecordRunningTime;

    use super::*;
    use crate::testing::Monitored;

    #[test]
    fn running_time_that_nobody_measured_is_reported() {
        let record = |elapsed_ms| Op::from(RecordRunningTime { from_ms: 0, elapsed_ms });
        let found = Monitored::new().pretend(record(1000), record(60_000));
        assert!(found.contains(&Retention), "{found:?}");
    }
}

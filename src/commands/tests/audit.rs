//! Filters of `audit list`.

use super::forms::Replica;
use super::{call, start_replica};

#[test]
fn a_period_is_given_by_ages_or_times() {
    let replica = Replica::start(start_replica);
    call(&replica.environment, "hydrascale users create ann", "");
    for (period, is_listed) in
        [("--since 2025-01-01T00:00:00Z --until 1h", true), ("--until 2025-01-01T00:00:00Z", false)]
    {
        let (code, out, err) =
            call(&replica.environment, &format!("hydrascale audit list {period}"), "");
        assert_eq!((code, out.contains("user.create")), (0, is_listed), "{period}: {out}{err}");
    }
}

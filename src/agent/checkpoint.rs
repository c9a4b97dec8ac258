//! What an agent leaves to its next run, and whether that run continues its coverage.

use std::time::Duration;

use hydrascale_types::Timestamp;
use serde::{Deserialize, Serialize};

use crate::ledger::Counted;
use crate::view::View;

/// Longest pause that loses no connection: the kernel keeps a closed one for at least 10 s.
const RESTART_MAX: Duration = Duration::from_secs(8);
/// Longest pause that counts as one reboot. A longer one may hide a boot without the agent.
const REBOOT_MAX: Duration = Duration::from_mins(15);

/// Settings of the tailnet, from the last answer of the server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Logging {
    /// Also before the first answer, so that an outage at the first start loses nothing.
    #[default]
    On,
    WithInternetDestinations,
    Off,
}

/// State of the host at the end of a run, or at the start of the next.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Moment {
    pub(crate) time: Timestamp,
    /// The kernel's random ID of this boot; empty if it is not known.
    pub(crate) boot: String,
    /// True if `tailscaled` is not running. False at the end of a run that has not stopped in order.
    pub(crate) is_idle: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    pub(crate) logging: Logging,
    /// The last one that `tailscaled` has given.
    pub(crate) view: Option<View>,
    /// End of the last report.
    pub(crate) end: Option<Moment>,
    pub(crate) counted: Counted,
}

/// Returns the start of the first period of a run: the previous `end` if no connection can have
/// been missed since. `was_tracking` tells that the kernel was still set up.
pub(crate) fn first_from(end: Option<&Moment>, start: &Moment, was_tracking: bool) -> Timestamp {
    let is_continued = |end: &&Moment| {
        let pause = start.time.saturating_since(end.time);
        let is_covered = match end.boot == start.boot {
            true => was_tracking && pause <= RESTART_MAX,
            false => end.is_idle && start.is_idle && pause <= REBOOT_MAX,
        };
        is_covered && end.time <= start.time && !end.boot.is_empty() && !start.boot.is_empty()
    };
    end.filter(is_continued).unwrap_or(start).time
}

#[cfg(test)]
mod tests {
    use super::*;

    fn moment(seconds: i64, boot: &str, is_idle: bool) -> Moment {
        Moment { time: Timestamp::from_unix_ms(1000 * seconds), boot: boot.to_owned(), is_idle }
    }

    #[test]
    fn coverage_continues_only_if_nothing_can_have_been_missed() {
        for (case, was_idle, start, was_tracking, is_continued) in [
            ("quick restart", false, moment(103, "a", false), true, true),
            ("slow restart", false, moment(120, "a", false), true, false),
            ("flushed table", false, moment(103, "a", false), false, false),
            ("clock set back", false, moment(99, "a", false), true, false),
            ("tailscaled may have run between", true, moment(200, "a", true), true, false),
            ("reboot", true, moment(200, "b", true), false, true),
            ("stopped before tailscaled", false, moment(103, "b", true), true, false),
            ("started after tailscaled", true, moment(103, "b", false), true, false),
            ("possibly several boots", true, moment(9000, "b", true), false, false),
            ("unknown boot", true, moment(103, "", true), true, false),
        ] {
            let end = moment(100, "a", was_idle);
            let expected = if is_continued { end.time } else { start.time };
            assert_eq!(first_from(Some(&end), &start, was_tracking), expected, "{case}");
            assert_eq!(first_from(None, &start, was_tracking), start.time);
        }
    }
}

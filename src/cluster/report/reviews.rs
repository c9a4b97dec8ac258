//! Warnings about access reviews that are late.

use std::time::Duration;

use hydrascale_findings::{Finding, FindingCode};
use hydrascale_state::{REVIEW_INTERVAL, State};
use hydrascale_types::Timestamp;

/// Time after which a repeating review would have been started.
const START_DELAY_MAX: Duration = Duration::from_hours(1);

/// Returns the warnings about the reviews of one tailnet.
pub fn review_warnings(state: &State, now: Timestamp) -> Vec<Finding> {
    let overdue = state.reviews().overdue(now).map(|review| {
        let due = Timestamp::from_unix_ms(review.due_at_ms);
        (FindingCode::AccessReviewOverdue, review.id, format!("was due at {due}"))
    });
    let repeating = state.reviews().iter().filter(|review| review.repeats);
    let stuck = repeating.filter_map(|review| {
        let age = now.saturating_since(Timestamp::from_unix_ms(review.started_at_ms));
        let problem = "cannot be repeated: its subjects are gone or too large, or too many reviews are stored";
        (age > REVIEW_INTERVAL + START_DELAY_MAX).then(|| (FindingCode::AccessReviewNotStarted, review.id, problem.to_owned()))
    });
    let finding = |(code, id, problem): (FindingCode, u64, String)| {
        Finding::new(code, format!("review {id}"), format!("access review {id} {problem}"))
    };
    overdue.chain(stuck).map(finding).collect()
}

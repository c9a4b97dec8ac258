//! The column for the last use of some access.

use hydrascale_policy::explain::Usage;

use crate::time;

pub(super) const HEADING: &str = "Last use";

/// Says "unused" only if no use can have been missed.
pub(super) fn cell(usage: Option<Usage>) -> Vec<String> {
    Vec::from_iter(usage.map(|usage| match (usage.last_used, usage.unused_since) {
        (Some(last), Some(_)) => time::format(last),
        (Some(last), None) => format!("{} or later", time::format(last)),
        (None, Some(since)) => format!("unused since {}", time::format(since)),
        (None, None) => "unknown".to_owned(),
    }))
}

#[cfg(test)]
mod tests {
    use hydrascale_types::Timestamp;

    use super::*;

    #[test]
    fn access_is_called_unused_only_if_that_is_certain() {
        let at = Some(Timestamp::from_unix_ms(1000));
        for (last_used, unused_since, expected) in [
            (at, at, "1970-01-01 00:00:01 UTC"),
            (at, None, "1970-01-01 00:00:01 UTC or later"),
            (None, at, "unused since 1970-01-01 00:00:01 UTC"),
            (None, None, "unknown"),
        ] {
            assert_eq!(cell(Some(Usage { last_used, unused_since })), [expected]);
        }
        assert!(cell(None).is_empty());
    }
}

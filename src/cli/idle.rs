//! Filters for credentials and users that are no longer in use.

use hydrascale_api_types::usage::Usage;
use hydrascale_types::Timestamp;

use crate::output::Output;
use crate::time;

/// Maximum number of names in the note about unknown uses.
const NAMED_MAX: usize = 20;

/// Keeps the items that are known to be idle since `start`, and names those that may be.
pub(crate) fn retain<T>(
    items: &mut Vec<T>,
    start: Timestamp,
    describe: impl Fn(&T) -> (String, Option<Usage>),
    out: &mut Output<'_>,
) {
    let mut unknown = Vec::new();
    items.retain(|item| {
        let (name, usage) = describe(item);
        let is_idle = usage.and_then(|usage| usage.is_idle_since(start));
        unknown.extend(is_idle.is_none().then_some(name));
        is_idle == Some(true)
    });
    if unknown.len() > NAMED_MAX {
        let more = unknown.split_off(NAMED_MAX).len();
        unknown.push(format!("and {more} more"));
    }
    if !unknown.is_empty() {
        let names = unknown.join(", ");
        out.note(&format!("Not listed, because their use in this period is unknown: {names}"));
    }
}

/// Formats the last use. It says `never` only if no use can be missing from the records.
pub(crate) fn last_use(usage: &Usage, now: Timestamp) -> String {
    match (usage.last_used, usage.unknown_before) {
        (None, None) => "never".to_owned(),
        (Some(last), before) if Some(last) >= before => time::format(last),
        (_, Some(before)) if before < now => format!("not after {}", time::format(before)),
        _ => "unknown".to_owned(),
    }
}

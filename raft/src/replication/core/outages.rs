//! Log lines about replicas that do not respond: one at the loss, one a minute, one at the return.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::probe::ProbeResult;

/// Duration of an outage from which it is logged; a restart takes less.
const LOG_AFTER: Duration = Duration::from_secs(5);
/// Interval between two lines about the same outage.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Current outages, by replica.
#[derive(Debug, Default)]
pub(super) struct Outages(BTreeMap<u64, Outage>);

#[derive(Debug)]
struct Outage {
    since: Instant,
    logged_at: Option<Instant>,
}

impl Outages {
    /// Records the results of probing all other replicas, and writes the lines that are due.
    pub(super) fn log(&mut self, results: &BTreeMap<u64, ProbeResult>, now: Instant) {
        self.0.retain(|id, _| results.contains_key(id));
        for (id, result) in results {
            let Err(error) = result else {
                if let Some(outage) = self.0.remove(id).filter(|outage| outage.logged_at.is_some())
                {
                    let elapsed_s = now.saturating_duration_since(outage.since).as_secs();
                    tracing::info!(replica.id = id, elapsed_s, "replica reachable again");
                }
                continue;
            };
            let outage = self.0.entry(*id).or_insert(Outage { since: now, logged_at: None });
            let elapsed_s = now.saturating_duration_since(outage.since).as_secs();
            match outage.logged_at {
                None if now >= outage.since + LOG_AFTER => {
                    tracing::warn!(replica.id = id, %error, "replica unreachable");
                }
                Some(at) if now >= at + LOG_INTERVAL => {
                    tracing::warn!(replica.id = id, elapsed_s, %error, "replica still unreachable");
                }
                None | Some(_) => continue,
            }
            outage.logged_at = Some(now);
        }
    }
}

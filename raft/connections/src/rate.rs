//! Rate of the actions of sources that are not preferred: connections and requests. All IPv6
//! sources of a /48 share one rate.

use std::collections::HashMap;
use std::time::Duration;

use hydrascale_runtime::rate::TokenBucket;
use tokio::time::Instant;

use crate::Source;

/// Cost of an action for its source: 20 per second.
const SOURCE_COST: Duration = Duration::from_millis(50);
/// The same while all sources together exceed their rate. A quiet source then has 10 actions; a
/// client needs 2 to register.
const OVERLOAD_COST: Duration = Duration::from_millis(2500);
/// Credit of a quiet source: 500 actions.
const SOURCE_CREDIT: Duration = Duration::from_secs(25);
/// Cost of an action for all sources together: 200 per second, a few percent of a core in
/// handshakes.
const TOTAL_COST: Duration = Duration::from_millis(5);
/// Credit of all sources together: 2,000 actions.
const TOTAL_CREDIT: Duration = Duration::from_secs(10);
/// Maximum number of sources with a rate of their own, at about 40 bytes each. Further ones are
/// refused under overload.
const SOURCES_MAX: usize = 65_536;
/// Minimum time between two removals of quiet sources.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(crate) struct Rates {
    sources: HashMap<Source, TokenBucket>,
    total: TokenBucket,
    swept_at: Option<Instant>,
}

impl Rates {
    /// Counts an action; returns false if it exceeds the rate.
    pub(crate) fn try_charge(&mut self, source: Source, now: Instant) -> bool {
        self.sweep(now);
        let source = source.site();
        // Copies, so that a refused action costs nothing in either bucket.
        let mut total = self.total;
        let is_within_total = total.try_take(TOTAL_COST, TOTAL_CREDIT, now).is_ok();
        let cost = if is_within_total { SOURCE_COST } else { OVERLOAD_COST };
        let old = self.sources.get(&source).copied();
        let mut own = old.unwrap_or_default();
        if own.try_take(cost, SOURCE_CREDIT, now).is_err() {
            return false;
        }
        self.total = total;
        if old.is_none() && self.sources.len() >= SOURCES_MAX {
            return is_within_total;
        }
        self.sources.insert(source, own);
        true
    }

    fn sweep(&mut self, now: Instant) {
        if self.swept_at.is_none_or(|at| now - at >= SWEEP_INTERVAL) {
            self.sources.retain(|_, bucket| !bucket.is_full(now));
            self.swept_at = Some(now);
        }
    }
}

//! Rate limits. Every function takes the time as an argument.
//!
//! [`TokenBucket`] is the algorithm, for limits whose costs vary or that delay instead of refusing.
//! [`RateLimiter`] and [`KeyedRateLimiter`] count events at a fixed [`Rate`], behind a lock.

#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::hash::Hash;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Number of keys below which a [`KeyedRateLimiter`] does not look for idle ones.
const PRUNE_FROM_KEYS: usize = 64;

/// Token bucket whose tokens are time: it gains one second in each second, up to a capacity. At 10
/// events per second, an event thus costs 100 ms, and a capacity of 2 s allows a burst of 20.
///
/// Only the time at which it is full again is stored (the generic cell rate algorithm), so the
/// caller passes the capacity. The default is a full bucket.
#[derive(Clone, Copy, Debug, Default)]
pub struct TokenBucket {
    full_at: Option<Instant>,
}

impl TokenBucket {
    /// Takes `cost` if the bucket holds all of it.
    ///
    /// # Errors
    /// The time that the bucket needs to gain the missing part. Nothing is taken.
    #[inline]
    pub fn try_take(
        &mut self,
        cost: Duration,
        capacity: Duration,
        now: Instant,
    ) -> Result<(), Duration> {
        let full_at = self.full_after(cost, now);
        let latest = now + capacity;
        if full_at > latest {
            return Err(full_at - latest);
        }
        self.full_at = Some(full_at);
        Ok(())
    }

    /// Takes `cost` unless the bucket is empty, so that a cost above the capacity can pass too.
    /// Returns true if it was taken.
    #[inline]
    pub fn try_overdraw(&mut self, cost: Duration, capacity: Duration, now: Instant) -> bool {
        let has_tokens = self.full_at.is_none_or(|full_at| full_at < now + capacity);
        if has_tokens {
            self.charge(cost, now);
        }
        has_tokens
    }

    /// Takes `cost`, even if that leaves a [debt](Self::debt).
    #[inline]
    pub fn charge(&mut self, cost: Duration, now: Instant) {
        self.full_at = Some(self.full_after(cost, now));
    }

    /// Like [`Self::charge`], but the bucket is full again after `refill_max` at the latest.
    #[inline]
    pub fn charge_capped(&mut self, cost: Duration, refill_max: Duration, now: Instant) {
        self.full_at = Some(self.full_after(cost, now).min(now + refill_max));
    }

    /// Returns the time until the bucket has repaid what was taken beyond its capacity.
    #[inline]
    pub fn debt(&self, capacity: Duration, now: Instant) -> Duration {
        self.full_at
            .map_or(Duration::ZERO, |full_at| full_at.saturating_duration_since(now + capacity))
    }

    /// Returns true if the bucket is full. Dropping it then loses nothing.
    #[inline]
    pub fn is_full(&self, now: Instant) -> bool {
        self.full_at.is_none_or(|full_at| full_at <= now)
    }

    #[inline]
    fn full_after(&self, cost: Duration, now: Instant) -> Instant {
        self.full_at.map_or(now, |full_at| full_at.max(now)) + cost
    }
}

/// Sustained rate of events, and the number that can pass at once after a pause.
#[derive(Clone, Copy, Debug)]
pub struct Rate {
    interval: Duration,
    burst: u32,
}

impl Rate {
    /// Allows one event per `interval`, without a burst.
    pub const fn every(interval: Duration) -> Self {
        Self { interval, burst: 1 }
    }

    /// Allows `count` events per second, and a burst of the same number.
    ///
    /// # Panics
    /// `count` is zero.
    pub const fn per_second(count: u32) -> Self {
        Self::every(Duration::from_nanos(1_000_000_000 / count as u64)).with_burst(count)
    }

    /// Allows `count` events per minute, and a burst of the same number.
    ///
    /// # Panics
    /// `count` is zero.
    pub const fn per_minute(count: u32) -> Self {
        Self::every(Duration::from_nanos(60_000_000_000 / count as u64)).with_burst(count)
    }

    /// Replaces the burst.
    #[must_use]
    pub const fn with_burst(self, burst: u32) -> Self {
        Self { burst, ..self }
    }

    fn take(self, bucket: &mut TokenBucket, events: u32, now: Instant) -> Result<(), Duration> {
        bucket.try_take(self.interval * events, self.interval * self.burst, now)
    }
}

/// Limit on one stream of events.
#[derive(Debug)]
pub struct RateLimiter {
    rate: Rate,
    bucket: Mutex<TokenBucket>,
}

impl RateLimiter {
    /// Creates a limiter that has its whole burst.
    pub fn new(rate: Rate) -> Self {
        Self { rate, bucket: Mutex::default() }
    }

    /// Counts an event.
    ///
    /// # Errors
    /// The time until an event is allowed. A refused event does not count.
    pub fn check(&self, now: Instant) -> Result<(), Duration> {
        self.rate.take(&mut self.bucket.lock(), 1, now)
    }
}

/// Separate limit for each key.
///
/// A key that has its whole burst again is idle, and needs no memory. Idle keys are dropped whenever
/// the number of keys has doubled, so it stays below twice the peak of the active ones. If strangers
/// choose the keys, the caller must also limit [`Self::key_count`].
#[derive(Debug)]
pub struct KeyedRateLimiter<K> {
    rate: Rate,
    table: Mutex<Table<K>>,
}

#[derive(Debug)]
struct Table<K> {
    buckets: HashMap<K, TokenBucket>,
    /// Number of keys at which the idle ones are dropped.
    prune_at: usize,
}

impl<K> Table<K> {
    fn prune(&mut self, now: Instant) {
        self.buckets.retain(|_, bucket| !bucket.is_full(now));
        self.prune_at = PRUNE_FROM_KEYS.max(2 * self.buckets.len());
    }
}

impl<K: Eq + Hash> KeyedRateLimiter<K> {
    /// Creates a limiter in which each key has its whole burst.
    pub fn new(rate: Rate) -> Self {
        let table = Table { buckets: HashMap::new(), prune_at: PRUNE_FROM_KEYS };
        Self { rate, table: Mutex::new(table) }
    }

    /// Counts an event of `key`.
    ///
    /// # Errors
    /// The time until an event is allowed. A refused event does not count.
    pub fn check(&self, key: K, now: Instant) -> Result<(), Duration> {
        self.check_many(key, 1, now)
    }

    /// Counts all of these events, or none. More than the burst never pass.
    ///
    /// # Errors
    /// As for [`Self::check`].
    pub fn check_many(&self, key: K, events: u32, now: Instant) -> Result<(), Duration> {
        let mut table = self.table.lock();
        if table.buckets.len() >= table.prune_at {
            table.prune(now);
        }
        self.rate.take(table.buckets.entry(key).or_default(), events, now)
    }

    /// Returns the number of keys in memory, including idle ones.
    pub fn key_count(&self) -> usize {
        self.table.lock().buckets.len()
    }

    /// Drops the idle keys now. This visits every key.
    pub fn prune(&self, now: Instant) {
        self.table.lock().prune(now);
    }
}

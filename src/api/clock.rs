//! Clock for the check of expiry times.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use hydrascale_core::types::Timestamp;

use super::error::ApiError;

/// Source of the current time, for local decisions such as the expiry of a key.
#[derive(Clone)]
pub struct Clock(Arc<dyn Fn() -> Timestamp + Send + Sync>);

impl Clock {
    /// Returns the host's clock.
    pub fn system() -> Self {
        Self::new(|| {
            let since = SystemTime::now()
                .duration_since(UNIX_EPOCH)
                .unwrap_or_default();
            Timestamp::from_unix_ms(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
        })
    }

    /// Returns a clock that calls `now`.
    pub fn new(now: impl Fn() -> Timestamp + Send + Sync + 'static) -> Self {
        Self(Arc::new(now))
    }

    /// Returns the current time.
    pub fn now(&self) -> Timestamp {
        (self.0)()
    }

    /// Returns the expiry that a request gives as a time or as a lifetime.
    ///
    /// # Errors
    /// The request gives both.
    pub(super) fn expiry(
        &self,
        expiration: Option<Timestamp>,
        lifetime_ms: Option<u64>,
    ) -> Result<Option<Timestamp>, ApiError> {
        match (expiration, lifetime_ms) {
            (Some(_), Some(_)) => {
                let detail = "set expiration or lifetimeMs, not both";
                Err(ApiError::bad_request(detail).at("body.lifetimeMs"))
            }
            (None, Some(ms)) => Ok(Some(self.now().saturating_add(Duration::from_millis(ms)))),
            (expiration, None) => Ok(expiration),
        }
    }
}

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Clock")
    }
}

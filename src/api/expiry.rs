//! Expiry times in requests.

use std::time::Duration;

use hydrascale_types::Timestamp;

use super::error::ApiError;

/// Returns the expiry that a request gives as a time or as a lifetime.
///
/// # Errors
/// The request gives both.
pub(super) fn expiry(
    now: Timestamp,
    expiration: Option<Timestamp>,
    lifetime_ms: Option<u64>,
) -> Result<Option<Timestamp>, ApiError> {
    match (expiration, lifetime_ms) {
        (Some(_), Some(_)) => {
            let detail = "set expiration or lifetimeMs, not both";
            Err(ApiError::bad_request(detail).at("body.lifetimeMs"))
        }
        (None, Some(ms)) => Ok(Some(now.saturating_add(Duration::from_millis(ms)))),
        (expiration, None) => Ok(expiration),
    }
}

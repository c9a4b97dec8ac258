//! Planner: the leader's next step, and the times of renewals and retries. Pure.

use std::time::Duration;

use hydrascale_proto::state::v1::{
    AcmeCertificate, AcmeFailure, AcmeProgress, AcmeSettings, AcmeWindow,
};
use hydrascale_types::Timestamp;

use super::failure::{Failure, Invalidated};
use super::transport::RETRY_AFTER_MAX;

/// Delay after the first failure, doubled for each further one.
const RETRY: Duration = Duration::from_secs(5);
/// The same if a new order follows: Let's Encrypt allows five failed validations per hour.
const RETRY_ORDER: Duration = Duration::from_mins(2);
/// Maximum delay. It leaves 48 attempts for a certificate of six days.
const RETRY_MAX: Duration = Duration::from_hours(1);
/// Age at which an order is given up if it fails or still waits. An order usually takes seconds.
pub(super) const ORDER_LIFETIME: Duration = Duration::from_hours(6);
/// Maximum length of the text of a failure, in characters. It quotes the authority.
const TEXT_CHARS_MAX: usize = 512;

/// Step of the leader. Its result is committed before the next one begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    WithdrawChallenge,
    CreateAccount,
    CreateOrder,
    ContinueOrder,
    AskRenewalWindow,
}

/// Adapts the progress to the settings in force and to new requests for a renewal. Both end a delay,
/// except for one that the authority has demanded.
pub(super) fn adopt(
    progress: &mut AcmeProgress,
    settings: Option<&AcmeSettings>,
    requests: u64,
    now: Timestamp,
) {
    let Some(settings) = settings else {
        progress.order = None;
        return;
    };
    progress.failure.take_if(|failure| is_from_the_future(failure, now));
    let old = progress.settings.replace(settings.clone()).unwrap_or_default();
    let is_requested = progress.renewal_requests != requests;
    progress.renewal_requests = requests;
    if old != *settings {
        progress.order = None;
    }
    if let Some(certificate) = &mut progress.certificate {
        certificate.renewal_requested |= is_requested;
    }
    if old.directory_url != settings.directory_url {
        (progress.account, progress.failure) = (None, None);
    }
    if let Some(failure) = &mut progress.failure
        && (is_requested || old != *settings)
    {
        failure.count = 0;
        failure.retry_at_ms = failure.limited_until_ms.max(now.unix_ms());
    }
    // The settings may have been changed back to the settings of the certificate.
    if progress.account.is_some() && progress.order.is_none() && !needs_certificate(progress, now) {
        progress.failure.take_if(|failure| failure.retry_at_ms <= now.unix_ms());
    }
}

/// Returns true if the delay is longer than any that a failure before `now` can have caused. A clock
/// that was ahead has then recorded it. One more [`RETRY_MAX`] allows for the clock of another leader.
fn is_from_the_future(failure: &AcmeFailure, now: Timestamp) -> bool {
    let is_own_delay = failure.retry_at_ms > failure.limited_until_ms;
    let longest = if is_own_delay { RETRY_MAX } else { RETRY_AFTER_MAX };
    failure.retry_at_ms > now.saturating_add(longest + RETRY_MAX).unix_ms()
}

/// Returns the step that is due.
pub(super) fn next_step(
    progress: &AcmeProgress,
    is_on: bool,
    ask_window_at: Timestamp,
    now: Timestamp,
) -> Option<Step> {
    let retry_at_ms = progress.failure.as_ref().map_or(0, |failure| failure.retry_at_ms);
    if progress.challenge.is_some() && progress.order.is_none() {
        Some(Step::WithdrawChallenge)
    } else if !is_on || now.unix_ms() < retry_at_ms {
        None
    } else if progress.account.is_none() {
        Some(Step::CreateAccount)
    } else if progress.order.is_some() {
        Some(Step::ContinueOrder)
    } else if needs_certificate(progress, now) {
        Some(Step::CreateOrder)
    } else {
        (ask_window_at <= now).then_some(Step::AskRenewalWindow)
    }
}

/// Returns the certificate if it has the name and the authority of the settings.
pub(super) fn predecessor(progress: &AcmeProgress) -> Option<&AcmeCertificate> {
    let settings = progress.settings.as_ref()?;
    let certificate = progress.certificate.as_ref();
    certificate.filter(|certificate| {
        certificate.hostname == settings.hostname
            && certificate.directory_url == settings.directory_url
    })
}

fn needs_certificate(progress: &AcmeProgress, now: Timestamp) -> bool {
    let profile = progress.settings.as_ref().map(|settings| &settings.profile);
    predecessor(progress).is_none_or(|certificate| {
        certificate.renewal_requested
            || certificate.renew_at_ms <= now.unix_ms()
            || Some(&certificate.profile) != profile
    })
}

/// Ends the order with its certificate, which is due at two thirds of its lifetime.
pub(super) fn complete(progress: &mut AcmeProgress, mut certificate: AcmeCertificate) {
    let lifetime = certificate.not_after_ms - certificate.not_before_ms;
    let due = certificate.not_after_ms - lifetime / 3;
    certificate.renew_at_ms = due.max(earliest_renewal_ms(&certificate));
    progress.certificate = Some(certificate);
    (progress.order, progress.failure) = (None, None);
}

/// Moves the renewal into a window that the authority suggests. `random` is at least 0 and below 1.
pub(super) fn apply_renewal_window(
    certificate: &mut AcmeCertificate,
    window: AcmeWindow,
    random: f64,
) {
    if certificate.window == Some(window) {
        return;
    }
    let mut due = window.start_ms + ((window.end_ms - window.start_ms) as f64 * random) as i64;
    // Only a changed window, as after a revocation, makes a new certificate due.
    if certificate.window.replace(window).is_none() {
        due = due.max(earliest_renewal_ms(certificate));
    }
    let reserve = (certificate.not_after_ms - certificate.obtained_at_ms) / 6;
    certificate.renew_at_ms = due.min(certificate.not_after_ms - reserve);
}

/// Returns the limit that prevents a series of orders if certificates are due when they arrive.
const fn earliest_renewal_ms(certificate: &AcmeCertificate) -> i64 {
    certificate.obtained_at_ms + (certificate.not_after_ms - certificate.obtained_at_ms) / 3
}

/// Returns the age of the order; zero without one.
pub(super) fn order_age(progress: &AcmeProgress, now: Timestamp) -> Duration {
    let created = progress.order.as_ref().map(|order| order.created_at_ms);
    now.saturating_since(created.map_or(now, Timestamp::from_unix_ms))
}

/// Records a failure and the time of the next attempt. `demanded` is the authority's delay.
pub(super) fn fail(
    progress: &mut AcmeProgress,
    failure: &Failure,
    demanded: Duration,
    now: Timestamp,
) {
    let ends_order =
        failure.invalidated != Invalidated::Nothing || order_age(progress, now) >= ORDER_LIFETIME;
    let ended = progress.order.take_if(|_| ends_order);
    progress.account.take_if(|_| failure.invalidated == Invalidated::Account);
    let earlier = progress.failure.as_ref().map_or(0, |previous| previous.count);
    let first = if ended.is_some() { RETRY_ORDER } else { RETRY };
    let delay = first.saturating_mul(2_u32.saturating_pow(earlier));
    let text = failure.text.replace(char::is_control, " ");
    progress.failure = Some(AcmeFailure {
        text: text.chars().take(TEXT_CHARS_MAX).collect(),
        count: earlier.saturating_add(1),
        retry_at_ms: now.saturating_add(delay.min(RETRY_MAX).max(demanded)).unix_ms(),
        limited_until_ms: now.saturating_add(demanded).unix_ms(),
    });
}

#[cfg(test)]
mod tests;

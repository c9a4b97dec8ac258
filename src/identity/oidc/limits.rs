//! Limits of single sign-on. Counters: `hydrascale_oidc_limit_hits_total{limit}` and
//! `hydrascale_oidc_failures_total{reason}`.

use std::time::Duration;

/// Timeout of a request to a provider while a user waits.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout of a token refresh. It is long, because a rotated token is lost with the answer.
pub(super) const REFRESH_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout of a request of a browser, with its body and its wait for the provider.
pub(super) const PAGE_TIMEOUT: Duration = Duration::from_secs(45);
/// Time for which the last page of a login waits for the device; a client needs about a second.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum size of an answer of a provider, in bytes: enough for thousands of groups and a photo.
pub(super) const ANSWER_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Maximum size of a form, in bytes; real ones have less than 100.
pub(super) const FORM_BYTES_MAX: usize = 1024;
/// Maximum length of a claim of the profile, in bytes; users often choose these themselves.
pub(super) const CLAIM_BYTES_MAX: usize = 1024;
/// Maximum size of the claims in the report of a test, in bytes; the report is one log entry.
pub(super) const RAW_CLAIMS_BYTES_MAX: usize = 24 * 1024;
/// Maximum number of codes that are redeemed at one provider at once: 200 logins per second if it
/// answers in 300 ms.
pub(super) const EXCHANGES_MAX: usize = 128;
/// Maximum number of callbacks that wait for one provider: two for each possible pending login.
pub(super) const CALLBACKS_MAX: usize = 2048;
/// Callbacks per minute for one link: each costs a request to the provider.
pub(super) const LINK_CALLBACKS_PER_MINUTE: u32 = 20;
/// Reads of a provider's keys per second, however many tokens have an unknown key.
pub(super) const DISCOVERIES_PER_SECOND: u32 = 2;
/// Maximum number of token refreshes at one provider at once: 25 a second if it answers in 300 ms.
pub(super) const REFRESHES_MAX: usize = 16;
/// Tolerated difference between the clocks of a provider and a replica.
pub(super) const CLOCK_LEEWAY: Duration = Duration::from_secs(120);
/// Time by which a fresh login may precede its request: times in tokens are whole seconds, and the
/// clocks of replicas differ.
pub(super) const FRESHNESS_LEEWAY: Duration = Duration::from_secs(5);
/// Lifetime of the API key of `hydrascale login`: one working day.
pub(super) const CLI_KEY_LIFETIME: Duration = Duration::from_secs(12 * 3600);
/// Time between two requests of a command line that waits; each reads only local state.
pub(super) const CLI_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Device codes that a replica issues per minute: each is a write that any host can cause.
pub(super) const DEVICE_CODES_PER_MINUTE: u32 = 30;
/// Maximum number of pending device codes of one public source, so that it leaves some to others.
pub(super) const SOURCE_DEVICE_CODES_MAX: usize = 10;
/// Number of devices on the approval page, which stays below 50 KB with the longest names.
pub(super) const WAITING_DEVICES_SHOWN: usize = 12;
/// Failed refreshes in a row that suspend a user while the provider confirms other users. Fewer can
/// be a short fault of the provider.
pub(super) const FAILED_REFRESHES_MAX: u32 = 3;
/// Refusals in one round that are many if they are more than half of the answers.
pub(super) const MAJORITY_REFUSALS_MIN: usize = 2;
/// Refusals in one round that are many if they are at least a tenth of the answers.
pub(super) const MINORITY_REFUSALS_MIN: usize = 10;
/// Maximum number of tailnets to which a new refresh token is copied, with one log entry each. The
/// other tailnets of the account read one of these copies, so reaching the limit refuses nothing.
pub(super) const TOKEN_COPIES_MAX: usize = 8;
/// Attempts to copy a refresh token. One fails if the leader rotates the old token at the same time.
pub(super) const TOKEN_COPY_ATTEMPTS: usize = 3;
/// Time that a round leaves a sign-in to another tailnet to store the token that replaces a refused one.
pub(super) const TOKEN_HANDOVER_DELAY: Duration = Duration::from_secs(2);
/// Attempts of one refresh that a rate limit refuses, after which the provider counts as down.
pub(super) const LIMITED_ATTEMPTS_MAX: usize = 8;
/// Time before the end of a refresh token at which its user is asked to log in.
pub(super) const TOKEN_END_NOTICE: Duration = Duration::from_hours(7 * 24);
/// Time for which a user keeps groups that the provider no longer lists: more than a weekend.
pub(super) const OMITTED_GROUPS_LIFE: Duration = Duration::from_hours(3 * 24);
/// Lowest age at which a refused token may have reached a maximum that its provider does not state.
pub(super) const UNSTATED_LIFETIME_MIN: Duration = Duration::from_hours(24);

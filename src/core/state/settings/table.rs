//! The table of tailnet settings. Reading the file, comparing replicas, reloading, the API, the
//! command line, the audit log and the reference in `deploy/docs/reference/settings.md` all use
//! these rows.
//!
//! Apply depends on every column, so a row does not change after its release.

use std::time::Duration;

use hydrascale_machine::FEATURE_LEVELS;

use super::definition::settings;
use crate::PRUNE_AFTER_MIN;

const MIN: u32 = FEATURE_LEVELS.min;
const MAX: u32 = FEATURE_LEVELS.max;
const MILLISECOND: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_mins(1);
const DAY: Duration = Duration::from_hours(24);
/// An ephemeral node must survive a missed keep-alive (60 s) and the reconnection.
const INACTIVITY_MIN: Duration = Duration::from_secs(66);

// Name => field: kind(minimum) = default,
//     key, who may set it, limit, storage, feature level;
settings! {
    /// Time for which the history of access and finished access reviews are kept.
    AccessHistory => access_history: Period(Duration::from_hours(7 * 24)) = 400 * DAY,
        "access_history.max_age", AllScope, Free, Keyed, MAX;
    /// Time for which connection logs and recorded sessions are kept.
    ArchiveAge => archive_age_max: Period(DAY) = 180 * DAY,
        "archive.max_age", AllScope, Free, Keyed, MAX;
    /// Devices without a preference turn on automatic updates. On others, run `tailscale set --auto-update`.
    AutoUpdate => auto_update: Switch = false,
        "auto_update.enabled", SettingsScope, Free, Keyed, MIN;
    /// Agents on servers and routers report who connects to them. Members are told on their page.
    ConnectionLogs => connection_logs: Switch = false,
        "connection_logs.enabled", AllScope, Free, Keyed, MAX;
    /// Agents on exit nodes also report the addresses and ports on the internet.
    InternetDestinations => internet_destinations: Switch = false,
        "connection_logs.internet_destinations", AllScope, Free, Keyed, MAX;
    /// New nodes wait for `nodes approve`.
    DeviceApproval => device_approval: Switch = false,
        "device_approval", SettingsScope, Free, Field, MIN;
    /// Clients may upload their logs to Tailscale. Running clients need a restart to begin.
    Logtail => logtail: Switch = false,
        "logtail.enabled", SettingsScope, Free, Keyed, MIN;
    /// Maximum lifetime of new API keys; 0 means no limit.
    ApiKeyLifetime => api_key_lifetime_max: OptionalPeriod(MILLISECOND) = None,
        "max_lifetime.api_key", AllScope, Maximum, Field, MIN;
    /// Maximum lifetime of keys created through API v2; 0 means no limit.
    ApiV2Lifetime => api_v2_lifetime_max: OptionalPeriod(MILLISECOND) = Some(90 * DAY),
        "max_lifetime.api_v2", AllScope, Maximum, Field, MIN;
    /// Maximum lifetime of new pre-auth keys; 0 means no limit.
    AuthKeyLifetime => auth_key_lifetime_max: OptionalPeriod(MILLISECOND) = None,
        "max_lifetime.auth_key", AllScope, Maximum, Field, MIN;
    /// Age at which the secret of an OAuth client must be rotated; 0 means no limit.
    ClientSecretLifetime => client_secret_lifetime_max: OptionalPeriod(MILLISECOND) = None,
        "max_lifetime.client_secret", AllScope, Maximum, Field, MIN;
    /// Maximum lifetime of keys created in the console or after `login`; 0 means no limit.
    ConsoleLifetime => console_lifetime_max: OptionalPeriod(MILLISECOND) = Some(365 * DAY),
        "max_lifetime.console", AllScope, Maximum, Field, MIN;
    /// Users without a role can sign in, to manage their own nodes and request access.
    MemberPage => member_page: Switch = true,
        "member_page", SettingsScope, Free, Field, MIN;
    /// Oldest client version that can log in.
    MinimumRelease => minimum_release: Version = None,
        "node.client_version.minimum", SettingsScope, Minimum, Keyed, MIN;
    /// Clients older than this version ask their users to update.
    RecommendedRelease => recommended_release: Version = None,
        "node.client_version.recommended", SettingsScope, Free, Keyed, MIN;
    /// Time offline after which an ephemeral node is deleted.
    EphemeralInactivity => ephemeral_inactivity: Period(INACTIVITY_MIN) = 2 * MINUTE,
        "node.ephemeral.inactivity_timeout", DevicesScope, Free, Field, MIN;
    /// An ephemeral node takes over the name of the node that it replaces.
    ReuseNames => reuses_names: Switch = false,
        "node.ephemeral.reuse_names", DevicesScope, Free, Field, MIN;
    /// Lifetime of a node key, from the node's next login; 0 means no expiry.
    NodeExpiry => node_expiry: OptionalPeriod(SECOND) = None,
        "node.expiry", SettingsScope, Maximum, Field, MIN;
    /// `node.expiry` applies only to logins with single sign-on. An operator's limit applies to all.
    ExpirySsoOnly => expiry_sso_only: Switch = false,
        "node.expiry_sso_only", SettingsScope, Free, Keyed, MIN;
    /// How long before its key expires a client shows a warning; 0 means never.
    ExpiryWarning => expiry_warning: Period(Duration::ZERO) = 7 * DAY,
        "node.expiry_warning", SettingsScope, Free, Keyed, MIN;
    /// Maximum number of untagged nodes per user; 0 means no limit.
    NodesPerUser => nodes_per_user_max: Count = 0,
        "node.max_per_user", SettingsScope, Maximum, Field, MIN;
    /// Time offline after which any node is deleted; 0 means never.
    PruneAfter => prune_after: OptionalPeriod(PRUNE_AFTER_MIN) = None,
        "node.prune_after", DevicesScope, Free, Field, MIN;
    /// Clients use the nearest router of a subnet, instead of one primary router for all.
    RegionalRouting => regional_routing: Switch = false,
        "node.routes.regional", SettingsScope, Free, Keyed, MIN;
    /// Clients that allow it report their serial numbers, by which inventories find them.
    SerialNumbers => collects_serial_numbers: Switch = false,
        "posture.collect_serial_numbers", SettingsScope, Free, Keyed, MAX;
    /// Maximum number of nodes per pre-auth key; 0 means no limit.
    NodesPerKey => nodes_per_key_max: Count = 0,
        "preauth_keys.max_nodes", SettingsScope, Maximum, Field, MIN;
    /// Order in which new nodes get their addresses: `sequential` or `random`.
    Allocation => random_allocation: Order = false,
        "prefixes.allocation", SettingsScope, Free, Field, MIN;
    /// Nodes can send files with Taildrop.
    Taildrop => taildrop: Switch = true,
        "taildrop.enabled", SettingsScope, Free, Keyed, MIN;
    /// Time within which a user must complete an interactive login or an SSH check.
    LoginTtl => login_ttl: Period(SECOND) = 15 * MINUTE,
        "tuning.register_cache_expiration", Operator, Free, Field, MIN;
}

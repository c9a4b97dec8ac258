//! Initial settings of the tailnet, and feature settings that are sent to clients.

use std::time::Duration;

use hydrascale_netmap::FeatureConfig;
use hydrascale_state::{MaxLifetimes, PRUNE_AFTER_MIN, Settings};
use hydrascale_types::Release;
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use serde::Serialize;

use super::compat::is_set;
use super::duration::parse_prometheus_duration;
use super::oidc::OidcConfig;
use super::reader::Reader;

/// Range of a file of headscale 0.22 that names none.
pub(super) const DEFAULT_PREFIX: &str = "100.64.0.0/10";
/// Lifetime that headscale 0.22 uses if `oidc.expiry` is invalid.
const FORMER_EXPIRY: Duration = Duration::from_hours(180 * 24);
/// Default of `node.ephemeral.inactivity_timeout`.
const EPHEMERAL_INACTIVITY: Duration = Duration::from_secs(120);
/// Lower limit, so that an ephemeral node survives a missed keep-alive (60 s) and the reconnection.
const EPHEMERAL_INACTIVITY_MIN: Duration = Duration::from_secs(65);
/// Default of `node.expiry_warning`.
pub(super) const EXPIRY_WARNING: Duration = Duration::from_hours(7 * 24);
/// Default of `tuning.register_cache_expiration`.
const LOGIN_TTL: Duration = Duration::from_secs(15 * 60);
/// Time for which a node counts as online after its map stream closed.
const STREAM_GRACE: Duration = Duration::from_secs(10);
/// Time for which a node counts as online after its replica died.
const REPLICA_GRACE: Duration = Duration::from_secs(25);
/// Default of `preauth_keys.revoked_retention`.
const REVOKED_RETENTION: Duration = Duration::from_secs(168 * 3600);
/// Default of `preauth_keys.expired_retention`.
const EXPIRED_RETENTION: Duration = Duration::from_secs(720 * 3600);

/// Address ranges and lifetimes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct TailnetConfig {
    /// IPv4 range of the nodes (`prefixes.v4`); at least one of the two ranges is set.
    pub ipv4_prefix: Option<Ipv4Net>,
    /// IPv6 range of the nodes (`prefixes.v6`).
    pub ipv6_prefix: Option<Ipv6Net>,
    /// True if addresses are allocated randomly (`prefixes.allocation: random`), else in sequence.
    pub random_allocation: bool,
    /// Time offline after which ephemeral nodes are deleted (`node.ephemeral.inactivity_timeout`).
    pub ephemeral_inactivity: Duration,
    /// Lifetime of node keys (`node.expiry`); absent = they do not expire.
    pub node_expiry: Option<Duration>,
    /// Lifetime of a pending login (`tuning.register_cache_expiration`).
    pub login_ttl: Duration,
    /// Time for which revoked pre-auth keys are kept (`preauth_keys.revoked_retention`); absent =
    /// forever. The leader's value is in effect.
    #[serde(skip)]
    pub revoked_retention: Option<Duration>,
    /// The same for keys that have expired or are used up (`preauth_keys.expired_retention`).
    #[serde(skip)]
    pub expired_retention: Option<Duration>,
    /// Maximum number of nodes of one user (`node.max_per_user`); 0 = no limit.
    pub nodes_per_user_max: u32,
    /// Maximum number of nodes of one pre-auth key (`preauth_keys.max_nodes`); 0 = no limit.
    pub nodes_per_key_max: u32,
    /// Maximum lifetimes of credentials (`max_lifetime`).
    pub max_lifetimes: MaxLifetimes,
    /// Absence after which the cluster deletes a node (`node.prune_after`); absent = never.
    pub prune_after: Option<Duration>,
    /// True if an ephemeral node gets the name of the node that it replaces
    /// (`node.ephemeral.reuse_names`).
    pub reuses_names: bool,
}

impl TailnetConfig {
    pub(super) fn read(reader: &mut Reader<'_>) -> Self {
        let (ipv4_prefix, ipv6_prefix) = read_prefixes(reader);
        let random_allocation = reader
            .parse("prefixes.allocation", |text| match text {
                "sequential" => Ok(false),
                "random" => Ok(true),
                _ => Err("must be sequential or random"),
            })
            .unwrap_or(false);
        let retention = reader.duration("preauth_keys.expired_retention");
        let retention = retention.unwrap_or(EXPIRED_RETENTION);
        Self {
            ipv4_prefix,
            ipv6_prefix,
            random_allocation,
            ephemeral_inactivity: read_ephemeral_inactivity(reader),
            node_expiry: read_node_expiry(reader),
            revoked_retention: read_revoked_retention(reader),
            expired_retention: Some(retention).filter(|it| !it.is_zero()),
            nodes_per_user_max: reader.integer("node.max_per_user", 0, u32::MAX).unwrap_or(0),
            nodes_per_key_max: reader.integer("preauth_keys.max_nodes", 0, u32::MAX).unwrap_or(0),
            max_lifetimes: read_max_lifetimes(reader),
            prune_after: read_prune_after(reader),
            reuses_names: reader.bool("node.ephemeral.reuse_names").unwrap_or(false),
            login_ttl: reader
                .duration("tuning.register_cache_expiration")
                .filter(|ttl| ttl.as_millis() > 0)
                .unwrap_or(LOGIN_TTL),
        }
    }

    /// Returns the settings that the replicated state has for all replicas.
    pub fn settings(&self) -> Settings {
        Settings {
            ipv4_prefix: self.ipv4_prefix,
            ipv6_prefix: self.ipv6_prefix,
            random_allocation: self.random_allocation,
            ephemeral_inactivity: self.ephemeral_inactivity,
            node_expiry: self.node_expiry,
            login_ttl: self.login_ttl,
            stream_grace: STREAM_GRACE,
            replica_grace: REPLICA_GRACE,
            nodes_per_user_max: self.nodes_per_user_max,
            nodes_per_key_max: self.nodes_per_key_max,
            max_lifetimes: self.max_lifetimes,
            prune_after: self.prune_after,
            reuses_names: self.reuses_names,
        }
    }
}

fn read_max_lifetimes(reader: &mut Reader<'_>) -> MaxLifetimes {
    let default = MaxLifetimes::default();
    let mut read = |key, default: Option<Duration>| {
        let max = reader.parse(key, parse_prometheus_duration).or(default);
        max.filter(|max| !max.is_zero())
    };
    MaxLifetimes {
        auth_key: read("max_lifetime.auth_key", default.auth_key),
        api_key: read("max_lifetime.api_key", default.api_key),
        client_secret: read("max_lifetime.client_secret", default.client_secret),
        api_v2: read("max_lifetime.api_v2", default.api_v2),
        console: read("max_lifetime.console", default.console),
    }
}

fn read_prune_after(reader: &mut Reader<'_>) -> Option<Duration> {
    const KEY: &str = "node.prune_after";
    let after = reader.parse(KEY, parse_prometheus_duration);
    let after = after.filter(|it| !it.is_zero())?;
    if after < PRUNE_AFTER_MIN {
        let setting = reader.setting(KEY)?;
        reader.fail(setting.error("must be at least 1d, such as 90d, or 0 for never"));
    }
    Some(after)
}

fn read_prefixes(reader: &mut Reader<'_>) -> (Option<Ipv4Net>, Option<Ipv6Net>) {
    let mut ipv4 = reader.parse("prefixes.v4", |text| {
        text.parse::<Ipv4Net>()
            .map(|net| net.trunc())
            .map_err(|_| "must be an IPv4 network such as 100.64.0.0/10")
    });
    let mut ipv6 = reader.parse("prefixes.v6", |text| {
        text.parse::<Ipv6Net>()
            .map(|net| net.trunc())
            .map_err(|_| "must be an IPv6 network such as fd7a:115c:a1e0::/48")
    });
    let given = is_set(reader, "prefixes.v4") || is_set(reader, "prefixes.v6");
    let older = reader.parse_list("ip_prefixes", |text| {
        text.parse::<IpNet>().map_err(|_| "must be a network such as 100.64.0.0/10")
    });
    if !given {
        for net in &older {
            match net.trunc() {
                IpNet::V4(net) => ipv4 = ipv4.or(Some(net)),
                IpNet::V6(net) => ipv6 = ipv6.or(Some(net)),
            }
            if ![ipv4.map(IpNet::V4), ipv6.map(IpNet::V6)].contains(&Some(net.trunc())) {
                reader.notice(format!(
                    "ip_prefixes: {net} is not used: a node has one address of each family"
                ));
            }
        }
    }
    if !given && older.is_empty() && reader.is_legacy() {
        reader.notice(format!(
            "prefixes.v4 is missing; {DEFAULT_PREFIX} is used, as in headscale 0.22"
        ));
        ipv4 = DEFAULT_PREFIX.parse().ok();
    } else if !given && older.is_empty() {
        let problem = "needs an address range; set prefixes.v4 (100.64.0.0/10), prefixes.v6 \
                       (fd7a:115c:a1e0::/48) or both";
        reader.fail_key("prefixes", problem);
    }
    if ipv4.is_some() != ipv6.is_some() {
        let missing = if ipv4.is_some() { "v6" } else { "v4" };
        reader.notice(format!(
            "prefixes.{missing}: not set, so Tailscale's Rust client cannot join: it needs an \
             address of each family"
        ));
    }
    report_unusual_ranges(reader, ipv4, ipv6);
    (ipv4, ipv6)
}

/// Adds notices for ranges outside Tailscale's: clients filter and route only the latter as part of
/// the tailnet.
fn report_unusual_ranges(reader: &mut Reader<'_>, ipv4: Option<Ipv4Net>, ipv6: Option<Ipv6Net>) {
    let within = |net: IpNet, range: &str| {
        range.parse::<IpNet>().is_ok_and(|range: IpNet| range.contains(&net))
    };
    if let Some(net) = ipv4.filter(|net| !within((*net).into(), "100.64.0.0/10")) {
        reader.notice(format!(
            "prefixes.v4: {net} is outside 100.64.0.0/10: Tailscale clients do not support it"
        ));
    }
    if let Some(net) = ipv6.filter(|net| !within((*net).into(), "fd7a:115c:a1e0::/48")) {
        reader.notice(format!(
            "prefixes.v6: {net} is outside fd7a:115c:a1e0::/48: Tailscale clients do not support it"
        ));
    }
}

fn read_revoked_retention(reader: &mut Reader<'_>) -> Option<Duration> {
    const KEY: &str = "preauth_keys.revoked_retention";
    if reader.setting(KEY).is_none() {
        return Some(REVOKED_RETENTION);
    }
    reader.duration(KEY).filter(|it| !it.is_zero())
}

fn read_ephemeral_inactivity(reader: &mut Reader<'_>) -> Duration {
    const KEY: &str = "node.ephemeral.inactivity_timeout";
    let read = |reader: &mut Reader<'_>| {
        let timeout = reader.duration(KEY)?;
        if timeout <= EPHEMERAL_INACTIVITY_MIN {
            let setting = reader.setting(KEY)?;
            reader.fail(setting.error("must be more than 65s, to outlast a missed keep-alive"));
            return None;
        }
        Some(timeout)
    };
    // headscale 0.29 never reads the former key, so it starts with any value there.
    let timeout = match reader.lookup(KEY) {
        Some(_) => read(reader),
        None => reader.tolerating("the default is used", read),
    };
    timeout.unwrap_or(EPHEMERAL_INACTIVITY)
}

/// Reads `node.expiry`. An invalid value has the effect that it has in headscale.
fn read_node_expiry(reader: &mut Reader<'_>) -> Option<Duration> {
    const KEY: &str = "node.expiry";
    let (fallback, consequence) = match reader.lookup(KEY) {
        None if is_set(reader, KEY) => (Some(FORMER_EXPIRY), "180d is used"),
        Some(_) | None => (None, "nodes do not expire"),
    };
    let read = |reader: &mut Reader<'_>| reader.parse(KEY, parse_prometheus_duration);
    let expiry = reader.tolerating(consequence, read).or(fallback);
    expiry.filter(|expiry| !expiry.is_zero())
}

/// Reads the features that are announced to clients.
pub(super) fn read_features(reader: &mut Reader<'_>, oidc: &OidcConfig) -> FeatureConfig {
    let release =
        |text: &str| Release::parse(text).ok_or("must be a release of Tailscale, such as 1.90.0");
    // Keys that expire with an ID token would have the warning all the time.
    let has_short_keys = oidc.providers.iter().any(|it| it.use_expiry_from_token);
    let expiry_warning = reader.parse("node.expiry_warning", parse_prometheus_duration);
    let expiry_warning = expiry_warning.or_else(|| (!has_short_keys).then_some(EXPIRY_WARNING));
    FeatureConfig {
        minimum_release: reader.parse("node.client_version.minimum", release),
        recommended_release: reader.parse("node.client_version.recommended", release),
        expiry_warning: expiry_warning.unwrap_or_default(),
        logtail: reader.bool("logtail.enabled").unwrap_or(false),
        taildrop: reader.bool("taildrop.enabled").unwrap_or(true),
        auto_update: reader.bool("auto_update.enabled").unwrap_or(false),
    }
}

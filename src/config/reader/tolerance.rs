//! Invalid values that headscale 0.22.3 or 0.29.2 starts with. They are notices here.
//!
//! headscale reads a value of the wrong type as empty, false or zero, and validates few keys. A key
//! is left out of these tables if headscale refuses the value, or if a start without it would open
//! the tailnet or its port: `policy`, `oidc.allowed_*`, `tls_*` and the path of the database.

use hydrascale_types::parse_go_bool;

use super::{Reader, Setting};
use crate::error::{ConfigError, Origin};
use crate::tree::Value;

const IGNORED: &str = "it is ignored";
const DEFAULT: &str = "the default is used";

/// Keys whose invalid value counts as absent, and the consequence.
#[rustfmt::skip]
const KEYS: &[(&str, &str)] = &[
    ("cli.address", IGNORED),
    ("cli.api_key", IGNORED),
    ("cli.timeout", DEFAULT),
    ("derp.paths", IGNORED),
    ("derp.server.ipv4", IGNORED),
    ("derp.server.ipv6", IGNORED),
    ("derp.server.private_key_path", "the key is kept in the data directory"),
    ("derp.server.region_code", DEFAULT),
    ("derp.server.region_id", "the lowest free id is used"),
    ("derp.server.region_name", DEFAULT),
    ("derp.update_frequency", DEFAULT),
    ("derp.urls", IGNORED),
    ("dns.base_domain", "it is ignored, and MagicDNS is off"),
    ("dns.extra_records_path", IGNORED),
    ("dns.nameservers.global", IGNORED),
    ("dns.search_domains", IGNORED),
    ("log.format", "text is used"),
    ("log.level", DEFAULT),
    ("node.routes.ha.probe_interval", "probes are off"),
    ("oidc.pkce.method", "S256 is used"),
    ("oidc.scope", DEFAULT),
    ("preauth_keys.revoked_retention", "revoked keys are kept"),
    ("trusted_proxies", IGNORED),
    ("tuning.register_cache_expiration", DEFAULT),
    ("unix_socket", DEFAULT),
];

/// Switches that are off unless their value is true for Go. That includes `yes` and `on`.
const SWITCHES: &[&str] = &[
    "auto_update.enabled",
    "cli.insecure",
    "derp.auto_update_enabled",
    "derp.server.automatically_add_embedded_derp_region",
    "derp.server.enabled",
    "disable_check_updates",
    "dns.magic_dns",
    "dns.override_local_dns",
    "grpc_allow_insecure",
    "logtail.enabled",
    "oidc.only_start_if_oidc_is_available",
    "oidc.pkce.enabled",
    "oidc.use_expiry_from_token",
    "taildrop.enabled",
];

/// Switches that restrict access. An invalid value leaves them on, although it is off in headscale.
const SAFEGUARDS: &[&str] = &["derp.server.verify_clients", "oidc.email_verified_required"];

/// Groups that may be something other than a mapping, as in `logtail: false`.
const GROUPS: &[&str] = &[
    "auto_update",
    "cli",
    "derp",
    "derp.server",
    "dns",
    "dns.nameservers",
    "dns_config",
    "log",
    "logtail",
    "node",
    "node.ephemeral",
    "node.routes",
    "node.routes.ha",
    "oidc",
    "oidc.pkce",
    "preauth_keys",
    "taildrop",
    "tuning",
];

/// Returns the consequence of an invalid value of `key`; `None` if such a value is an error.
pub(super) fn consequence(key: &str) -> Option<&'static str> {
    KEYS.iter().find(|known| known.0 == key).map(|known| known.1)
}

/// Returns true if `key` is a switch of headscale.
pub(super) fn is_switch(key: &str) -> bool {
    SWITCHES.contains(&key) || SAFEGUARDS.contains(&key)
}

impl Reader<'_> {
    /// Records an invalid value as a notice, with its consequence.
    pub(crate) fn tolerate(&mut self, error: ConfigError, consequence: &str) {
        if !self.tolerated.contains(&error) {
            self.notice(format!("{error}; {consequence}"));
            self.tolerated.push(error);
        }
    }

    /// Runs `read`, and tolerates all its errors.
    pub(crate) fn tolerating<T>(
        &mut self,
        consequence: &str,
        read: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let (value, errors) = self.attempt(read);
        for error in errors {
            self.tolerate(error, consequence);
        }
        value
    }

    /// Removes and returns the errors of the values that were tolerated.
    pub(crate) fn take_tolerated(&mut self) -> Vec<ConfigError> {
        std::mem::take(&mut self.tolerated)
    }

    /// Records an invalid value of `key`: as a notice if the key is in [`KEYS`], else as an error.
    pub(super) fn reject(&mut self, key: &str, error: ConfigError) {
        match consequence(key) {
            Some(consequence) => self.tolerate(error, consequence),
            None => self.fail(error),
        }
    }

    /// Records a value of the wrong kind, such as a list in place of a mapping.
    pub(crate) fn reject_kind(&mut self, setting: &Setting, problem: &str) {
        let key = crate::compat::newer_name(&setting.key).unwrap_or(&setting.key);
        let error = setting.error(problem);
        if GROUPS.contains(&key) {
            self.tolerate(error, "it is ignored, and the features below it are off");
        } else if setting.value.is_empty() && !key.is_empty() && !key.starts_with("cluster") {
            self.notice(format!("{error}; it is empty, and is ignored"));
        } else {
            self.reject(key, error);
        }
    }

    /// Reads a switch of headscale.
    pub(super) fn switch(&mut self, key: &str) -> Option<bool> {
        let is_safeguard = SAFEGUARDS.contains(&key);
        let Some(setting) = self.setting(key) else {
            return (!is_safeguard && self.is_below_other_value(key)).then_some(false);
        };
        let text = setting.text().unwrap_or_default();
        if parse_go_bool(text) == Some(true) {
            return Some(true);
        }
        if super::parse_bool(text) == Ok(false) {
            return Some(false);
        }
        let is_in_file = matches!(setting.origin, Origin::File { .. });
        let is_number = is_in_file && text.parse::<i64>().is_ok_and(|number| number != 0);
        let consequence = match (is_number, is_safeguard) {
            (true, _) => "true is used, as in headscale",
            (false, true) => "true is used to keep the check, although headscale reads it as false",
            (false, false) => "false is used, as in headscale",
        };
        self.tolerate(setting.error("must be true or false"), consequence);
        Some(is_number || is_safeguard)
    }

    /// Returns true if a group that contains `key` is not a mapping. In headscale, such a value also
    /// hides the defaults of the group.
    fn is_below_other_value(&self, key: &str) -> bool {
        let groups = key.match_indices('.').filter_map(|(at, _)| key.get(..at));
        groups
            .filter_map(|group| self.source.tree.find(group))
            .any(|tree| !matches!(tree.value, Value::Map(_)))
    }
}

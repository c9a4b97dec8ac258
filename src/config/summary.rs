//! Data about its configuration that a replica announces to the cluster.

mod audited;

use hydrascale_findings::{Finding, FindingCode};
use hydrascale_proto::state::v1::{ConfigFinding, ConfigSummary, KeyDigest};
use hydrascale_state::Settings;
use hydrascale_state::settings::{FileSettings, Setting};
use serde::Serialize;
use serde_json::{Value, json};

use super::Config;
use crate::sections::derp_sources::DerpLocation;
use crate::sections::dns_provider::DnsProviderConfig;
use crate::sections::oidc::ProviderConfig;
use crate::sections::oidc::admission::Guests;

/// Maximum number of notices, and of warnings: the summary is part of a replica's row.
const LINES_MAX: usize = 32;
/// Maximum length of one of them, in characters.
const LINE_CHARS_MAX: usize = 512;
/// Maximum number of compared keys: enough for 16 identity providers.
const SHARED_KEYS_MAX: usize = 256;
const MAX_LIFETIME: &str = "max_lifetime";

/// Settings that netmaps pass on to clients.
pub const CLIENT_SETTINGS: [Setting; 6] = [
    Setting::Logtail,
    Setting::Taildrop,
    Setting::AutoUpdate,
    Setting::MinimumRelease,
    Setting::RecommendedRelease,
    Setting::ExpiryWarning,
];

impl Config {
    /// Returns the digests of the keys that must be equal on all replicas, and the messages for
    /// `cluster status`.
    pub fn summary(&self) -> ConfigSummary {
        // Without a value it has no digest, as on a replica that does not know the key.
        let leader_zone = self.cluster.preferred_leader_zone.as_ref();
        // Two bytes of its digest reveal a difference, and cannot confirm a guess.
        let proxy_secret = self.listeners.proxy_protocol.members_secret.as_ref();
        let proxy_secret =
            proxy_secret.map(|secret| digest(&json!(secret.expose()))[..4].to_owned());
        let floating = self.listeners.floating_address;
        let own = settings_values(&self.tailnet.settings)
            .into_iter()
            .chain(self.shared_values())
            .chain(leader_zone.map(|zone| ("cluster.preferred_leader_zone", json!(zone))))
            .chain(self.archive.url.as_ref().map(|url| ("archive.url", json!(url))))
            .chain(floating.map(|address| ("floating_address", json!(address))))
            .chain(proxy_secret.map(|start| ("proxy_protocol.members_secret", json!(start))))
            .map(|(key, value)| (key.to_owned(), value));
        let providers = self.oidc.providers.iter().flat_map(provider_values);
        let shared_keys = own.chain(providers).map(key_digest);
        let warnings =
            Vec::from_iter(self.findings().into_iter().chain(self.lasting_access_warnings()));
        // The API can change the key expiry, so the status decides whether the last finding applies.
        let findings = Vec::from_iter(warnings.iter().cloned().chain(self.implied_sso_only()));
        let stored = |finding: &Finding| ConfigFinding {
            code: finding.code.name().to_owned(),
            problem: line(&finding.problem),
            remedy: line(&finding.remedy),
        };
        ConfigSummary {
            shared_keys: shared_keys.take(SHARED_KEYS_MAX).collect(),
            notices: lines(self.notices.iter().map(ToString::to_string)),
            warnings: lines(warnings.iter().map(ToString::to_string)),
            findings: findings.iter().take(LINES_MAX).map(stored).collect(),
            values: self.audited_values(),
        }
    }

    fn findings(&self) -> Vec<Finding> {
        let finding = |code, problem: &str| Finding::new(code, "configuration", problem);
        let mut findings = Vec::new();
        for mistake in self.mistakes.iter().take(LINES_MAX) {
            let problem = format!("{mistake} ({})", self.consequence_of_mistakes());
            findings.push(finding(FindingCode::ConfigInvalid, &problem));
        }
        if let Some(error) = &self.reload_error {
            let problem = format!("the last reload failed: {error}");
            findings.push(finding(FindingCode::ConfigReloadFailed, &problem));
        }
        if !self.pending_keys.is_empty() {
            let keys = self.pending_keys.join(", ");
            let remedy = format!("restart the replica to apply the changes to {keys}");
            let problem = "some keys cannot be reloaded";
            findings.push(finding(FindingCode::ConfigRestartRequired, problem).with_remedy(remedy));
        }
        for notice in &self.unsupported {
            findings.push(finding(FindingCode::ConfigUnusable, &notice.to_string()));
        }
        findings.extend(self.admission_warnings());
        findings
    }

    /// Returns a warning for each provider that admits all of its accounts without saying so.
    pub fn admission_warnings(&self) -> impl Iterator<Item = Finding> {
        let open = self.oidc.providers.iter().filter(|provider| !provider.is_closed());
        open.filter_map(ProviderConfig::open_admission)
    }

    /// Returns the finding for a cluster that already had this file's `oidc.expiry` under 0.1.0.
    fn implied_sso_only(&self) -> Option<Finding> {
        let problem = "oidc.expiry also expires nodes that join without single sign-on, as in \
                       version 0.1.0 and unlike in headscale";
        self.tailnet
            .is_sso_only_implied
            .then(|| Finding::new(FindingCode::OidcExpiryAmbiguous, "configuration", problem))
    }

    /// Returns a warning for each provider whose former users keep their access until their keys expire.
    pub fn lasting_access_warnings(&self) -> impl Iterator<Item = Finding> {
        self.oidc.providers.iter().filter_map(ProviderConfig::lasting_access)
    }

    /// Returns parsed values, so that `1h` equals `60m` and a default equals its value. They contain
    /// no paths, which may differ, and no secrets, which could be guessed from a digest.
    #[rustfmt::skip]
    fn shared_values(&self) -> Vec<(&'static str, Value)> {
        let Self { tailnet, dns, probes, .. } = self;
        let sources = self.derp_sources.sources.iter();
        let (urls, paths): (Vec<_>, Vec<_>) =
            sources.partition(|source| matches!(source.location, DerpLocation::Url(_)));
        let origins: Vec<_> = urls.iter().map(|source| &source.name).collect();
        let dns_provider = self.dns_provider.as_ref().map(|provider| match provider {
            DnsProviderConfig::Builtin(_) => "builtin",
            DnsProviderConfig::Rfc2136(_) => "rfc2136",
        });
        vec![
            ("server_url", json!(self.server_url.as_str())),
            ("node.routes.ha.probe_interval", json!(probes.enabled.then_some(probes.interval))),
            ("node.routes.ha.probe_timeout", json!(probes.timeout)),
            ("preauth_keys.expired_retention", json!(tailnet.expired_retention)),
            ("preauth_keys.revoked_retention", json!(tailnet.revoked_retention)),
            ("dns.magic_dns", json!(dns.magic_dns)),
            ("dns.base_domain", json!(dns.base_domain)),
            ("dns.override_local_dns", json!(dns.override_local_dns)),
            ("dns.nameservers.global", json!(dns.global)),
            ("dns.nameservers.split", json!(dns.split)),
            ("dns.search_domains", json!(dns.search_domains)),
            ("dns.extra_records", json!(dns.extra_records)),
            ("dns.extra_records_path", json!(self.extra_records_path.is_some())),
            ("dns.certificates.provider", json!(dns_provider)),
            ("dns.funnel_addresses", json!(self.funnel_addresses)),
            ("cluster.dial_plan", json!(self.cluster.dial_plan)),
            ("derp.server.verify_clients", json!(self.derp.verify_clients)),
            ("derp.urls", json!(origins)),
            ("derp.paths", json!(paths.len())),
            ("derp.update_frequency", json!(self.derp_sources.update_interval)),
            ("audit.max_age", json!(self.audit.retention.age_max)),
            ("audit.max_size_mib", json!(self.audit.retention.bytes_max)),
            ("policy.mode", json!(self.policy.mode)),
            ("webhooks.allowed_networks", json!(sorted(&self.webhooks.allowed_networks))),
        ]
    }
}

/// Returns the digests that [`Config::summary`] has for the values that are present in `file`.
pub fn settings_digests(file: &FileSettings) -> Vec<(&'static str, Option<String>)> {
    let mut settings = file.fields.clone();
    let mut keys = vec!["prefixes.v4", "prefixes.v6"];
    for setting in Setting::in_file() {
        if let Some(value) = file.get(setting) {
            settings.set(setting, value);
            keys.push(digest_key(setting));
        }
    }
    keys.sort_unstable();
    keys.dedup();
    let values = settings_values(&settings);
    let digest_of = |key: &str| -> Option<String> {
        let (_, value) = values.iter().find(|(name, _)| *name == key)?;
        Some(key_digest((key.to_owned(), value.clone())).digest)
    };
    keys.into_iter().map(|key| (key, digest_of(key))).collect()
}

/// Returns the key under which replicas compare a setting. The five maximum lifetimes share one.
pub fn digest_key(setting: Setting) -> &'static str {
    let is_lifetime = !setting.is_keyed() && setting.key().starts_with(MAX_LIFETIME);
    if is_lifetime { MAX_LIFETIME } else { setting.key() }
}

fn settings_values(settings: &Settings) -> Vec<(&'static str, Value)> {
    let mut values = vec![
        ("prefixes.v4", json!(settings.ipv4_prefix)),
        ("prefixes.v6", json!(settings.ipv6_prefix)),
        (MAX_LIFETIME, json!(settings.max_lifetimes())),
    ];
    let defaults = Settings::default();
    for setting in Setting::in_file().filter(|setting| digest_key(*setting) != MAX_LIFETIME) {
        // The default of a newer setting has no digest, as on a replica that does not know the key.
        let is_always_compared = !setting.is_keyed() || CLIENT_SETTINGS.contains(&setting);
        if is_always_compared || settings.get(setting) != defaults.get(setting) {
            values.push((setting.key(), settings.json(setting)));
        }
    }
    values
}

fn key_digest((key, value): (String, Value)) -> KeyDigest {
    let digest = digest(&value)[..16].to_owned();
    KeyDigest { key, digest }
}

#[rustfmt::skip]
fn provider_values(provider: &ProviderConfig) -> impl Iterator<Item = (String, Value)> {
    let roles = provider.roles.iter().map(|(role, groups)| (i32::from(*role), sorted(groups)));
    let values = [
        ("issuer", json!(provider.issuer)),
        ("client_id", json!(provider.client_id)),
        ("scope", json!(sorted(&provider.scope))),
        ("pkce", json!(provider.pkce)),
        ("email_verified_required", json!(provider.email_verified_required)),
        ("claims", json!(provider.claims)),
        ("allowed_domains", json!(sorted(&provider.allowed_domains))),
        ("allowed_users", json!(sorted(&provider.allowed_users))),
        ("allowed_groups", json!(sorted(&provider.allowed_groups))),
        ("use_expiry_from_token", json!(provider.use_expiry_from_token)),
        ("roles", json!(roles.collect::<Vec<_>>())),
        ("refresh_interval", json!(provider.refresh_interval)),
        ("refresh_grace_period", json!(provider.refresh_grace_period)),
        ("scim", json!(provider.scim.as_ref().map(|scim| scim.required))),
    ];
    let block = provider.block();
    // Other versions compare the same digests, and have none for these defaults.
    let weaker = (!provider.auth_time_required).then_some(("auth_time_required", Value::Bool(false)));
    let guests = (provider.guests != Guests::Never).then(|| ("guests", json!(provider.guests)));
values.into_iter().chain(weaker).chain(guests).map(move |(key, value)| (format!("{block}.{key}"), value))
}

/// Returns the items of a list whose order has no meaning.
fn sorted<T: Ord>(items: &[T]) -> Vec<&T> {
    let mut items: Vec<&T> = items.iter().collect();
    items.sort();
    items
}

fn digest(value: &impl Serialize) -> String {
    let bytes = serde_json::to_vec(value).expect("all map keys are strings");
    blake3::hash(&bytes).to_hex().chars().take(32).collect()
}

fn lines(texts: impl Iterator<Item = String>) -> Vec<String> {
    texts.take(LINES_MAX).map(|text| line(&text)).collect()
}

fn line(text: &str) -> String {
    text.replace('\n', "; ").replace(char::is_control, " ").chars().take(LINE_CHARS_MAX).collect()
}

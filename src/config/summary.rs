//! Data about its configuration that a replica announces to the cluster.

use hydrascale_netmap::FeatureConfig;
use hydrascale_netmap::dns::DnsConfig;
use hydrascale_proto::state::v1::{ConfigFinding, ConfigSummary, KeyDigest};
use hydrascale_state::Settings;
use hydrascale_types::{Finding, FindingCode};
use serde::Serialize;
use serde_json::{Value, json};

use super::derp_sources::DerpLocation;
use super::dns_provider::DnsProviderConfig;
use super::oidc::ProviderConfig;
use super::{Config, PolicyMode, TailnetConfig};

/// Maximum number of notices, and of warnings: the summary is part of a replica's row.
const LINES_MAX: usize = 32;
/// Maximum length of one of them, in characters.
const LINE_CHARS_MAX: usize = 512;
/// Maximum number of compared keys: enough for 16 identity providers.
const SHARED_KEYS_MAX: usize = 256;

impl Config {
    /// Returns the digests of the keys that must be equal on all replicas, and the messages for
    /// `cluster status`.
    pub fn summary(&self) -> ConfigSummary {
        let own = settings_values(&self.tailnet.settings()).into_iter();
        let own = own.chain(self.shared_values());
        let own = own.map(|(key, value)| (key.to_owned(), value));
        let providers = self.oidc.providers.iter().flat_map(provider_values);
        let shared_keys = own.chain(providers).map(key_digest);
        let findings = self.findings();
        let stored = |finding: &Finding| ConfigFinding {
            code: finding.code.name().to_owned(),
            problem: line(&finding.problem),
            remedy: line(&finding.remedy),
        };
        ConfigSummary {
            shared_keys: shared_keys.take(SHARED_KEYS_MAX).collect(),
            notices: lines(self.notices.iter().map(ToString::to_string)),
            warnings: lines(findings.iter().map(ToString::to_string)),
            findings: findings.iter().take(LINES_MAX).map(stored).collect(),
        }
    }

    fn findings(&self) -> Vec<Finding> {
        let finding = |code, problem: &str| Finding::new(code, "configuration", problem);
        let mut findings = Vec::new();
        if let Some(error) = &self.reload_error {
            let problem = format!("the last reload failed: {error}");
            findings.push(finding(FindingCode::ConfigReloadFailed, &problem));
        }
        if !self.pending_keys.is_empty() {
            let keys = self.pending_keys.join(", ");
            let remedy = format!("restart the replica to apply the changes of {keys}");
            let problem = "some keys cannot be reloaded";
            findings.push(finding(FindingCode::ConfigRestartRequired, problem).with_remedy(remedy));
        }
        for notice in &self.unsupported {
            findings.push(finding(FindingCode::ConfigUnusable, &notice.to_string()));
        }
        findings.extend(self.lasting_access_warnings());
        findings
    }

    /// Returns a warning for each provider whose former users would keep their access.
    pub fn lasting_access_warnings(&self) -> impl Iterator<Item = Finding> {
        let ends = |it: &ProviderConfig| {
            let expires = it.use_expiry_from_token || self.tailnet.node_expiry.is_some();
            it.refresh_interval.is_some() || it.scim.is_some() || expires
        };
        let lasting = self.oidc.providers.iter().filter(move |it| !ends(it));
        lasting.map(ProviderConfig::block).map(|block| {
            let problem =
                format!("{block}: a person who is removed at the provider keeps access for ever");
            let remedy =
                format!("set {block}.refresh_interval (such as 15m), {block}.scim or node.expiry");
            Finding::new(FindingCode::OidcAccessUnlimited, block, problem).with_remedy(remedy)
        })
    }

    /// Returns one digest (32 hex digits) of the main shared settings, for the cluster status.
    pub fn shared_digest(&self) -> String {
        #[derive(Serialize)]
        struct Shared<'a> {
            server_url: &'a str,
            tailnet: &'a TailnetConfig,
            features: &'a FeatureConfig,
            dns: &'a DnsConfig,
            verify_clients: bool,
            policy_mode: PolicyMode,
        }
        digest(&Shared {
            server_url: self.server_url.as_str(),
            tailnet: &self.tailnet,
            features: &self.features,
            dns: &self.dns,
            verify_clients: self.derp.verify_clients,
            policy_mode: self.policy.mode,
        })
    }

    /// Returns parsed values, so that `1h` equals `60m` and a default equals its value. They contain
    /// no paths, which may differ, and no secrets, which could be guessed from a digest.
    #[rustfmt::skip]
    fn shared_values(&self) -> Vec<(&'static str, Value)> {
        let Self { tailnet, features, dns, probes, .. } = self;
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
            ("node.expiry_warning", json!(features.expiry_warning)),
            ("node.client_version.minimum", json!(features.minimum_release)),
            ("node.client_version.recommended", json!(features.recommended_release)),
            ("node.routes.ha.probe_interval", json!(probes.enabled.then_some(probes.interval))),
            ("node.routes.ha.probe_timeout", json!(probes.timeout)),
            ("preauth_keys.expired_retention", json!(tailnet.expired_retention)),
            ("preauth_keys.revoked_retention", json!(tailnet.revoked_retention)),
            ("logtail.enabled", json!(features.logtail)),
            ("taildrop.enabled", json!(features.taildrop)),
            ("auto_update.enabled", json!(features.auto_update)),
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

/// Returns the digests that [`Config::summary`] has for a file with these settings of the tailnet.
pub fn settings_digests(settings: &Settings) -> Vec<KeyDigest> {
    let digest = |(key, value): (&str, Value)| key_digest((key.to_owned(), value));
    settings_values(settings).into_iter().map(digest).collect()
}

#[rustfmt::skip]
fn settings_values(settings: &Settings) -> Vec<(&'static str, Value)> {
    vec![
        ("prefixes.v4", json!(settings.ipv4_prefix)),
        ("prefixes.v6", json!(settings.ipv6_prefix)),
        ("prefixes.allocation", json!(settings.random_allocation)),
        ("node.expiry", json!(settings.node_expiry)),
        ("node.ephemeral.inactivity_timeout", json!(settings.ephemeral_inactivity)),
        ("node.ephemeral.reuse_names", json!(settings.reuses_names)),
        ("node.max_per_user", json!(settings.nodes_per_user_max)),
        ("node.prune_after", json!(settings.prune_after)),
        ("preauth_keys.max_nodes", json!(settings.nodes_per_key_max)),
        ("max_lifetime", json!(settings.max_lifetimes)),
        ("tuning.register_cache_expiration", json!(settings.login_ttl)),
    ]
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
    values.into_iter().map(move |(key, value)| (format!("{block}.{key}"), value))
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

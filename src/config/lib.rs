//! Configuration: one YAML file with headscale's keys and the `cluster:` block, overridden by
//! environment variables and validated once into [`Config`].
//!
//! Flow: [`tree`] (YAML with line numbers) -> [`reader`] (environment over file over default, old
//! names translated) -> one file per section -> [`Config`]. This module does not read the process's
//! environment: it is passed in as a map. Every error is one line with the key, the value and the
//! remedy.

mod additional;
mod address;
mod compat;
mod editor;
mod error;
mod file;
mod inputs;
mod last_good;
mod layout;
mod migrate;
mod ports;
mod reader;
mod reload;
mod retention;
mod sections;
mod settings;
mod shared;
mod start;
mod summary;
mod tree;
mod values;

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use hydrascale_netmap_config::{DnsConfig, NetmapConfig};

pub use self::additional::ServiceConfig;
pub use self::address::parse_ascii_domain;
pub use self::address::{
    AuthorityError, DomainError, HostPort, HostPortError, ServerUrl, UrlError,
};
pub use self::error::{ConfigError, ConfigErrors, Notice, Origin};
pub use self::file::{Environment, find_config_file};
pub use self::layout::{KEEPALIVED_DIR, Layout};
pub use self::migrate::{Migration, MigrationError, migrate};
pub use self::ports::OpenPort;
use self::reader::{Reader, Remarks};
pub use self::retention::Retention;
pub use self::sections::acme::AcmeConfig;
pub use self::sections::archive::ArchiveConfig;
pub use self::sections::audit::{AuditConfig, AuditRetention, SyslogAddress};
pub use self::sections::backup::{BackupConfig, BucketConfig};
pub use self::sections::bootstrap::BootstrapConfig;
pub use self::sections::client::{ApiSecret, ClientConfig, OutputForm};
pub use self::sections::cluster::{ClusterConfig, SERVE_WITHOUT_QUORUM};
pub use self::sections::data_dir::DirContent;
pub use self::sections::debug_access::DebugAccess;
pub use self::sections::derp::{DerpConfig, PublicAddress, RelayCertificate, RelayPortKind};
pub use self::sections::derp_sources::{DerpLocation, DerpSource, DerpSourcesConfig};
pub use self::sections::dns::parse_nameserver;
pub use self::sections::dns_provider::{BuiltinDnsConfig, DnsProviderConfig, Rfc2136Config};
pub use self::sections::extra_records::{ExtraRecordsError, ExtraRecordsFile};
pub use self::sections::headscale_database::{HeadscaleDatabase, PostgresServer};
pub use self::sections::listeners::{Listeners, TlsFiles};
pub use self::sections::oidc::admission::{Audience, ClosedIn, Guests, UnmatchableEntry};
pub use self::sections::oidc::{ClaimNames, ClientSecret, OidcConfig, PkceMethod, ProviderConfig};
pub use self::sections::policy::{PolicyConfig, PolicyMode};
pub use self::sections::probes::ProbeConfig;
pub use self::sections::proxy_protocol::ProxyProtocolConfig;
pub use self::sections::scim::{ScimConfig, ScimToken, ScimTokenError, read_scim_token};
pub use self::sections::sealing::SealingKeySource;
pub use self::sections::tailnet::TailnetConfig;
pub use self::sections::telemetry_settings::{LogConfig, LogFormat, OtlpConfig};
pub use self::sections::webhooks::WebhooksConfig;
pub use self::settings::{SettingError, find_setting, parse_setting};
pub use self::shared::{ShareError, SharedConfig};
pub use self::start::Undecided;
pub use self::summary::{CLIENT_SETTINGS, digest_key, settings_digests};
use self::values::Values;

/// Complete, validated configuration of a replica.
#[derive(Clone, Debug)]
pub struct Config {
    /// URL at which clients reach the cluster (`server_url`).
    pub server_url: ServerUrl,
    /// Listen addresses for clients, metrics scrapers and the local CLI.
    pub listeners: Listeners,
    /// Certificate of the client port; absent = plain HTTP, for use behind a load balancer.
    pub tls: Option<TlsFiles>,
    /// Certificate from an ACME authority, instead of `tls`.
    pub acme: Option<AcmeConfig>,
    /// headscale's Noise key, imported once when the cluster is created, if the file exists.
    pub noise_key_import: Option<PathBuf>,
    /// headscale's database, which a new cluster imports; absent = none.
    pub headscale_database: Option<HeadscaleDatabase>,
    /// Settings of the first tailnet.
    pub tailnet: TailnetConfig,
    /// DNS settings that are sent to clients.
    pub dns: DnsConfig,
    /// Publisher of the challenges for certificates of nodes; absent = no certificates.
    pub dns_provider: Option<DnsProviderConfig>,
    /// Public addresses of the ingresses, which the provider publishes for the names with Funnel on
    /// (`dns.funnel_addresses`).
    pub funnel_addresses: BTreeSet<IpAddr>,
    /// File of additional DNS records (`dns.extra_records_path`), read again when it changes.
    pub extra_records_path: Option<PathBuf>,
    /// Relay and STUN server of this replica.
    pub derp: DerpConfig,
    /// DERP maps from outside the cluster.
    pub derp_sources: DerpSourcesConfig,
    /// Settings of this replica as a cluster member.
    pub cluster: ClusterConfig,
    /// Place and size of the archive.
    pub archive: ArchiveConfig,
    /// Automatic backups by this replica; absent = none.
    pub backup: Option<BackupConfig>,
    /// Identity providers.
    pub oidc: OidcConfig,
    /// Source of the policy.
    pub policy: PolicyConfig,
    /// Probes of subnet routers.
    pub probes: ProbeConfig,
    /// Delivery of events.
    pub webhooks: WebhooksConfig,
    /// True if this replica serves the web console (`console.enabled`).
    pub has_console: bool,
    /// Retention and export of the audit log.
    pub audit: AuditConfig,
    /// Log output.
    pub log: LogConfig,
    /// Trace export; absent = none.
    pub otlp: Option<OtlpConfig>,
    /// Access of the command line to a replica.
    pub client: ClientConfig,
    /// Messages for the operator: renamed and ineffective keys.
    pub notices: Vec<Notice>,
    /// Unsupported keys without which users lose access or names, each with the next step. They
    /// prevent the creation of a new cluster.
    pub unsupported: Vec<Notice>,
    /// True if a new cluster may be created although that loses data, access or names. Set by the
    /// flag `--new-tailnet`, not by the file.
    pub new_tailnet: bool,
    /// Keys whose changes in the file need a restart; set by [`Self::reload`].
    pub pending_keys: Vec<String>,
    /// Errors of the last reload, if it failed.
    pub reload_error: Option<String>,
    /// Unknown keys and invalid values. They fail `configtest`, a reload and the creation of a
    /// cluster. A member starts with them; see [`Self::load_for_start`].
    pub mistakes: Vec<ConfigError>,
    /// Replicated values that this configuration leaves as they are.
    pub undecided: Undecided,
    /// True if the values are those of the last good configuration, because of `mistakes`.
    is_last_good: bool,
    /// Known keys that `mistakes` may be meant for.
    doubtful_keys: BTreeSet<String>,
    /// Valid values that are likely to cause harm; each is also a notice.
    cautions: Vec<ConfigError>,
    /// Input from which the values in effect were read.
    values: Arc<Values>,
    /// The file and the environment as they were read last.
    written: Arc<Values>,
}

impl Config {
    /// Reads and validates the configuration file: `explicit` (a `--config` argument), else the one
    /// in `HYDRASCALE_CONFIG` or `HEADSCALE_CONFIG`, else the first one in the search path, else
    /// defaults.
    ///
    /// # Errors
    /// All errors that were found, one line each.
    pub fn load(environment: &Environment, explicit: Option<&Path>) -> Result<Self, ConfigErrors> {
        let source = file::read(find_config_file(environment, explicit))?;
        Self::check(Reader::new(environment, source))
    }

    /// Validates the text of a configuration file as if it were read from `path`.
    ///
    /// # Errors
    /// All errors that were found, one line each.
    pub fn from_text(
        environment: &Environment,
        path: &Path,
        text: &str,
    ) -> Result<Self, ConfigErrors> {
        let source = file::Source::parse(path, text)?;
        Self::check(Reader::new(environment, source))
    }

    fn check(reader: Reader<'_>) -> Result<Self, ConfigErrors> {
        let (config, errors) = Self::read(reader);
        match errors.is_empty() {
            true => Ok(config),
            false => Err(ConfigErrors([errors, config.mistakes].concat())),
        }
    }

    /// Returns the errors too. The keys that they name have placeholders as values.
    fn read(mut reader: Reader<'_>) -> (Self, Vec<ConfigError>) {
        compat::translate(&mut reader);
        let server_url = ServerUrl::read(&mut reader);
        let listeners = Listeners::read(&mut reader);
        let tls = TlsFiles::read(&mut reader);
        let noise_key_import = reader.path("noise.private_key_path");
        let mut tailnet = TailnetConfig::read(&mut reader);
        let extra_records_path = reader.path("dns.extra_records_path");
        let mut dns = sections::dns::read(&mut reader, &server_url, extra_records_path.is_some());
        let dns_provider = DnsProviderConfig::read(&mut reader, &dns.base_domain);
        dns.certificates = dns_provider.is_some();
        let provider = dns_provider.as_ref();
        let funnel_addresses = sections::dns_provider::read_funnel_addresses(&mut reader);
        let acme = AcmeConfig::read(&mut reader, &server_url, provider, &dns.base_domain);
        let headscale_database = HeadscaleDatabase::read(&mut reader);
        let headscale_file = headscale_database
            .as_ref()
            .and_then(HeadscaleDatabase::path)
            .or(noise_key_import.as_deref());
        let cluster = ClusterConfig::read(&mut reader, headscale_file);
        let around = sections::derp::Surroundings {
            server_url: &server_url,
            client_port: listeners.client,
            has_tls: tls.is_some() || acme.is_some(),
            cluster: &cluster,
            noise_key: noise_key_import.as_deref(),
        };
        let derp = DerpConfig::read(&mut reader, &around);
        let derp_sources = DerpSourcesConfig::read(&mut reader, &server_url);
        let archive = ArchiveConfig::read(&mut reader);
        let backup = BackupConfig::read(&mut reader);
        let oidc = OidcConfig::read(&mut reader);
        tailnet.adapt_to(&oidc, &mut reader);
        let policy = PolicyConfig::read(&mut reader);
        let probes = ProbeConfig::read(&mut reader);
        let webhooks = WebhooksConfig::read(&mut reader);
        let has_console = reader.bool("console.enabled").unwrap_or(true);
        let audit = AuditConfig::read(&mut reader);
        let log = LogConfig::read(&mut reader);
        let otlp = OtlpConfig::read(&mut reader);
        let client = ClientConfig::read(&mut reader);
        compat::check_ignored(&mut reader);
        reader.report_unknown_keys();
        let doubtful_keys = reader.doubtful_keys();
        let values = Arc::new(reader.values());
        let Remarks { errors, mistakes, cautions, unsupported, notices } = reader.finish();
        let keeps_expiry = tailnet.initial_expiry.is_some();
        let config = Self {
            server_url,
            listeners,
            tls,
            acme,
            noise_key_import,
            headscale_database,
            tailnet,
            dns,
            dns_provider,
            funnel_addresses,
            extra_records_path,
            derp,
            derp_sources,
            cluster,
            archive,
            backup,
            oidc,
            policy,
            probes,
            webhooks,
            has_console,
            audit,
            log,
            otlp,
            client,
            notices,
            unsupported,
            new_tailnet: false,
            pending_keys: Vec::new(),
            reload_error: None,
            mistakes,
            undecided: Undecided { keeps_expiry, ..Undecided::default() },
            is_last_good: false,
            doubtful_keys,
            cautions,
            written: Arc::clone(&values),
            values,
        };
        (config, errors)
    }

    /// Returns the path of the file; `None` if none was found.
    pub fn path(&self) -> Option<&Path> {
        self.values.source.path.as_deref()
    }

    /// Returns the keys that the file and the environment set, as nested objects and without
    /// credentials.
    pub fn dump(&self) -> serde_json::Value {
        self.values.redacted()
    }

    /// Returns the part that netmaps are made from.
    pub fn netmap(&self) -> NetmapConfig {
        NetmapConfig {
            tailnet_name: self.server_url.host().to_owned(),
            dns: self.dns.clone(),
            has_short_logins: false,
            replicas_serve_server_url: self.replicas_serve_server_url(),
            lists_replicas: self.cluster.dial_plan,
            needs_acme: self.acme.is_some(),
        }
    }

    /// Returns true if clients can connect directly to a replica on the port of `server_url`: the
    /// replica terminates TLS on that port, without a load balancer on another port.
    pub fn replicas_serve_server_url(&self) -> bool {
        let listener = self.listeners.client;
        self.server_url.is_https()
            && (self.tls.is_some() || self.acme.is_some())
            && listener.port() == self.server_url.port()
            && !listener.ip().is_loopback()
    }
}

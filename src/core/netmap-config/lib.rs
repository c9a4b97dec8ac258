//! The part of the configuration that netmaps depend on. The package `config` fills it in and the
//! package `netmap` reads it, so that neither depends on the other.

mod dns;
mod dns_settings;

use std::time::Duration;

use hydrascale_state::settings::Setting;
use hydrascale_state::{Settings, State};

pub use self::dns::{CHALLENGE_PREFIX, DnsConfig, ExtraRecord, rust_client_takes_resolver};
pub use self::dns_settings::DnsSettings;

/// Configuration of netmaps; equal on all replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NetmapConfig {
    /// Name of the tailnet that clients show (`tailcfg.MapResponse.Domain`): the host of
    /// `server_url`, as in headscale since 0.24.
    pub tailnet_name: String,
    /// DNS configuration, including the base domain of the node names.
    pub dns: DnsConfig,
    /// True if keys expire with the ID token of their login, so that clients would warn about that
    /// all the time. It changes the default of `node.expiry_warning`.
    pub has_short_logins: bool,
    /// True if clients reach the control plane at the public address of each replica, on the port
    /// of `server_url`; only then do they get a dial plan (`tailcfg.MapResponse.ControlDialPlan`).
    /// False behind a load balancer that listens on another port than the replicas.
    pub replicas_serve_server_url: bool,
    /// True if the dial plan lists the replicas (`cluster.dial_plan`). Otherwise it is empty.
    pub lists_replicas: bool,
    /// True if the replicas serve `server_url` only while they have a certificate by ACME.
    pub needs_acme: bool,
}

impl NetmapConfig {
    /// Returns the settings in effect.
    pub fn settings(&self, state: &State) -> Settings {
        let mut settings = state.settings().cloned().unwrap_or_default();
        if self.has_short_logins && state.setting_source(Setting::ExpiryWarning).is_none() {
            settings.expiry_warning = Duration::ZERO;
        }
        settings
    }
}

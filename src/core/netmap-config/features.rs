//! Client settings that version 0.1.0 does not replicate. Each replica uses the value in its own
//! file until the state has one. Newer settings are read from [`State::settings`] instead.

use std::time::Duration;

use hydrascale_state::settings::Setting;
use hydrascale_state::{Settings, State};
use hydrascale_types::Release;
use serde::Serialize;

/// This replica's values of the client settings. [`Self::settings`] returns the values in effect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct FeatureConfig {
    /// True if clients may upload logs (`logtail.enabled`).
    pub logtail: bool,
    /// True if nodes have the file-sharing capability (`taildrop.enabled`).
    pub taildrop: bool,
    /// Default of the clients' automatic updates (`auto_update.enabled`).
    pub auto_update: bool,
    /// Release below which clients cannot log in, and running ones get a warning
    /// (`node.client_version.minimum`).
    pub minimum_release: Option<Release>,
    /// Release below which clients get a notice (`node.client_version.recommended`).
    pub recommended_release: Option<Release>,
    /// Time before the expiry of its key from which a node gets a warning (`node.expiry_warning`);
    /// zero = never.
    pub expiry_warning: Duration,
}

impl FeatureConfig {
    /// Settings that have a field here.
    pub const SETTINGS: [Setting; 6] = [
        Setting::Logtail,
        Setting::Taildrop,
        Setting::AutoUpdate,
        Setting::MinimumRelease,
        Setting::RecommendedRelease,
        Setting::ExpiryWarning,
    ];

    /// Returns the settings in effect, with this replica's value where the state has none.
    pub fn settings(&self, state: &State) -> Settings {
        let mut settings = state.settings().cloned().unwrap_or_default();
        let own = Settings {
            logtail: self.logtail,
            taildrop: self.taildrop,
            auto_update: self.auto_update,
            minimum_release: self.minimum_release,
            recommended_release: self.recommended_release,
            expiry_warning: self.expiry_warning,
            ..settings
        };
        for setting in Self::SETTINGS {
            if state.setting_source(setting).is_none() {
                settings.set(setting, own.get(setting));
            }
        }
        settings
    }
}

impl From<&Settings> for FeatureConfig {
    fn from(settings: &Settings) -> Self {
        Self {
            logtail: settings.logtail,
            taildrop: settings.taildrop,
            auto_update: settings.auto_update,
            minimum_release: settings.minimum_release,
            recommended_release: settings.recommended_release,
            expiry_warning: settings.expiry_warning,
        }
    }
}

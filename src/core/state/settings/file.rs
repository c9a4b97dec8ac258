//! Values of the configuration file, as commands and rows carry them.

pub(crate) mod apply;

use std::collections::BTreeMap;

use hydrascale_machine::FEATURE_LEVELS;
use hydrascale_proto::state::v1::{self, SettingValue};

use super::{Setting, Settings, Storage};
use crate::State;
use crate::tables::convert::settings_from_proto;

/// Values of a configuration file. A setting is absent until the cluster has its feature level and
/// the replicas agree on its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileSettings {
    /// The prefixes, the grace periods, and the settings with their own field in [`v1::Settings`].
    pub fields: Settings,
    keyed: BTreeMap<Setting, u64>,
}

impl FileSettings {
    /// Returns all values of a replica's file.
    pub fn new(settings: &Settings) -> Self {
        let keyed = Setting::all().filter(|setting| setting.is_keyed());
        Self {
            fields: settings.clone(),
            keyed: keyed.map(|setting| (setting, settings.get(setting))).collect(),
        }
    }

    /// Decodes the values in a command; `None` if they are invalid.
    pub fn from_proto(settings: &v1::Settings) -> Option<Self> {
        Some(Self::from_parts(settings_from_proto(settings).ok()?, &settings.values))
    }

    fn from_parts(fields: Settings, values: &[SettingValue]) -> Self {
        Self { fields, keyed: super::decode(values).collect() }
    }

    /// Encodes the values for a command.
    pub fn to_proto(&self) -> v1::Settings {
        let mut settings = v1::Settings::from(&self.fields);
        for (setting, value) in &self.keyed {
            super::store(&mut settings.values, *setting, Some(*value));
        }
        settings
    }

    /// Sets one value.
    pub fn set(&mut self, setting: Setting, value: u64) {
        if setting.is_keyed() {
            self.keyed.insert(setting, value);
        } else {
            self.fields.set(setting, value);
        }
    }

    /// Returns one value, if it is present.
    pub fn get(&self, setting: Setting) -> Option<u64> {
        match setting.is_keyed() {
            true => self.keyed.get(&setting).copied(),
            false => Some(self.fields.get(setting)),
        }
    }
}

impl Setting {
    /// Returns true if the file's value is stored under its key.
    pub const fn is_keyed(self) -> bool {
        matches!(self.definition().storage, Storage::Keyed)
    }
}

impl State {
    /// Returns the values that the replicas have taken from their files. An additional tailnet has
    /// its prefixes and the defaults.
    pub fn file_settings(&self) -> Option<FileSettings> {
        let fields = self.tailnet()?.settings.clone();
        Some(FileSettings::from_parts(fields, &self.overrides.file_values))
    }
}

/// Returns the feature level that a command needs to name a setting by this key. Every level
/// refuses an unknown key.
pub fn level_of_key(key: &str) -> u32 {
    Setting::from_key(key).map_or(FEATURE_LEVELS.min, |setting| setting.definition().level)
}

/// Returns the feature level of a command with these values of a file.
pub(crate) fn level_of_file(settings: Option<&v1::Settings>) -> u32 {
    let values = settings.into_iter().flat_map(|settings| &settings.values);
    values.map(|value| level_of_key(&value.key)).fold(FEATURE_LEVELS.min, u32::max)
}

//! Names and values of tailnet settings, as users write them in the file and in the API.

use hydrascale_state::settings::{Kind, Setting};
use hydrascale_types::{Release, parse_prometheus_duration};

use super::reader::{edit_distance, parse_bool};

/// Number of characters of a wrong input that are compared and repeated.
const INPUT_CHARS_MAX: usize = 64;

/// Error in the name or the value of a setting.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingError {
    /// No setting has this key.
    #[error(
        "unknown setting {key:?}; the closest name is {closest}. Run `settings get` to list the \
         settings; use `dns set` for DNS, and ask the operator about other keys of the configuration"
    )]
    Unknown {
        /// Key in the request.
        key: String,
        /// Most similar key.
        closest: &'static str,
    },
    /// The value has the wrong form or is out of range.
    #[error("invalid value {value:?} for {}: must be {}", setting.key(), setting.definition().kind.expected())]
    Invalid {
        /// Setting in the request.
        setting: Setting,
        /// Value in the request.
        value: String,
    },
}

/// Returns the setting with this key.
///
/// # Errors
/// There is none. The error names the closest key.
pub fn find_setting(key: &str) -> Result<Setting, SettingError> {
    Setting::from_key(key).ok_or_else(|| {
        let key = format!("{key:.INPUT_CHARS_MAX$}");
        // `settings show` prints this name, which resembles an unrelated key.
        if key == "key-lifetime-days" {
            return SettingError::Unknown { key, closest: Setting::NodeExpiry.key() };
        }
        // Users also leave out a part, as in `taildrop` or `prune_after`.
        let distance = |known: &&str| {
            known.split('.').chain([*known]).map(|part| edit_distance(&key, part)).min()
        };
        let closest = Setting::all().map(Setting::key).min_by_key(distance).unwrap_or_default();
        SettingError::Unknown { key, closest }
    })
}

/// Parses the value of a setting in a request.
///
/// # Errors
/// The value has the wrong form or is out of range.
pub fn parse_setting(setting: Setting, text: &str) -> Result<u64, SettingError> {
    let kind = setting.definition().kind;
    parse(kind, text.trim()).filter(|value| kind.accepts(*value)).ok_or_else(|| {
        SettingError::Invalid { setting, value: format!("{text:.INPUT_CHARS_MAX$}") }
    })
}

/// Parses a value without checking the range of a period.
pub(super) fn parse(kind: Kind, text: &str) -> Option<u64> {
    match (kind, text) {
        (Kind::Switch, _) => parse_bool(text).ok().map(u64::from),
        (Kind::Order, "sequential") | (Kind::Version, "none") => Some(0),
        (Kind::Order, _) => (text == "random").then_some(1),
        (Kind::Count, _) => text.parse::<u32>().ok().map(u64::from),
        (Kind::Period(_) | Kind::OptionalPeriod(_), _) => {
            parse_prometheus_duration(text).ok()?.as_millis().try_into().ok()
        }
        (Kind::Version, _) => Release::parse(text).map(Release::to_number),
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_state::Settings;

    use super::*;

    #[test]
    fn an_unknown_setting_is_rejected_with_the_closest_name() {
        for (key, closest) in [
            ("node.expiri", "node.expiry"),
            ("key-lifetime-days", "node.expiry"),
            ("taildrop", "taildrop.enabled"),
            ("prune-after", "node.prune_after"),
            ("max_lifetime.authkey", "max_lifetime.auth_key"),
        ] {
            assert_eq!(find_setting(key), Err(SettingError::Unknown { key: key.into(), closest }));
        }
    }

    #[test]
    fn every_default_is_accepted_as_it_is_shown() {
        for setting in Setting::all() {
            let default = Settings::default().get(setting);
            assert_eq!(parse_setting(setting, &setting.format(default)), Ok(default));
        }
    }
}

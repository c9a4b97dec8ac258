//! Columns of the table of settings, and the macro that expands its rows.

use std::fmt;

use super::{Kind, Setting};
use crate::rights::{Area, Rights};

/// Row of the table of settings.
#[derive(Debug)]
pub struct Definition {
    /// Name in the configuration file, the API and the stored rows.
    pub key: &'static str,
    /// Description for users.
    pub description: &'static str,
    /// Type and range of the values.
    pub kind: Kind,
    /// Callers that may change the setting.
    pub set_by: SetBy,
    /// How the operator's value restricts the tailnet's administrators.
    pub limit: Limit,
    /// Where the value of the configuration file is stored.
    pub storage: Storage,
    /// Feature level that the cluster needs before a command can name the setting.
    pub level: u32,
}

/// Place of a file's value in commands and rows. It never changes for a released setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Storage {
    /// A field of the protobuf message `Settings`.
    Field,
    /// A list of keys and values. New settings use it, because it needs no change of the message.
    Keyed,
}

/// Callers that may change a setting. Each needs the scope `feature_settings`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetBy {
    /// No other scope is needed.
    SettingsScope,
    /// Callers with `devices:core` for all nodes, because the setting deletes or renames nodes.
    DevicesScope,
    /// Callers with the scope `all`, because the setting restricts the other administrators.
    AllScope,
    /// Operators of the cluster.
    Operator,
}

impl SetBy {
    /// Returns the rights that a caller needs in the tailnet.
    pub const fn rights(self) -> Rights {
        match self {
            Self::SettingsScope | Self::Operator => Rights::write(Area::Settings),
            Self::DevicesScope => Rights::write(Area::Settings).with(Rights::write(Area::Devices)),
            Self::AllScope => Rights::ALL,
        }
    }
}

impl fmt::Display for SetBy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::Operator { f.write_str("operator") } else { self.rights().fmt(f) }
    }
}

/// Effect of the operator's value on the values that administrators may choose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// They may choose any value.
    Free,
    /// They may only lower it. Zero means unlimited, and is the highest value.
    Maximum,
    /// They may only raise it.
    Minimum,
}

impl Limit {
    /// Returns true if `value` is at least as strict as `limit`.
    pub const fn allows(self, value: u64, limit: u64) -> bool {
        match self {
            Self::Free => true,
            Self::Maximum => limit == 0 || (value != 0 && value <= limit),
            Self::Minimum => value >= limit,
        }
    }
}

impl Setting {
    /// Returns all settings, in the order of the table.
    pub fn all() -> impl Iterator<Item = Self> {
        Self::ALL.iter().copied()
    }

    /// Returns the settings that the configuration file can contain.
    pub fn in_file() -> impl Iterator<Item = Self> {
        Self::all().filter(|setting| !matches!(setting, Self::DeviceApproval | Self::MemberPage))
    }

    /// Returns the setting with this key.
    pub fn from_key(key: &str) -> Option<Self> {
        Self::all().find(|setting| setting.key() == key)
    }

    /// Returns the key, such as `node.expiry`.
    pub const fn key(self) -> &'static str {
        self.definition().key
    }

    /// Formats a value as users write it.
    pub fn format(self, value: u64) -> String {
        self.definition().kind.format(value)
    }
}

/// Declares [`Setting`] and [`super::Settings`]. No column is optional.
macro_rules! settings {
    ($(
        $(#[doc = $doc:literal])+
        $name:ident => $field:ident: $kind:ident $(($min:expr))? = $default:expr,
            $key:literal, $set_by:ident, $limit:ident, $storage:ident, $level:expr;
    )*) => {
        /// Setting of a tailnet.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Setting {
            $($(#[doc = $doc])+ $name,)*
        }

        impl Setting {
            pub(super) const ALL: &[Self] = &[$(Self::$name),*];

            /// Returns the setting's row of the table.
            pub const fn definition(self) -> &'static super::Definition {
                match self {
                    $(Self::$name => &const { super::Definition {
                        key: $key,
                        description: concat!($($doc),+).trim_ascii(),
                        kind: super::Kind::$kind $(($min))?,
                        set_by: super::SetBy::$set_by,
                        limit: super::Limit::$limit,
                        storage: super::Storage::$storage,
                        level: $level,
                    }},)*
                }
            }
        }

        /// Values of all settings of a tailnet, and the parameters that the API cannot change.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct Settings {
            /// Prefix from which nodes get IPv4 addresses.
            pub ipv4_prefix: Option<ipnet::Ipv4Net>,
            /// Prefix from which nodes get IPv6 addresses.
            pub ipv6_prefix: Option<ipnet::Ipv6Net>,
            /// Time for which a node stays online after its map stream closed.
            pub stream_grace: Duration,
            /// Time for which a node stays online after its replica died.
            pub replica_grace: Duration,
            $($(#[doc = $doc])+ pub $field: super::kind::$kind,)*
        }

        impl Default for Settings {
            fn default() -> Self {
                Self {
                    ipv4_prefix: None,
                    ipv6_prefix: None,
                    stream_grace: Duration::from_secs(10),
                    replica_grace: Duration::from_secs(25),
                    $($field: $default,)*
                }
            }
        }

        impl Settings {
            /// Returns a value in the encoding of its [`Kind`](super::Kind).
            pub fn get(&self, setting: Setting) -> u64 {
                match setting {
                    $(Setting::$name => super::kind::Encoded::encode(self.$field),)*
                }
            }

            /// Sets a value that is in the encoding of its [`Kind`](super::Kind).
            pub fn set(&mut self, setting: Setting, value: u64) {
                match setting {
                    $(Setting::$name => self.$field = super::kind::Encoded::decode(value),)*
                }
            }

            /// Returns a value in the form whose digest the replicas compare.
            pub fn json(&self, setting: Setting) -> serde_json::Value {
                match setting {
                    $(Setting::$name => serde_json::json!(self.$field),)*
                }
            }
        }
    };
}
pub(super) use settings;

//! Selectors: strings of a policy that name nodes or addresses.

pub(crate) mod owner;
pub(crate) mod resolved_terms;
pub(crate) mod resolver;

use std::fmt;
use std::net::IpAddr;

use hydrascale_state::{User, UserRole};
use hydrascale_syntax::Position;
use ipnet::IpNet;

/// A parsed selector.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Selector {
    /// `*`
    Any,
    /// `name@`, `name@domain`: the untagged nodes of a user.
    User(String),
    /// `user:*@domain`: the untagged nodes of all users of an email domain, in lower case.
    Domain(String),
    /// `group:NAME` of the file, or `group:NAME@PROVIDER` of an identity provider.
    Group(String),
    /// `tag:…`
    Tag(String),
    /// `svc:…`: a service; a destination only.
    Service(String),
    /// `autogroup:…`
    Auto(Autogroup),
    /// `ipset:…`
    IpSet(String),
    /// A name of `hosts`.
    Host(String),
    /// An address or CIDR, host bits cleared.
    Prefix(IpNet),
}

/// Autogroups that Tailscale defines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Autogroup {
    /// All untagged nodes.
    Member,
    /// All tagged nodes.
    Tagged,
    /// The untagged nodes of the same user.
    SelfNodes,
    /// The public internet, through exit nodes.
    Internet,
    /// Every address; a source only.
    DangerAll,
    /// Login users other than root.
    Nonroot,
    /// Nodes shared from another tailnet; Hydrascale has none.
    Shared,
    /// The nodes of users with this role; `autogroup:admin` includes owners.
    Role(Role),
}

/// User roles that a policy can name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// `autogroup:owner`
    Owner,
    /// `autogroup:admin`
    Admin,
    /// `autogroup:it-admin`
    ItAdmin,
    /// `autogroup:network-admin`
    NetworkAdmin,
    /// `autogroup:billing-admin`
    BillingAdmin,
    /// `autogroup:auditor`
    Auditor,
}

impl Role {
    /// Returns true if the user has this role.
    pub(super) fn is_of(self, user: &User) -> bool {
        let role = user.role_in_force();
        role == self.user_role() || (self == Self::Admin && role == UserRole::Owner)
    }

    pub(super) const fn user_role(self) -> UserRole {
        match self {
            Self::Owner => UserRole::Owner,
            Self::Admin => UserRole::Admin,
            Self::ItAdmin => UserRole::ItAdmin,
            Self::NetworkAdmin => UserRole::NetworkAdmin,
            Self::BillingAdmin => UserRole::BillingAdmin,
            Self::Auditor => UserRole::Auditor,
        }
    }
}

/// Of two names for one autogroup the first is displayed.
const AUTOGROUPS: [(&str, Autogroup); 14] = [
    ("member", Autogroup::Member),
    ("members", Autogroup::Member),
    ("tagged", Autogroup::Tagged),
    ("self", Autogroup::SelfNodes),
    ("internet", Autogroup::Internet),
    ("danger-all", Autogroup::DangerAll),
    ("nonroot", Autogroup::Nonroot),
    ("shared", Autogroup::Shared),
    ("owner", Autogroup::Role(Role::Owner)),
    ("admin", Autogroup::Role(Role::Admin)),
    ("it-admin", Autogroup::Role(Role::ItAdmin)),
    ("network-admin", Autogroup::Role(Role::NetworkAdmin)),
    ("billing-admin", Autogroup::Role(Role::BillingAdmin)),
    ("auditor", Autogroup::Role(Role::Auditor)),
];

impl fmt::Display for Autogroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let found = AUTOGROUPS.iter().find(|(_, known)| known == self);
        write!(f, "autogroup:{}", found.map_or("", |(name, _)| name))
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Any => f.write_str("*"),
            Self::Domain(domain) => write!(f, "user:*@{domain}"),
            Self::Auto(autogroup) => write!(f, "{autogroup}"),
            Self::Prefix(prefix) => write!(f, "{prefix}"),
            Self::User(name)
            | Self::Group(name)
            | Self::Tag(name)
            | Self::Service(name)
            | Self::IpSet(name)
            | Self::Host(name) => f.write_str(name),
        }
    }
}

/// Reason why a string is not a valid selector.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SelectorError {
    /// Unknown name after `autogroup:`.
    Autogroup,
    Format,
}

impl Selector {
    /// Parses a selector; the item that it names need not exist.
    pub(super) fn parse(text: &str) -> Result<Self, SelectorError> {
        if let Some(prefix) = parse_prefix(text) {
            return Ok(Self::Prefix(prefix));
        }
        if text == "*" {
            return Ok(Self::Any);
        }
        if let Some(domain) = text.strip_prefix("user:*@") {
            return Ok(Self::Domain(domain.to_lowercase()));
        }
        if text.contains('@') {
            return Ok(Self::User(text.to_owned()));
        }
        let Some((kind, name)) = text.split_once(':') else {
            return if text.is_empty() {
                Err(SelectorError::Format)
            } else {
                Ok(Self::Host(text.to_owned()))
            };
        };
        match kind {
            "group" => Ok(Self::Group(text.to_owned())),
            "tag" => Ok(Self::Tag(text.to_owned())),
            "autogroup" => {
                let found = AUTOGROUPS.iter().find(|(known, _)| *known == name);
                found.map_or(Err(SelectorError::Autogroup), |(_, autogroup)| {
                    Ok(Self::Auto(*autogroup))
                })
            }
            "ipset" => Ok(Self::IpSet(text.to_owned())),
            "host" => Ok(Self::Host(name.to_owned())),
            "svc" => Ok(Self::Service(text.to_owned())),
            _ => Err(SelectorError::Format),
        }
    }
}

/// Parses an address or CIDR and clears the host bits.
pub(super) fn parse_prefix(text: &str) -> Option<IpNet> {
    if let Ok(address) = text.parse::<IpAddr>() {
        return Some(address.into());
    }
    let prefix: IpNet = text.parse().ok()?;
    Some(prefix.trunc())
}

/// Selector with its position in the file.
#[derive(Clone, Debug, PartialEq)]
pub struct LocatedSelector {
    /// Position of the selector.
    pub at: Position,
    /// Text as written.
    pub text: String,
    /// Parsed selector.
    pub selector: Selector,
}

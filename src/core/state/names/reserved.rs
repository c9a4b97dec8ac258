//! Labels that no node can have, because programs give them a meaning of their own.
//!
//! A label that is not in the table can be reserved only with a new feature level. No label of the
//! form `base-number` is reserved, so every host name leads to a label.

use std::fmt;

use crate::reason::{self, Reason};

/// Host name of devices that do not tell their name to apps.
pub(crate) const LOCALHOST: &str = "localhost";

/// Cause for which a label is reserved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reserved {
    /// Every host resolves it to itself.
    OwnHost,
    /// It is the domain of multicast DNS.
    Multicast,
    /// Resolvers answer that it does not exist.
    Unresolvable,
    /// Clients take their proxy settings from a host with this name.
    Proxy,
    /// Windows uses a host with this name as a router.
    Router,
    /// Programs read it as an IPv4 address.
    Number,
    /// A DNS record, a name server, a relay or an issuer has this name, or a name below it.
    Record,
    /// A service has this name.
    Service,
}

impl Reserved {
    /// Returns the reason for the refusal of `label`.
    pub(crate) fn reason(self, label: &str) -> Reason {
        match self {
            Self::OwnHost => reason::label_reserved_own_host(label),
            Self::Multicast => reason::label_reserved_multicast(label),
            Self::Unresolvable => reason::label_reserved_unresolvable(label),
            Self::Proxy => reason::label_reserved_proxy(label),
            Self::Router => reason::label_reserved_router(label),
            Self::Number => reason::label_reserved_number(label),
            Self::Record => reason::label_reserved_record(label),
            Self::Service => reason::label_reserved_service(label),
        }
    }
}

impl fmt::Display for Reserved {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::OwnHost => "every host resolves it to itself",
            Self::Multicast => "it is the domain of multicast DNS",
            Self::Unresolvable => "resolvers answer that it does not exist",
            Self::Proxy => "clients take their proxy settings from a host with this name",
            Self::Router => "Windows uses a host with this name as a router",
            Self::Number => "programs read it as an IPv4 address",
            Self::Record => "a DNS record or the configuration uses this name",
            Self::Service => "a service has this name",
        })
    }
}

/// Reserved labels, each with the reason.
///
/// `test` and `example` are not reserved: resolvers treat them like other names (RFC 6761), and
/// nodes are called that.
const RESERVED: [(&str, Reserved); 10] = [
    // RFC 6761.
    (LOCALHOST, Reserved::OwnHost),
    // Hosts files of Linux distributions and macOS.
    ("localhost4", Reserved::OwnHost),
    ("localhost6", Reserved::OwnHost),
    ("ip6-localhost", Reserved::OwnHost),
    ("ip6-loopback", Reserved::OwnHost),
    // RFC 6762.
    ("local", Reserved::Multicast),
    // RFC 6761 and RFC 7686.
    ("invalid", Reserved::Unresolvable),
    ("onion", Reserved::Unresolvable),
    // A device of any user could otherwise redirect the traffic of all Windows clients.
    ("wpad", Reserved::Proxy),
    ("isatap", Reserved::Router),
];

/// Returns the reason for which no node can have this label, which is in lower case.
pub(crate) fn reserved_because(label: &str) -> Option<Reserved> {
    let row = RESERVED.iter().find(|(reserved, _)| *reserved == label);
    let number = is_number(label).then_some(Reserved::Number);
    row.map(|(_, reason)| *reason).or(number)
}

/// Returns true for `123` and `0x7f`, which `inet_aton` reads as the addresses 0.0.0.123 and
/// 0.0.0.127.
fn is_number(label: &str) -> bool {
    match label.strip_prefix("0x") {
        Some(digits) => digits.bytes().all(|byte| byte.is_ascii_hexdigit()),
        None => label.bytes().all(|byte| byte.is_ascii_digit()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_that_resolvers_treat_specially_are_reserved_and_similar_ones_are_not() {
        for label in ["localhost", "wpad", "isatap", "local", "7", "0123", "0x7f"] {
            assert!(reserved_because(label).is_some(), "{label}");
        }
        for label in ["localhost-1", "7-1", "0x7f-1", "0xen", "7up", "test", "web"] {
            assert_eq!(reserved_because(label), None, "{label}");
        }
    }
}

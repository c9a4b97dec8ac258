//! Ports and protocols of rules.

use hydrascale_types::tailcfg::PortRange;

/// Protocol names and their numbers (IANA); of two names for one number the first is displayed.
const PROTOCOLS: [(&str, u8); 14] = [
    ("icmp", 1),
    ("igmp", 2),
    ("ipv4", 4),
    ("ip-in-ip", 4),
    ("tcp", 6),
    ("egp", 8),
    ("igp", 9),
    ("udp", 17),
    ("gre", 47),
    ("esp", 50),
    ("ah", 51),
    ("ipv6-icmp", 58),
    ("sctp", 132),
    ("fc", 133),
];

/// IP protocol number of ICMP for IPv4.
pub(crate) const ICMP: u8 = 1;
/// IP protocol number of ICMP for IPv6.
pub(crate) const ICMP_V6: u8 = 58;
/// IP protocol number of TCP.
pub(crate) const TCP: u8 = 6;
/// IP protocol number of UDP.
pub(crate) const UDP: u8 = 17;
/// IP protocol number of SCTP.
pub(crate) const SCTP: u8 = 132;
/// Protocols of a rule that names none: TCP, UDP, ICMP and ICMPv6.
pub(crate) const DEFAULT_PROTOCOLS: [i32; 4] = [6, 17, 1, 58];

/// Parses a protocol, given by name or number.
pub(crate) fn parse_protocol(text: &str) -> Result<u8, PortError> {
    if let Some((_, number)) = PROTOCOLS.iter().find(|(name, _)| *name == text) {
        return Ok(*number);
    }
    if text == "*" {
        return Err(PortError::AnyProtocol);
    }
    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if !is_number {
        return Err(PortError::UnknownProtocol { text: text.to_owned() });
    }
    if text.starts_with('0') {
        return Err(PortError::LeadingZero { text: text.to_owned() });
    }
    text.parse().map_err(|_| PortError::ProtocolTooLarge { text: text.to_owned() })
}

/// Returns the name of a protocol, or its number if it has no name.
pub(crate) fn protocol_name(number: u8) -> String {
    let known = PROTOCOLS.iter().find(|(_, known)| *known == number);
    known.map_or_else(|| number.to_string(), |(name, _)| (*name).to_owned())
}

/// Parses `*`, or ports and port ranges separated by commas.
pub(crate) fn parse_ports(text: &str) -> Result<Vec<PortRange>, PortError> {
    if text == "*" {
        return Ok(vec![PortRange::ANY]);
    }
    text.split(',').map(|part| parse_range(part, text)).collect()
}

fn parse_range(part: &str, all: &str) -> Result<PortRange, PortError> {
    let ends: Vec<&str> = part.split('-').filter(|end| !end.is_empty()).collect();
    let list = || all.to_owned();
    match ends.as_slice() {
        [port] => {
            let Some(port) = parse_port(port)? else {
                return Err(PortError::FirstPort(list()));
            };
            if port == 0 {
                return Err(PortError::PortZero(list()));
            }
            Ok(PortRange { first: port, last: port })
        }
        [first, last] => {
            let Some(first) = parse_port(first)? else {
                return Err(PortError::FirstPort(list()));
            };
            let Some(last) = parse_port(last)? else {
                return Err(PortError::LastPort(list()));
            };
            if first > last {
                return Err(PortError::RangeReversed);
            }
            Ok(PortRange { first, last })
        }
        [] => Err(PortError::FirstPort(list())),
        _ => Err(PortError::RangeFormat),
    }
}

/// Parses a port; `None` if the text is not a number.
fn parse_port(text: &str) -> Result<Option<u16>, PortError> {
    if !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Ok(None);
    }
    match text.parse() {
        Ok(port) => Ok(Some(port)),
        Err(_) => Err(PortError::PortTooLarge { text: text.to_owned() }),
    }
}

/// Splits `selector:ports` at the last colon. An IPv6 address may be in brackets, also if a prefix
/// length follows.
pub(crate) fn split_ports(text: &str) -> Result<(String, &str), PortError> {
    let Some((selector, ports)) = text.rsplit_once(':') else {
        return Err(PortError::NoColon { text: text.to_owned() });
    };
    if ports.is_empty() {
        return Err(PortError::NoPorts);
    }
    if selector.is_empty() {
        return Err(PortError::NoSelector);
    }
    let Some(inner) = selector.strip_prefix('[') else {
        return Ok((selector.to_owned(), ports));
    };
    let bad = || PortError::Brackets;
    let (address, length) = inner.split_once(']').ok_or_else(bad)?;
    if address.parse::<std::net::Ipv6Addr>().is_err() {
        return Err(bad());
    }
    Ok((format!("{address}{length}"), ports))
}

/// Error in the protocol or the ports of a rule.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PortError {
    #[error(
        "proto name \"*\" not known; use protocol number 0-255 or protocol name (icmp, tcp, \
         udp, etc.)"
    )]
    AnyProtocol,
    #[error(
        "invalid protocol number: {text:?} must be a known protocol name or valid protocol \
         number 0-255"
    )]
    UnknownProtocol { text: String },
    #[error("leading 0 not permitted in protocol number: {text:?}")]
    LeadingZero { text: String },
    #[error("protocol number out of range (0-255): {text}")]
    ProtocolTooLarge { text: String },
    #[error("invalid port range: first port is greater than last port")]
    RangeReversed,
    #[error("invalid port range format")]
    RangeFormat,
    #[error("port number out of range: {text}")]
    PortTooLarge { text: String },
    #[error("hostport must contain a colon: {text:?}")]
    NoColon { text: String },
    #[error("expected only one colon in Internet protocol and port type")]
    SecondColon,
    #[error("input cannot end with a colon character")]
    NoPorts,
    #[error("input cannot start with a colon character")]
    NoSelector,
    #[error("square brackets are only valid around IPv6 addresses")]
    Brackets,
    #[error("port range {0:?}: invalid first integer")]
    FirstPort(String),
    #[error("port range {0:?}: invalid last integer")]
    LastPort(String),
    #[error("port range {0:?}: first port must be >0, or use '*' for wildcard")]
    PortZero(String),
    #[error("dst={0:?}: {1}")]
    InDestination(String, Box<Self>),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_lists_of_ports_and_ranges() {
        let ports = parse_ports("22,80-90").unwrap();
        assert_eq!(ports.len(), 2);
        assert_eq!((ports[1].first, ports[1].last), (80, 90));
        assert_eq!(parse_ports("*").unwrap(), [PortRange::ANY]);
        assert_eq!(
            parse_ports("ssh").unwrap_err().to_string(),
            "port range \"ssh\": invalid first integer"
        );
        assert_eq!(
            parse_ports("0").unwrap_err().to_string(),
            "port range \"0\": first port must be >0, or use '*' for wildcard"
        );
        assert!(parse_ports("9-1").unwrap_err().to_string().contains("greater than last"));
        assert!(parse_ports("65536").unwrap_err().to_string().contains("out of range"));
    }

    #[test]
    fn destinations_are_split_at_the_last_colon() {
        let split = |text| split_ports(text).map(|(selector, ports)| format!("{selector} {ports}"));
        assert_eq!(split("tag:a:22").unwrap(), "tag:a 22");
        assert_eq!(split("[fd7a::1]:22").unwrap(), "fd7a::1 22");
        assert_eq!(split("[fd7a::]/64:*").unwrap(), "fd7a::/64 *");
        assert_eq!(split("fd7a::1:22").unwrap(), "fd7a::1 22");
        assert!(split("[10.0.0.1]:22").unwrap_err().to_string().contains("square"));
        assert!(split("host").unwrap_err().to_string().contains("contain a colon"));
        assert!(split("host:").unwrap_err().to_string().contains("cannot end"));
        assert!(split(":22").unwrap_err().to_string().contains("cannot start"));
    }

    #[test]
    fn protocols_are_known_by_name_and_number() {
        assert_eq!(parse_protocol("tcp"), parse_protocol("6"));
        assert_eq!(protocol_name(4), "ipv4");
        assert_eq!(protocol_name(200), "200");
        assert!(parse_protocol("06").unwrap_err().to_string().contains("leading 0"));
        assert!(parse_protocol("256").unwrap_err().to_string().contains("out of range"));
    }
}

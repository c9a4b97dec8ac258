//! Questions to the policy, and errors in them.

mod url;

use std::net::IpAddr;

use hydrascale_types::tailcfg::PortRange;

use crate::sets::ports::{
    DEFAULT_PROTOCOLS, ICMP, ICMP_V6, SCTP, TCP, UDP, parse_protocol, protocol_name,
};

/// Question: may the source connect to the destination?
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    /// A user, group, tag, autogroup, node (name or id), DNS name or address.
    pub src: String,
    /// As `src`, or a name of `hosts`; without the port.
    pub dst: String,
    /// Port and protocol of the connection.
    pub connection: Connection,
}

/// Port and protocol of a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Connection {
    /// Absent: any port.
    pub port: Option<u16>,
    /// IP protocol number; absent: TCP or UDP if a port is given, otherwise any.
    pub protocol: Option<u8>,
}

impl Connection {
    /// The port that Tailscale SSH takes over.
    pub(crate) const SSH: Self = Self { port: Some(22), protocol: Some(TCP) };

    /// Returns true for a ping: clients accept it from every source that may connect to any port of
    /// the address.
    pub fn is_icmp(self) -> bool {
        matches!(self.protocol, Some(ICMP | ICMP_V6))
    }

    /// Returns the connection over TCP, if it stands for both TCP and UDP.
    pub fn over_tcp(self) -> Option<Self> {
        (self.port.is_some() && self.protocol.is_none())
            .then_some(Self { protocol: Some(TCP), ..self })
    }

    /// Returns the name of the protocol, or its number if it has no name.
    pub fn protocol_name(self) -> Option<String> {
        self.protocol.map(protocol_name)
    }

    /// Returns true if clients accept the connection by a rule for this protocol and these ports.
    /// They accept protocols without ports only if all ports are open.
    pub fn is_within(self, protocol: Option<u8>, ports: &[PortRange]) -> bool {
        let has_ports = |protocol: u8| [TCP, UDP, SCTP].contains(&protocol);
        let has_port = match (self.port, self.protocol.or(protocol)) {
            (Some(port), _) => ports.iter().any(|range| (range.first..=range.last).contains(&port)),
            (None, Some(protocol)) if !has_ports(protocol) => ports.contains(&PortRange::ANY),
            (None, _) => !ports.is_empty(),
        };
        self.is_icmp() || (self.has_protocol(protocol) && has_port)
    }

    /// Returns true if a rule for this protocol includes a protocol of the connection.
    pub(super) fn has_protocol(self, protocol: Option<u8>) -> bool {
        match (protocol, self.protocol) {
            (None, Some(wanted)) => DEFAULT_PROTOCOLS.contains(&wanted.into()),
            (Some(own), Some(wanted)) => own == wanted,
            // A port without a protocol means TCP or UDP.
            (Some(own), None) => self.port.is_none() || [TCP, UDP].contains(&own),
            (None, None) => true,
        }
    }

    /// Returns true for the port that Tailscale SSH takes over.
    pub fn is_ssh_port(self) -> bool {
        self.port.is_some() && self.is_ssh()
    }

    /// Returns true if an SSH login is included.
    pub(super) fn is_ssh(self) -> bool {
        matches!(self.port, None | Some(22)) && matches!(self.protocol, None | Some(TCP))
    }
}

/// Part of a question that has an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The source.
    Src,
    /// The destination, or its port.
    Dst,
    /// The protocol.
    Proto,
}

impl Part {
    /// Returns the name of the part in a request.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Src => "src",
            Self::Dst => "dst",
            Self::Proto => "proto",
        }
    }
}

/// Error in a question.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct ExplainError {
    /// Part with the error.
    pub part: Part,
    /// Error and remedy.
    pub reason: ExplainErrorReason,
}

/// Reason why a question cannot be answered, and the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExplainErrorReason {
    /// The source or the destination is empty.
    #[error("empty name: specify a user, group, tag, node or address")]
    Empty,
    /// The text is not a valid name of anything.
    #[error("invalid name {0:?}: specify a user (alice@), group:…, tag:…, node or address")]
    Format(String),
    /// A name without a prefix that does not exist.
    #[error(
        "no node, service, DNS record, user or policy host is named {0:?}: see `nodes list`, `dns \
         list` and `users list`"
    )]
    Unknown(String),
    /// The name belongs to several items.
    #[error("{name:?} is ambiguous: use one of {remedies}")]
    Ambiguous {
        /// Name in the question.
        name: String,
        /// Names that are unambiguous.
        remedies: String,
    },
    /// The user does not exist.
    #[error("there is no user {0:?}: see `users list`")]
    NoUser(String),
    /// A number that selects two objects.
    #[error(
        "\"{number}\" is the ID of one {noun} and the name of another: write id:{number} or \
         name:{number}"
    )]
    IdAndName {
        /// Kind of the objects.
        noun: &'static str,
        /// Number in the question.
        number: u64,
    },
    /// A name that matches several users, where an ID can select one.
    #[error("several users match {name:?}: write {remedies}, as `users list` shows them")]
    SharedName {
        /// Name in the question.
        name: String,
        /// IDs of the users.
        remedies: String,
    },
    /// A name that several users have; rules ignore such names.
    #[error(
        "{name:?} means several users (ids {ids}): give a name or an address that only one has"
    )]
    ManyUsers {
        /// Name in the question.
        name: String,
        /// Ids of the users.
        ids: String,
    },
    /// The name matches no node, so it is neither source nor destination of a connection.
    #[error("{name:?} matches no node: {reason}")]
    NoNode {
        /// Name in the question.
        name: String,
        /// Reason and remedy.
        reason: &'static str,
    },
    /// The policy does not define the group, tag or host.
    #[error("the current policy does not define {0:?}: see `policy get`")]
    NotInPolicy(String),
    /// No service has the name.
    #[error("there is no service {0:?}: see `services list`")]
    NoService(String),
    /// The source is a service.
    #[error("{0:?} is a service, which can only be a destination: specify one of its hosts")]
    ServiceAsSource(String),
    /// The node is an ingress of Funnel.
    #[error("{0:?} is a Funnel ingress: no rule applies to it, and it reaches only Funnel ports")]
    Ingress(String),
    /// A range of addresses.
    #[error("{0:?} is a range of addresses: specify a single address")]
    Wide(String),
    /// An autogroup whose meaning depends on the rule.
    #[error("{0:?} is valid only in rules: specify a user, node or address")]
    OnlyInRules(String),
    /// No rule applies: the source is the destination, or is its router or host.
    #[error("no rule applies: the source is the destination itself, or is its router or host")]
    Same,
    /// The limits of an explanation were reached before any pair had an answer.
    #[error("the source has too many nodes or routers to try them all: specify one of them")]
    TooManyCandidates,
    /// Invalid port.
    #[error("invalid port {0:?}: specify a number from 1 to 65535")]
    Port(String),
    /// A URL without a port, whose scheme has no usual one.
    #[error("the port of {0:?} URLs is unknown: add the port after the host")]
    Scheme(String),
    /// The protocol has no ports.
    #[error("protocol {0} has no ports: omit the port")]
    NoPorts(String),
    /// Invalid protocol.
    #[error("{0}")]
    Protocol(String),
}

impl Question {
    /// Parses a question; `dst` can end in a port, or be a URL.
    ///
    /// # Errors
    /// Names the invalid part.
    pub fn parse(src: &str, dst: &str, proto: Option<&str>) -> Result<Self, ExplainError> {
        let at = |part| move |reason| ExplainError { part, reason };
        // Mail programs put a URL into angle brackets.
        let dst = dst.trim().trim_start_matches('<').trim_end_matches('>');
        let is_udp = dst.to_lowercase().starts_with("udp://");
        let url = url::authority(dst.trim()).transpose().map_err(at(Part::Dst))?;
        let (dst, port) =
            split_port(url.as_deref().unwrap_or_else(|| dst.trim())).map_err(at(Part::Dst))?;
        let protocol = proto
            .map(str::trim)
            .filter(|proto| !proto.is_empty())
            .or_else(|| url.is_some().then_some(if is_udp { "udp" } else { "tcp" }))
            .map(|proto| parse_protocol(&proto.to_lowercase()))
            .transpose()
            .map_err(|error| ExplainErrorReason::Protocol(error.to_string()))
            .map_err(at(Part::Proto))?;
        let portless = protocol.filter(|protocol| ![TCP, UDP, SCTP].contains(protocol));
        if let Some(protocol) = portless.filter(|_| port.is_some()) {
            return Err(at(Part::Dst)(ExplainErrorReason::NoPorts(protocol_name(protocol))));
        }
        for (part, text) in [(Part::Src, src.trim()), (Part::Dst, dst.as_str())] {
            if text.is_empty() {
                return Err(at(part)(ExplainErrorReason::Empty));
            }
        }
        Ok(Self { src: src.trim().to_owned(), dst, connection: Connection { port, protocol } })
    }
}

/// Splits `DST[:PORT]`. An IPv6 address with a port is in brackets; a last part that is not a
/// number belongs to the name (`tag:web`).
fn split_port(text: &str) -> Result<(String, Option<u16>), ExplainErrorReason> {
    if text.parse::<IpAddr>().is_ok() {
        return Ok((text.to_owned(), None));
    }
    if let Some((address, rest)) = text.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        let port = match rest.strip_prefix(':') {
            Some(port) => parse_port(port)?,
            None if rest.is_empty() => None,
            None => return Err(ExplainErrorReason::Format(text.to_owned())),
        };
        return Ok((address.to_owned(), port));
    }
    let Some((name, port)) = text.rsplit_once(':') else {
        return Ok((text.to_owned(), None));
    };
    if ["id", "name"].contains(&name) {
        return Ok((text.to_owned(), None));
    }
    let is_port = |c: char| c.is_ascii_digit() || [',', '-', '*'].contains(&c);
    if port.starts_with(|c: char| c.is_ascii_digit() || c == '*') && port.chars().all(is_port) {
        return Ok((name.to_owned(), parse_port(port)?));
    }
    let is_kind = ["tag", "group", "autogroup", "host", "ipset", "user", "svc"].contains(&name);
    // The name of a provider's group can contain colons.
    if is_kind && !port.is_empty() || port.contains('@') {
        return Ok((text.to_owned(), None));
    }
    Err(ExplainErrorReason::Port(port.to_owned()))
}

/// Parses one port; `*` means any.
fn parse_port(text: &str) -> Result<Option<u16>, ExplainErrorReason> {
    if text == "*" {
        return Ok(None);
    }
    match text.parse() {
        Ok(port) if port > 0 => Ok(Some(port)),
        Ok(_) | Err(_) => Err(ExplainErrorReason::Port(text.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(dst: &str, proto: Option<&str>) -> Result<(String, Connection), String> {
        let question = Question::parse("alice@", dst, proto).map_err(|error| error.to_string())?;
        Ok((question.dst, question.connection))
    }

    #[test]
    fn a_port_follows_the_last_colon() {
        let cases = [
            ("web", "web", None),
            ("web:22", "web", Some(22)),
            ("web:*", "web", None),
            ("tag:web", "tag:web", None),
            ("tag:web:443", "tag:web", Some(443)),
            ("host:db:5432", "host:db", Some(5432)),
            ("100.64.0.1:22", "100.64.0.1", Some(22)),
            ("fd7a::1:22", "fd7a::1:22", None),
            ("[fd7a::1]:22", "fd7a::1", Some(22)),
            ("[fd7a::1]", "fd7a::1", None),
            ("10.0.0.0/8:80", "10.0.0.0/8", Some(80)),
        ];
        for (text, dst, port) in cases {
            let protocol = None;
            let connection = Connection { port, protocol };
            assert_eq!(parsed(text, None), Ok((dst.to_owned(), connection)), "{text}");
        }
        for text in ["web:0", "web:65536", "web:80,443", "web:ssh", "web:", "[fd7a::1]x"] {
            parsed(text, None).unwrap_err();
        }
    }

    #[test]
    fn a_protocol_without_ports_is_refused_with_a_port() {
        assert_eq!(parsed("web", Some("ICMP")).unwrap().1.protocol, Some(1));
        assert_eq!(parsed("web:53", Some("17")).unwrap().1.protocol, Some(17));
        let error = parsed("web:22", Some("icmp")).unwrap_err();
        assert_eq!(error, "protocol icmp has no ports: omit the port");
        assert!(parsed("web", Some("tpc")).is_err());
        let error = Question::parse(" ", "web", None).unwrap_err();
        assert_eq!((error.part, error.reason), (Part::Src, ExplainErrorReason::Empty));
    }
}

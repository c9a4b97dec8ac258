//! Ports of services, written as `tailcfg.ProtoPortRange`: `tcp:443`, `udp:5000-5010` or `*`.

use crate::reason;
use crate::tables::convert::FieldError;

/// Only entry in the ports of a service whose hosts can serve any ports.
pub(super) const ANY_PORTS: &str = "do-not-validate";
/// Maximum number of port ranges of a service.
const PORTS_MAX: usize = 256;

/// Range of ports; without a protocol it is of all protocols.
struct Ports<'a> {
    protocol: Option<&'a str>,
    first: u16,
    last: u16,
}

fn parse(text: &str) -> Option<Ports<'_>> {
    let (protocol, range) = match text.split_once(':') {
        Some((protocol @ ("tcp" | "udp"), range)) => (Some(protocol), range),
        Some(_) => return None,
        None => (None, text),
    };
    let number = |text: &str| text.parse().ok().filter(|port: &u16| port.to_string() == text);
    let (first, last) = match range.split_once('-') {
        None if range == "*" => (0, u16::MAX),
        None => (number(range)?, number(range)?),
        Some((first, last)) => (number(first)?, number(last)?),
    };
    (first <= last && last > 0).then_some(Ports { protocol, first, last })
}

/// Returns true if a host can advertise this text as a port range.
pub fn is_advertised_port(text: &str) -> bool {
    parse(text).is_some()
}

/// Validates the ports in the definition of a service.
pub(crate) fn check_ports(ports: &[String]) -> Result<(), FieldError> {
    if ports.len() > PORTS_MAX {
        return Err(FieldError(reason::too_many_service_ports(PORTS_MAX)));
    }
    let is_valid = |text: &str| parse(text).is_some_and(|range| range.protocol.is_some());
    match ports.iter().find(|text| !is_valid(text)) {
        Some(text) if ports != [ANY_PORTS] => {
            Err(FieldError(reason::service_port_invalid(format_args!("{text:.32}"))))
        }
        Some(_) | None => Ok(()),
    }
}

/// Returns true if one of the advertised ranges contains the required one.
pub fn is_served(required: &str, advertised: &[String]) -> bool {
    ServedPorts::of(advertised).contains(required)
}

/// Parsed ports that a host advertises.
pub(super) struct ServedPorts<'a>(Vec<Ports<'a>>);

impl<'a> ServedPorts<'a> {
    pub(super) fn of(advertised: &'a [String]) -> Self {
        Self(advertised.iter().filter_map(|text| parse(text)).collect())
    }

    pub(super) fn contains(&self, required: &str) -> bool {
        let Some(required) = parse(required) else {
            return false;
        };
        self.0.iter().any(|range| {
            range.first <= required.first
                && required.last <= range.last
                && (range.protocol.is_none() || range.protocol == required.protocol)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(line: &str) -> Vec<String> {
        line.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn a_definition_names_the_protocol_of_each_range() {
        for valid in ["tcp:443 udp:1-65535", "tcp:*", ANY_PORTS] {
            assert_eq!(check_ports(&texts(valid)), Ok(()), "{valid}");
        }
        let mixed = "tcp:1 do-not-validate";
        for invalid in ["443", "*", "tcp:0", "tcp:+1", "tcp:9-8", "icmp:1", "", mixed] {
            assert!(check_ports(&texts(invalid)).is_err(), "{invalid}");
        }
    }

    #[test]
    fn a_port_is_served_by_a_range_of_its_protocol_or_by_a_host_in_tun_mode() {
        assert!(is_served("tcp:81", &texts("tcp:22 tcp:80-82")));
        assert!(is_served("udp:53", &texts("*")));
        assert!(!is_served("udp:80", &texts("tcp:80")));
        assert!(!is_served("tcp:80-90", &texts("tcp:80")));
    }
}

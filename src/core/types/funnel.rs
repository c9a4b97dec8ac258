//! Node attributes by which the policy configures the ingresses of Funnel.

use std::collections::BTreeSet;

/// Attribute of the tags whose nodes are ingresses.
pub const FUNNEL_INGRESS: &str = "funnel-ingress";
/// Name of the attribute with the ports, without its query.
const ATTRIBUTE: &str = "https://tailscale.com/cap/funnel-ports";
const QUERY: &str = "?ports=";
/// Ports of a node whose attributes name none, as in Tailscale.
const STANDARD: [u16; 3] = [443, 8443, 10000];
/// Port that `tailscale funnel` looks for in the attribute, whichever port it is to publish.
const COMMAND_PORT: u16 = 443;

/// Ports on which the ingresses accept connections for a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FunnelPorts(BTreeSet<(u16, u16)>);

impl FunnelPorts {
    /// Returns the ports that these attributes list together; `None` if none of them is a list of
    /// ports. A malformed list allows no port.
    pub fn of<'a>(attributes: impl IntoIterator<Item = &'a String>) -> Option<Self> {
        let lists = attributes
            .into_iter()
            .filter(|name| Self::is_attribute(name))
            .map(|name| Self::parse(name).unwrap_or_default());
        lists.reduce(|mut all, list| {
            all.0.extend(list.0);
            all
        })
    }

    /// Returns the ports of a node whose attributes name none.
    pub fn standard() -> Self {
        Self(STANDARD.iter().map(|port| (*port, *port)).collect())
    }

    /// Returns true if the attribute is a list of ports, even a malformed one.
    pub fn is_attribute(name: &str) -> bool {
        name.starts_with(ATTRIBUTE)
    }

    /// Parses an attribute with a list such as `443,8000-8010`.
    pub fn parse(name: &str) -> Option<Self> {
        let list = name.strip_prefix(ATTRIBUTE)?.strip_prefix(QUERY)?;
        let ranges = list.split(',').map(|range| {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            let (first, last): (u16, u16) = (first.parse().ok()?, last.parse().ok()?);
            (0 < first && first <= last).then_some((first, last))
        });
        ranges.collect::<Option<_>>().map(Self)
    }

    /// Returns true if the port is allowed.
    pub fn contains(&self, port: u16) -> bool {
        let mut ranges = self.0.iter();
        ranges.any(|(first, last)| (*first..=*last).contains(&port))
    }

    /// Returns the ports for the node's own attribute, with which `tailscale funnel` runs.
    pub fn for_command(mut self) -> Self {
        if !self.contains(COMMAND_PORT) {
            self.0.insert((COMMAND_PORT, COMMAND_PORT));
        }
        self
    }

    /// Returns the attribute that lists these ports.
    pub fn attribute(&self) -> String {
        let ranges = self.0.iter().map(|(first, last)| match first == last {
            true => first.to_string(),
            false => format!("{first}-{last}"),
        });
        format!("{ATTRIBUTE}{QUERY}{}", ranges.collect::<Vec<_>>().join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_joined_and_a_malformed_one_allows_nothing() {
        let ports = |queries: &[&str]| {
            let names: Vec<_> = queries.iter().map(|query| format!("{ATTRIBUTE}{query}")).collect();
            FunnelPorts::of(&names).map(|ports| ports.attribute().replace(ATTRIBUTE, ""))
        };
        assert_eq!(ports(&[]), None);
        let joined = ports(&["?ports=8000-8010,443", "?ports=443,1"]);
        assert_eq!(joined.unwrap(), "?ports=1,443,8000-8010");
        for malformed in ["", "?ports=", "?ports=0", "?ports=443,x", "?ports=9-8"] {
            assert_eq!(ports(&[malformed]).unwrap(), "?ports=", "{malformed}");
        }
    }
}

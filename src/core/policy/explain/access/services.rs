//! Sets of ports, SSH logins and capabilities.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_types::tailcfg::PortRange;

use super::super::rules::OpenPorts;
use super::region::Set;
use crate::plan::Caps;
use crate::sets::ports::{SCTP, TCP, UDP, protocol_name};

/// Length in characters above which a text is replaced by its start and its hash.
const NAME_CHARS_MAX: usize = 120;
/// Memory and effort of a name, relative to the memory and effort of a range.
const NAME_RANGES: usize = 64;
/// Number of ports above which a rule is not meant for particular applications.
const NARROW_PORTS_MAX: usize = 10_000;

/// First and last port of ranges that are sorted, disjoint and not adjacent.
type Ports = Vec<(u16, u16)>;

/// What a source may use at a destination.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Services {
    /// Ports by IP protocol; no list is empty.
    ports: BTreeMap<u8, Ports>,
    /// Such as `ssh:root` and `app:tailscale.com/cap/drive`.
    names: BTreeSet<String>,
}

impl Services {
    pub(super) fn new(open: &[OpenPorts<'_>], names: BTreeSet<String>) -> Self {
        let mut ports: BTreeMap<u8, Ports> = BTreeMap::new();
        for open in open.iter().filter(|open| !open.ports.is_empty()) {
            for protocol in open.protocol.map_or_else(|| vec![TCP, UDP], |protocol| vec![protocol])
            {
                let ranges = open.ports.iter().map(|range| (range.first, range.last));
                ports.entry(protocol).or_default().extend(ranges);
            }
        }
        ports.values_mut().for_each(join);
        Self { ports, names }
    }

    /// Returns the ports of a filter rule with these protocols (`tailcfg.FilterRule.IPProto`).
    pub(crate) fn of_ports(protocols: &[i32], ports: &[PortRange]) -> Self {
        let named = protocols.iter().filter_map(|number| u8::try_from(*number).ok()).map(Some);
        let all = named.chain(protocols.is_empty().then_some(None));
        Self::new(
            &Vec::from_iter(all.map(|protocol| OpenPorts { protocol, ports })),
            BTreeSet::new(),
        )
    }

    pub(crate) fn of_names(names: BTreeSet<String>) -> Self {
        Self { names, ..Self::default() }
    }

    /// Returns everything that one of the parts allows.
    pub fn union_of<'a>(parts: impl IntoIterator<Item = &'a Self>) -> Self {
        let mut all = Self::default();
        for part in parts {
            all.names.extend(part.names.iter().cloned());
            for (protocol, ports) in &part.ports {
                all.ports.entry(*protocol).or_default().extend(ports);
            }
        }
        all.ports.values_mut().for_each(join);
        all
    }

    /// Returns what `other` does not allow; `None` if that is nothing.
    pub fn beyond(&self, other: &Self) -> Option<Self> {
        Some(self.minus(other)).filter(|left| !left.is_empty())
    }

    /// Like [`Self::beyond`], but an SSH login that no longer needs a check is not lost.
    pub fn lost_in(&self, after: &Self) -> Option<Self> {
        let mut lost = self.minus(after);
        lost.names.retain(|name| {
            name.strip_suffix(" (check)").is_none_or(|login| !after.names.contains(login))
        });
        (!lost.is_empty()).then_some(lost)
    }

    /// Returns true if a port of an IP protocol is open.
    pub fn allows(&self, protocol: u8, port: u16) -> bool {
        self.ports.get(&protocol).is_some_and(|ports| overlap(ports, &[(port, port)]))
    }

    /// Returns true if a port is open with any protocol. An SSH login counts as port 22.
    pub(super) fn has_port(&self, port: u16) -> bool {
        [TCP, UDP, SCTP].into_iter().any(|protocol| self.allows(protocol, port))
            || port == 22 && self.names.iter().any(|name| name.starts_with("ssh:"))
    }

    /// Returns true if it includes a large part of all TCP ports, or SSH as root.
    pub fn is_wide(&self) -> bool {
        let ranges = self.ports.get(&TCP).into_iter().flatten();
        let ports: usize = ranges.map(|(first, last)| usize::from(last - first) + 1).sum();
        ports > NARROW_PORTS_MAX || self.names.contains("ssh:root")
    }

    /// Returns the effort of copying or comparing it, in ranges.
    pub fn ranges(&self) -> usize {
        self.names.len() * NAME_RANGES + self.ports.values().map(Vec::len).sum::<usize>()
    }

    pub(crate) fn intersects(&self, other: &Self) -> bool {
        !self.names.is_disjoint(&other.names)
            || self.ports.iter().any(|(protocol, ports)| {
                other.ports.get(protocol).is_some_and(|others| overlap(ports, others))
            })
    }

    /// Returns the ports as in the `ip` of a grant, followed by the names.
    pub fn texts(&self) -> Vec<String> {
        let of = |protocol| self.ports.get(&protocol).map_or(&[][..], Vec::as_slice);
        let both = minus(of(TCP), &minus(of(TCP), of(UDP)));
        let mut texts: Vec<String> = both.iter().map(range_text).collect();
        for (protocol, ports) in &self.ports {
            let is_listed = [TCP, UDP].contains(protocol);
            let own = minus(ports, if is_listed { &both } else { &[] });
            let name = protocol_name(*protocol);
            texts.extend(own.iter().map(|range| format!("{name}:{}", range_text(range))));
        }
        texts.extend(self.names.iter().cloned());
        texts
    }
}

impl Set for Services {
    fn is_empty(&self) -> bool {
        self.ports.is_empty() && self.names.is_empty()
    }

    fn minus(&self, other: &Self) -> Self {
        let left = self.ports.iter().map(|(protocol, ports)| {
            let holes = other.ports.get(protocol).map_or(&[][..], Vec::as_slice);
            (*protocol, minus(ports, holes))
        });
        Self {
            ports: left.filter(|(_, ports)| !ports.is_empty()).collect(),
            names: &self.names - &other.names,
        }
    }
}

/// Returns a name for each value of each capability: another value can give more rights.
pub(crate) fn capability_names(caps: &Caps) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for (name, values) in caps {
        let name = short_name("app:", name);
        let prefix = format!("{name} ");
        names.extend(values.iter().map(|capability| short_name(&prefix, &capability.to_string())));
        names.extend(values.is_empty().then_some(name));
    }
    names
}

/// Returns a name of limited length that differs for different texts.
pub(crate) fn short_name(prefix: &str, text: &str) -> String {
    if text.chars().count() <= NAME_CHARS_MAX {
        return format!("{prefix}{text}");
    }
    let hash = blake3::hash(text.as_bytes()).to_hex();
    format!("{prefix}{text:.NAME_CHARS_MAX$}... #{:.32}", hash.as_str())
}

fn join(ports: &mut Ports) {
    ports.sort_unstable();
    ports.dedup_by(|next, kept| {
        let touches = next.0 <= kept.1.saturating_add(1);
        if touches {
            kept.1 = kept.1.max(next.1);
        }
        touches
    });
}

fn overlap(ports: &[(u16, u16)], others: &[(u16, u16)]) -> bool {
    ports.iter().any(|&(first, last)| {
        let passed = others.partition_point(|other| other.1 < first);
        others.get(passed).is_some_and(|other| other.0 <= last)
    })
}

fn minus(ports: &[(u16, u16)], holes: &[(u16, u16)]) -> Ports {
    let mut left = Vec::new();
    for &(first, last) in ports {
        let passed = holes.partition_point(|hole| hole.1 < first);
        let mut rest = Some(first);
        for hole in holes.iter().skip(passed).take_while(|hole| hole.0 <= last) {
            left.extend(rest.filter(|start| *start < hole.0).map(|start| (start, hole.0 - 1)));
            rest = hole.1.checked_add(1);
        }
        left.extend(rest.filter(|start| *start <= last).map(|start| (start, last)));
    }
    left
}

fn range_text(range: &(u16, u16)) -> String {
    match *range {
        (0, u16::MAX) => "*".to_owned(),
        (first, last) if first == last => first.to_string(),
        (first, last) => format!("{first}-{last}"),
    }
}

//! Rules of a plan.

use std::collections::BTreeMap;
use std::sync::Arc;

use hydrascale_types::tailcfg::PortRange;
use serde_json::Value;

use super::term::TermNo;

/// Number of a list of sources: `Plan::sources`.
pub(crate) type SourceNo = usize;
/// Peer capabilities with their values (`tailcfg.CapGrant.CapMap`).
pub(crate) type Caps = BTreeMap<String, Vec<Value>>;

/// Protocol and ports of the connections that a rule allows.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Connections {
    /// IP protocol number; absent: TCP, UDP, ICMP and ICMPv6.
    pub(crate) protocol: Option<u8>,
    pub(crate) ports: Arc<[PortRange]>,
}

/// Destination of a rule.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Target {
    /// `*`
    Any,
    Term(TermNo),
}

/// A rule of a plan.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Rule {
    Ports {
        source: SourceNo,
        connections: Connections,
        targets: Vec<Target>,
    },
    /// Peer capabilities; each inner list of targets is one `tailcfg.CapGrant`.
    Caps {
        source: SourceNo,
        targets: Vec<Vec<TermNo>>,
        caps: Arc<Caps>,
    },
    /// Ports opened by `autogroup:self`: the sources are the owner's nodes that are in `source`.
    SelfPorts {
        source: SourceNo,
        connections: Connections,
    },
    /// Capabilities granted by `autogroup:self`.
    SelfCaps {
        source: SourceNo,
        caps: Arc<Caps>,
    },
    /// Reverse grant of [`Self::SelfCaps`]: all nodes of an owner get capabilities on each source.
    SelfCompanion {
        source: SourceNo,
        caps: Arc<Caps>,
    },
    /// Ports opened by a grant with `via`, on routers with these tags.
    Via {
        source: SourceNo,
        connections: Connections,
        targets: Vec<TermNo>,
        via: Arc<[String]>,
    },
}

impl Rule {
    /// Returns true if `*` is a destination, so that the rule concerns every node.
    pub(crate) fn has_any_target(&self) -> bool {
        match self {
            Self::Ports { targets, .. } => targets.contains(&Target::Any),
            Self::Caps { .. }
            | Self::SelfPorts { .. }
            | Self::SelfCaps { .. }
            | Self::SelfCompanion { .. }
            | Self::Via { .. } => false,
        }
    }

    pub(crate) const fn source(&self) -> SourceNo {
        match self {
            Self::Ports { source, .. }
            | Self::Caps { source, .. }
            | Self::SelfPorts { source, .. }
            | Self::SelfCaps { source, .. }
            | Self::SelfCompanion { source, .. }
            | Self::Via { source, .. } => *source,
        }
    }

    pub(crate) const fn source_mut(&mut self) -> &mut SourceNo {
        match self {
            Self::Ports { source, .. }
            | Self::Caps { source, .. }
            | Self::SelfPorts { source, .. }
            | Self::SelfCaps { source, .. }
            | Self::SelfCompanion { source, .. }
            | Self::Via { source, .. } => source,
        }
    }

    /// Returns the terms of the destinations.
    pub(crate) fn terms(&self) -> Vec<TermNo> {
        let mut rule = self.clone();
        rule.terms_mut().map(|term| *term).collect()
    }

    pub(crate) fn terms_mut(&mut self) -> Box<dyn Iterator<Item = &mut TermNo> + '_> {
        match self {
            Self::Ports { targets, .. } => Box::new(targets.iter_mut().filter_map(|t| match t {
                Target::Any => None,
                Target::Term(term) => Some(term),
            })),
            Self::Caps { targets, .. } => Box::new(targets.iter_mut().flatten()),
            Self::Via { targets, .. } => Box::new(targets.iter_mut()),
            Self::SelfPorts { .. } | Self::SelfCaps { .. } | Self::SelfCompanion { .. } => {
                Box::new(std::iter::empty())
            }
        }
    }
}

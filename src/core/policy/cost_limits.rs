//! Cost limits for compiling a policy and for building a netmap.
//!
//! `cost` counts the rules of a document before they are compiled. `admission` refuses a new policy
//! over a limit, and selects the rules of a stored one that fit the hard limits. `allowance` does the
//! same for the packet filter and the SSH policy of one node, and `report` finds such nodes.

pub(crate) mod admission;
pub(crate) mod allowance;
pub(crate) mod cost;
mod report;
pub(crate) mod share;

use std::fmt;

use hydrascale_syntax::{PolicyError, Position};
use hydrascale_types::{LimitExceeded, Meter};
use serde_json::Value;

use crate::document::Document;
use crate::plan::Caps;

/// Work of compiling a policy: a few seconds. A step is one comparison or one lookup.
const COMPILE_STEPS: CostLimit = CostLimit { name: "compile_steps", limit: 200_000_000 };

/// Memory of a compiled policy, enough for 60,000 selectors.
const COMPILE_BYTES: CostLimit = CostLimit { name: "compile_bytes", limit: 128 << 20 };

/// Nodes and ranges that are read for one packet filter or SSH policy. The hard limit allows 20
/// lists of 100,000 nodes.
const NETMAP_STEPS: CostLimit = CostLimit { name: "netmap_steps", limit: 500_000 };

/// Memory of one packet filter or SSH policy. The hard limit allows a million destinations.
pub(crate) const NETMAP_BYTES: CostLimit = CostLimit { name: "netmap_bytes", limit: 16 << 20 };

/// Ratio of a hard limit to the limit for new policies. It leaves room for a tailnet to grow.
const HARD_FACTOR: u64 = 4;

/// Memory of a source or a destination in a packet filter, or of a short string.
pub(crate) const ENTRY_BYTES: usize = 64;

/// Memory of a rule or a map without its entries.
pub(crate) const RULE_BYTES: usize = 512;

/// Memory of a source address in an SSH policy.
pub(crate) const PRINCIPAL_BYTES: usize = 128;

/// A resource, with the limit for new policies.
#[derive(Clone, Copy)]
pub(crate) struct CostLimit {
    name: &'static str,
    limit: u64,
}

impl CostLimit {
    /// Returns the limit above which rules of the policy in force are left out.
    pub(crate) const fn hard_limit(self) -> u64 {
        self.limit * HARD_FACTOR
    }

    /// Returns a meter for a multiple of the limit.
    const fn meter(self, factor: u64) -> Meter {
        Meter::new(self.name, self.limit.saturating_mul(factor))
    }
}

/// Part of a policy file that has a cost. Indexes count from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RuleId {
    /// The rule that allows everything if the file has none.
    Default,
    Grant(usize),
    Acl(usize),
    Ssh(usize),
    NodeAttr(usize),
    Section(&'static str),
}

impl RuleId {
    pub(crate) fn position(self, document: &Document) -> Option<Position> {
        match self {
            Self::Grant(index) => Some(document.grants.as_ref()?.get(index)?.at),
            Self::Acl(index) => Some(document.acls.as_ref()?.get(index)?.at),
            Self::Ssh(index) => Some(document.ssh.as_ref()?.get(index)?.at),
            Self::NodeAttr(index) => Some(document.node_attrs.get(index)?.target.first()?.at),
            Self::Default | Self::Section(_) => None,
        }
    }
}

impl fmt::Display for RuleId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("the default rule"),
            Self::Grant(index) => write!(f, "grants[{index}]"),
            Self::Acl(index) => write!(f, "acls[{index}]"),
            Self::Ssh(index) => write!(f, "ssh[{index}]"),
            Self::NodeAttr(index) => write!(f, "nodeAttrs[{index}]"),
            Self::Section(name) => write!(f, "the {name} section"),
        }
    }
}

/// An exceeded cost limit, and the rule that uses the most of it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Excess {
    rule: RuleId,
    over: LimitExceeded,
}

impl Excess {
    fn new(rule: RuleId, over: LimitExceeded) -> Self {
        Self { rule, over: LimitExceeded { responsible: rule.to_string(), ..over } }
    }

    /// Returns a message at the position of the rule that ends with `detail`.
    fn message(&self, document: &Document, detail: &str) -> PolicyError {
        PolicyError {
            at: self.rule.position(document).unwrap_or_default(),
            message: format!("{}; {detail}", self.over),
        }
    }
}

/// Multiplies counts. The result is capped far above every limit, so that sums cannot overflow.
pub(crate) fn product<const N: usize>(factors: [usize; N]) -> usize {
    factors.into_iter().fold(1, usize::saturating_mul).min(1 << 38)
}

/// Returns the memory of a copy of these strings.
pub(crate) fn strings_bytes<'a>(strings: impl IntoIterator<Item = &'a String>) -> usize {
    strings.into_iter().map(|text| ENTRY_BYTES + text.len()).sum()
}

/// Returns the memory of a copy of these capabilities.
pub(crate) fn caps_bytes(caps: &Caps) -> usize {
    RULE_BYTES
        + strings_bytes(caps.keys())
        + caps.values().flatten().map(value_bytes).sum::<usize>()
}

fn value_bytes(value: &Value) -> usize {
    let content: usize = match value {
        Value::Null | Value::Bool(_) | Value::Number(_) => 0,
        Value::String(text) => text.len(),
        Value::Array(items) => items.iter().map(value_bytes).sum(),
        Value::Object(fields) => {
            RULE_BYTES
                + strings_bytes(fields.keys())
                + fields.values().map(value_bytes).sum::<usize>()
        }
    };
    ENTRY_BYTES / 2 + content
}

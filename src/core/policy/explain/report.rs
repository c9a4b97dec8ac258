//! Rules in text form, as the API sends them.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::text::shortened;

/// Maximum number of entries that a list of an answer shows.
const SHOWN_MAX: usize = 5;

/// List of the policy file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RuleKind {
    /// The default without `acls` and `grants`: everything is allowed.
    Default,
    /// `acls`
    Acl,
    /// `grants`
    Grant,
    /// `ssh`
    Ssh,
}

/// A rule, and the reason why it is listed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleReport {
    /// List that contains the rule.
    pub kind: RuleKind,
    /// Index in that list, from 0.
    pub index: usize,
    /// Line in the policy file, from 1; 0 if the rule is not in the file.
    pub line: u32,
    /// Column in characters, from 1.
    pub column: u32,
    /// The rule in one line; long lists are cut.
    pub text: String,
    /// Reason why the rule allows the connection, or the condition that it fails.
    pub reason: String,
}

impl RuleReport {
    /// Returns the position of the rule: `acls[0] (line 3, column 5)`.
    pub fn place(&self) -> String {
        let list = match self.kind {
            RuleKind::Acl => "acls",
            RuleKind::Grant => "grants",
            RuleKind::Ssh => "ssh",
            RuleKind::Default => return "the default rule".to_owned(),
        };
        let (index, line, column) = (self.index, self.line, self.column);
        format!("{list}[{index}] (line {line}, column {column})")
    }
}

/// Conditions under which a rule allows a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AllowingRule<'a> {
    /// Postures of which the source meets one; empty: no condition.
    pub postures: &'a [String],
    /// Tags of which the router must have one; empty: any router.
    pub via: &'a [String],
    /// Addresses of the destination that the rule opens to the source.
    pub addresses: Vec<IpAddr>,
}

impl AllowingRule<'_> {
    /// Formats the first postures as `posture:a or posture:b`.
    pub fn postures_text(&self) -> String {
        let Truncated { mut shown, more } =
            Truncated::of(self.postures.iter().map(String::as_str), shortened);
        if more > 0 {
            shown.push(format!("one of {more} more"));
        }
        shown.join(" or ")
    }
}

/// First entries of a list, and the number of further ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Truncated<T> {
    /// The first entries.
    pub shown: Vec<T>,
    /// Number of entries that were left out.
    pub more: usize,
}

impl<T> Truncated<T> {
    /// Keeps the first items, converted by `show`.
    pub fn of<I>(all: impl IntoIterator<Item = I>, show: impl FnMut(I) -> T) -> Self {
        let mut all = all.into_iter();
        let shown = all.by_ref().take(SHOWN_MAX).map(show).collect();
        let more = all.count();
        Self { shown, more }
    }
}

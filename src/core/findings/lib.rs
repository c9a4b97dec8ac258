//! Findings: conditions that need an operator's attention.
//!
//! This is a package of its own so that a new code rebuilds neither the state nor Raft.

mod codes;
#[cfg(test)]
mod tests;

use std::fmt;

use hydrascale_machine::ReplicaId;
use serde::{Deserialize, Serialize};

pub use self::codes::FindingCode;

/// Urgency of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// The service fails now, or will fail at the next start.
    Error,
    /// Something is slow or at risk, or one feature does not work.
    #[serde(other)]
    Warning,
}

impl Severity {
    /// Returns the name in JSON and in metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Error => "error",
            Self::Warning => "warning",
        }
    }

    /// Returns the word that starts a line of output.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Error => "Error",
            Self::Warning => "Warning",
        }
    }
}

/// Condition that needs an operator's attention. It is displayed as one line, with its remedy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// Kind of the condition. Programs use the code and never the texts.
    pub code: FindingCode,
    /// Severity of the code. It is sent because an older client may not know the code.
    pub severity: Severity,
    /// Affected object, such as `replica 2` or `webhook 7`.
    pub subject: String,
    /// Replicas whose host, address or configuration is affected; empty for alarms.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replicas: Vec<ReplicaId>,
    /// Description that is complete without the subject.
    pub problem: String,
    /// Action that fixes the problem; may be empty for [`FindingCode::Unclassified`].
    pub remedy: String,
}

impl Finding {
    /// Creates a finding with the severity and the general remedy of its code.
    pub fn new(code: FindingCode, subject: impl Into<String>, problem: impl Into<String>) -> Self {
        Self {
            code,
            severity: code.severity(),
            subject: subject.into(),
            replicas: Vec::new(),
            problem: problem.into(),
            remedy: code.remedy().to_owned(),
        }
    }

    /// Creates a finding whose subject is one or more replicas.
    pub fn of_replicas(code: FindingCode, ids: &[ReplicaId], problem: impl Into<String>) -> Self {
        Self { replicas: ids.to_vec(), ..Self::new(code, describe_replicas(ids), problem) }
    }

    /// Replaces the general remedy with a specific one.
    #[must_use]
    pub fn with_remedy(self, remedy: impl Into<String>) -> Self {
        Self { remedy: remedy.into(), ..self }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.remedy.as_str() {
            "" => f.write_str(&self.problem),
            remedy => write!(f, "{}; {remedy}", self.problem),
        }
    }
}

/// Returns a text such as `replica 2` or `replicas 1, 3`.
pub fn describe_replicas(ids: &[ReplicaId]) -> String {
    let noun = if ids.len() == 1 { "replica" } else { "replicas" };
    let numbers = Vec::from_iter(ids.iter().map(ToString::to_string));
    format!("{noun} {}", numbers.join(", "))
}

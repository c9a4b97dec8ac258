//! Deterministic accounting of work and bytes against a limit.

use std::cell::Cell;
use std::fmt::Display;

/// Counter of the steps or bytes that one computation uses. It reads no clock, so every replica
/// gets the same count for the same input.
#[derive(Clone, Debug)]
pub struct Meter {
    name: &'static str,
    limit: u64,
    usage: Cell<u64>,
}

impl Meter {
    /// Creates a meter. `name` identifies the limit in refusals and metrics, and includes
    /// the unit, as in `entry_steps`.
    pub const fn new(name: &'static str, limit: u64) -> Self {
        Self { name, limit, usage: Cell::new(0) }
    }

    /// Adds `amount` to the usage, even if that exceeds the limit.
    pub fn add(&self, amount: usize) {
        self.usage.set(self.usage().saturating_add(amount as u64));
    }

    /// Adds `amount` to the usage. Call it before doing the work.
    ///
    /// # Errors
    /// Fails if the usage now exceeds the limit. `responsible` is formatted only in that case.
    pub fn charge(&self, amount: usize, responsible: impl Display) -> Result<(), LimitExceeded> {
        self.add(amount);
        if !self.is_exceeded() {
            return Ok(());
        }
        Err(LimitExceeded {
            name: self.name,
            usage: self.usage(),
            limit: self.limit,
            responsible: responsible.to_string(),
        })
    }

    /// Returns the sum of all amounts so far.
    pub fn usage(&self) -> u64 {
        self.usage.get()
    }

    /// Returns true if the usage is above the limit.
    pub fn is_exceeded(&self) -> bool {
        self.usage() > self.limit
    }
}

/// Refusal of an input that needs more than a limit allows.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{responsible} exceeds the {name} limit: usage {usage}, limit {limit}")]
pub struct LimitExceeded {
    /// Name of the limit, such as `entry_steps`.
    pub name: &'static str,
    /// Usage at the point where the computation stopped.
    pub usage: u64,
    /// Highest allowed usage.
    pub limit: u64,
    /// Rule or object that caused the usage, such as `grants[3]`.
    pub responsible: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_names_the_limit_the_usage_and_the_object() {
        let meter = Meter::new("policy_steps", 10);
        assert_eq!(meter.charge(10, "grants[0]"), Ok(()));
        assert_eq!(
            meter.charge(2, "grants[1]").unwrap_err().to_string(),
            "grants[1] exceeds the policy_steps limit: usage 12, limit 10"
        );
    }
}

//! Errors in a policy file, with their positions.

use std::fmt;

/// Maximum number of errors that are kept; further ones are only counted, because a generated file
/// can have one per line.
const ERRORS_MAX: usize = 100;

/// Position in the text of a policy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// Line, from 1; 0 for the whole file.
    pub line: u32,
    /// Column in characters, from 1.
    pub column: u32,
}

/// One error in a policy file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct PolicyError {
    /// Position of the error.
    pub at: Position,
    /// Error message, in Tailscale's wording where Tailscale has a message for the error.
    pub message: String,
}

impl fmt::Display for PolicyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.at.line > 0 {
            write!(f, "line {}, column {}: ", self.at.line, self.at.column)?;
        }
        f.write_str(&self.message)
    }
}

/// All errors of a policy, in file order. Displayed one per line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PolicyErrors {
    errors: Vec<PolicyError>,
    more: usize,
}

impl PolicyErrors {
    /// Returns the first 100 errors; further ones are only counted.
    pub fn iter(&self) -> impl Iterator<Item = &PolicyError> {
        self.errors.iter()
    }

    /// Returns true if there are no errors.
    pub fn is_empty(&self) -> bool {
        self.errors.is_empty()
    }

    /// Returns the number of errors, including those that are not kept.
    pub fn count(&self) -> usize {
        self.errors.len().saturating_add(self.more)
    }

    /// Adds an error, or only counts it beyond the limit.
    pub fn push(&mut self, at: Position, message: impl Into<String>) {
        if self.errors.len() < ERRORS_MAX {
            let message = message.into();
            self.errors.push(PolicyError { at, message });
        } else {
            self.more = self.more.saturating_add(1);
        }
    }

    /// Returns the value if there are no errors, otherwise the errors in file order.
    ///
    /// # Errors
    /// There is at least one error.
    pub fn or<T>(mut self, value: T) -> Result<T, Self> {
        if self.is_empty() {
            return Ok(value);
        }
        self.errors.sort_by_key(|error| error.at);
        Err(self)
    }
}

impl From<PolicyError> for PolicyErrors {
    fn from(error: PolicyError) -> Self {
        Self { errors: vec![error], more: 0 }
    }
}

impl fmt::Display for PolicyErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, error) in self.errors.iter().enumerate() {
            if number > 0 {
                f.write_str("\n")?;
            }
            error.fmt(f)?;
        }
        if self.more > 0 {
            write!(f, "\nand {} more errors", self.more)?;
        }
        Ok(())
    }
}

impl std::error::Error for PolicyErrors {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_displayed_one_per_line_in_file_order() {
        let mut errors = PolicyErrors::default();
        errors.push(Position { line: 7, column: 2 }, "later");
        errors.push(Position { line: 1, column: 9 }, "earlier");
        let shown = errors.or(()).unwrap_err().to_string();
        assert_eq!(shown, "line 1, column 9: earlier\nline 7, column 2: later");
    }

    #[test]
    fn errors_beyond_the_limit_are_counted() {
        let mut errors = PolicyErrors::default();
        for _ in 0..ERRORS_MAX + 3 {
            errors.push(Position::default(), "x");
        }
        assert!(errors.to_string().ends_with("x\nand 3 more errors"));
    }
}

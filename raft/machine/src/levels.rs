//! Feature levels: one number for all behaviour on which replicas of two versions must agree,
//! namely the meaning of commands, the content of snapshots and the content of RPC messages.
//!
//! A program supports a range of levels. The cluster has one level in its replicated records, which
//! is raised once all members support the next one, and never lowered. No command, snapshot or
//! message uses a feature of a higher level, so programs of the previous level understand all of
//! them until the raise.
//!
//! | level | version |
//! |---|---|
//! | 3, 4 | 0.1.0; this version only converts such data |
//! | 5 | 0.2.0 |
//! | 6 | 0.3.0 |

use std::fmt;

use serde::{Deserialize, Serialize};

/// Feature levels that this program supports.
pub const FEATURE_LEVELS: Levels = Levels { min: 5, max: 6 };

/// Lowest feature level of a data directory that this program can convert.
pub const CONVERTIBLE_LEVEL_MIN: u32 = 3;

/// Range of feature levels, both ends included.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Levels {
    /// Lowest level.
    pub min: u32,
    /// Highest level.
    pub max: u32,
}

impl Levels {
    /// Returns true if the range includes `level`.
    pub fn includes(self, level: u32) -> bool {
        (self.min..=self.max).contains(&level)
    }

    /// Returns the levels whose data a program with this range can read while no replica runs.
    #[must_use]
    pub fn offline(self) -> Self {
        Self { min: self.min.min(CONVERTIBLE_LEVEL_MIN), max: self.max }
    }

    /// Checks that a program with this range can be a replica of a cluster at level `active`.
    ///
    /// # Errors
    /// The program is too old or too new. The error text names the remedy.
    pub fn check(self, active: u32) -> Result<(), LevelError> {
        if active > self.max {
            Err(LevelError::TooOld { active, supported: self })
        } else if active < self.min {
            Err(LevelError::TooNew { active, supported: self })
        } else {
            Ok(())
        }
    }
}

impl fmt::Display for Levels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.min == self.max {
            true => write!(f, "{}", self.min),
            false => write!(f, "{} to {}", self.min, self.max),
        }
    }
}

/// Error for a program that does not support the cluster's feature level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LevelError {
    /// The cluster's level is above the supported range.
    #[error(
        "the cluster has feature level {active}, which cannot be lowered, but this replica \
         supports {supported}: start it with the version of the other replicas, and without a \
         `cluster.feature_level_max` below {active}"
    )]
    TooOld {
        /// Level of the cluster.
        active: u32,
        /// Levels that the program supports.
        supported: Levels,
    },
    /// The cluster's level is below the supported range: an upgrade skipped a version.
    #[error(
        "the cluster has feature level {active}, but this replica supports {supported}: first \
         upgrade all replicas to an intermediate version, and run `cluster upgrade finalize`"
    )]
    TooNew {
        /// Level of the cluster.
        active: u32,
        /// Levels that the program supports.
        supported: Levels,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_fits_a_cluster_within_its_range_and_says_which_way_it_does_not() {
        let levels = Levels { min: 2, max: 3 };
        assert_eq!([levels.check(2), levels.check(3)], [Ok(()), Ok(())]);
        let old = levels.check(4).unwrap_err().to_string();
        assert!(old.contains("level 4") && old.contains("2 to 3"), "{old}");
        let new = levels.check(1).unwrap_err().to_string();
        assert!(new.contains("intermediate version"), "{new}");
    }
}

//! Feature levels: one number for all behaviour on which replicas of two versions must agree,
//! namely the meaning of commands, the content of snapshots and the content of RPC messages.
//!
//! A program supports a range of levels. The cluster has one level in its replicated records, which
//! is raised once all members support the next one, and never lowered. No command, snapshot or
//! message uses a feature of a higher level, so programs of the previous level understand all of
//! them until the raise.
//!
//! | level | features |
//! |---|---|
//! | 1 | the formats of the first version |
//! | 2 | the recorded level itself (`RaiseLevel`, its row, the header of a file), and new keys |
//! | 3 | counted replica ids, labels from device models, reserved labels, DNS records from a file |
//! | 3 | alarms, moved nodes, DNS challenges, primary routers, DERP sources, attributes, tokens, Tailnet Lock |
//!
//! "New keys" means: resealing the authority's key and the Noise key, renewing certificates on
//! request, replacing the authority.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Feature levels that this program supports.
pub const FEATURE_LEVELS: Levels = Levels { min: 1, max: 3 };

/// Feature level of a cluster without a recorded one.
pub const FIRST: u32 = 1;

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

    /// Checks that a program with this range can be a replica of a cluster at level `active`.
    ///
    /// # Errors
    /// The program is too old or too new. The error text names the remedy.
    pub fn check(self, active: u32) -> Result<(), LevelError> {
        if active > self.max {
            Err(LevelError::TooOld {
                active,
                supported: self,
            })
        } else if active < self.min {
            Err(LevelError::TooNew {
                active,
                supported: self,
            })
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
         upgrade all replicas to a version in between and complete that upgrade"
    )]
    TooNew {
        /// Level of the cluster.
        active: u32,
        /// Levels that the program supports.
        supported: Levels,
    },
}

/// Converts the level in a message. 0 means level 1, because programs of level 1 omit the field.
pub fn stated(level: u32) -> u32 {
    level.max(FIRST)
}

/// Converts a level to its value in a message.
pub fn to_state(level: u32) -> u32 {
    if level == FIRST { 0 } else { level }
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
        assert!(new.contains("in between"), "{new}");
    }

    #[test]
    fn the_first_level_is_not_written() {
        assert_eq!([to_state(1), to_state(2)], [0, 2]);
        assert_eq!([stated(0), stated(1), stated(2)], [1, 1, 2]);
    }
}

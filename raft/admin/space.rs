//! Free disk space, and the limits below which a replica must react.

use std::fmt;

/// Space on a replica's disk, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FreeSpace {
    /// Bytes that this process can still write.
    pub available: u64,
    /// Size of the file system.
    pub total: u64,
}

impl FreeSpace {
    /// Returns true if an operator should make room: less than 2 GiB and less than 20 % are free.
    pub fn is_scarce(self) -> bool {
        self.available < self.low_mark() * SCARCE_FACTOR
    }

    /// Returns true if the space is so low that a replica with more should lead. What is left is
    /// reserved for essential changes.
    pub fn is_low(self) -> bool {
        self.available < self.low_mark()
    }

    /// Returns true if the space is too low to continue. A write that fails would terminate the
    /// process anyway.
    pub fn is_critical(self) -> bool {
        self.available < self.low_mark() / CRITICAL_DIVISOR
    }

    /// Returns the smaller of both limits: a small disk must stay usable, and a large one need not
    /// keep gigabytes free.
    fn low_mark(self) -> u64 {
        LOW_BYTES.min(self.total / LOW_DIVISOR)
    }
}

impl fmt::Display for FreeSpace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let available = self.available >> 20;
        let total = self.total >> 20;
        write!(f, "{available} MiB of {total} MiB free")
    }
}

/// Factor of the low limit for the one at which operators are warned.
const SCARCE_FACTOR: u64 = 4;
/// Space for a full write-ahead log, its flush and a snapshot of a large tailnet.
const LOW_BYTES: u64 = 512 << 20;
/// Divisor of the disk's size for the low limit: 5 %.
const LOW_DIVISOR: u64 = 20;
/// Divisor of the low limit for the critical one: 128 MiB for 512 MiB.
const CRITICAL_DIVISOR: u64 = 4;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_follow_the_smaller_of_share_and_size() {
        let space = |available, total| FreeSpace { available, total };
        assert!(space(511 << 20, 1 << 40).is_low());
        assert!(!space(512 << 20, 1 << 40).is_low());
        assert!(!space(100 << 20, 1 << 30).is_low());
        assert!(space(51 << 20, 1 << 30).is_low());
        assert!(!space(128 << 20, 1 << 40).is_critical());
        assert!(space(127 << 20, 1 << 40).is_critical());
    }
}

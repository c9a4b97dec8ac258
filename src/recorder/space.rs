//! Shares of the spool's space.
//!
//! The *room* is what both the spool and its disk have left. A sender can write while it holds less
//! than the room, so one sender gets at most half, and room remains for every other. A new session
//! also needs a reserve, which the open sessions can then use up.

use std::collections::HashMap;

use crate::failure::Failure;

/// Free space that stays on the disk, for the state of `tailscaled` and for directories.
const DISK_FLOOR: u64 = 32 << 20;
/// The reserve is this part of the spool, up to a maximum.
const RESERVE_DIVISOR: u64 = 8;
const RESERVE_MAX: u64 = 256 << 20;

pub(crate) struct Space {
    size: u64,
    used: u64,
    /// Result of the last measurement, less what was taken since.
    disk_free: u64,
    senders: HashMap<u64, u64>,
}

impl Space {
    pub(crate) fn new(size: u64) -> Self {
        Self { size, used: 0, disk_free: u64::MAX, senders: HashMap::new() }
    }

    pub(crate) fn used(&self) -> u64 {
        self.used
    }

    pub(crate) fn room(&self) -> u64 {
        self.spool_room().min(self.disk_room())
    }

    pub(crate) fn set_disk_free(&mut self, bytes: u64) {
        self.disk_free = bytes;
    }

    /// Checks that a sender without recordings could start a session.
    pub(crate) fn check_reserve(&self) -> Result<(), Failure> {
        self.check(0, self.reserve())
    }

    /// Checks that this sender can start a session.
    pub(crate) fn admit(&self, sender: u64) -> Result<(), Failure> {
        self.check(self.held_by(sender), self.reserve())
    }

    /// Counts bytes of an open session, if they fit.
    pub(crate) fn take(&mut self, sender: u64, bytes: u64) -> Result<(), Failure> {
        self.check(self.held_by(sender) + bytes, bytes)?;
        self.add(sender, bytes);
        self.disk_free -= bytes;
        Ok(())
    }

    /// Counts bytes that are on the disk already.
    pub(crate) fn add(&mut self, sender: u64, bytes: u64) {
        self.used += bytes;
        *self.senders.entry(sender).or_default() += bytes;
    }

    pub(crate) fn release(&mut self, sender: u64, bytes: u64) {
        self.used -= bytes;
        match self.held_by(sender) - bytes {
            0 => self.senders.remove(&sender),
            held => self.senders.insert(sender, held),
        };
    }

    /// Checks that the room, less `needed`, is at least what the sender holds.
    fn check(&self, held: u64, needed: u64) -> Result<(), Failure> {
        let room = self.room();
        if held + needed <= room {
            Ok(())
        } else if room >= self.reserve() {
            Err(Failure::SenderShare)
        } else if self.disk_room() < self.spool_room() {
            Err(Failure::DiskFull)
        } else {
            Err(Failure::SpoolFull)
        }
    }

    fn held_by(&self, sender: u64) -> u64 {
        self.senders.get(&sender).copied().unwrap_or(0)
    }

    fn reserve(&self) -> u64 {
        (self.size / RESERVE_DIVISOR).min(RESERVE_MAX)
    }

    fn spool_room(&self) -> u64 {
        self.size.saturating_sub(self.used)
    }

    fn disk_room(&self) -> u64 {
        self.disk_free.saturating_sub(DISK_FLOOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(space: &mut Space, sender: u64) -> Failure {
        loop {
            if let Err(failure) = space.take(sender, 1) {
                return failure;
            }
        }
    }

    #[test]
    fn one_sender_gets_half_and_its_new_sessions_are_refused_first() {
        let mut space = Space::new(800);
        space.take(1, 351).unwrap();
        assert_eq!(space.admit(1), Err(Failure::SenderShare));
        assert_eq!(fill(&mut space, 1), Failure::SenderShare);
        assert_eq!(space.used(), 400);
        assert_eq!(space.admit(2), Ok(()));
        space.release(1, 400);
        assert_eq!(space.admit(1), Ok(()));
        assert!(space.senders.is_empty());
    }

    #[test]
    fn a_full_spool_or_disk_refuses_new_sessions_while_open_ones_go_on() {
        let mut spool = Space::new(800);
        spool.add(1, 701);
        let mut disk = Space::new(800);
        disk.set_disk_free(DISK_FLOOR + 99);
        for (mut space, failure) in [(spool, Failure::SpoolFull), (disk, Failure::DiskFull)] {
            assert_eq!(space.admit(2), Err(failure));
            assert_eq!(space.take(2, 40), Ok(()));
            assert_eq!(fill(&mut space, 2), failure);
        }
    }
}

//! A limit on open sessions or connections, in all and for each sender.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::failure::Failure;

pub(crate) struct Slots {
    total_max: usize,
    sender_max: usize,
    taken: Mutex<Taken>,
}

#[derive(Default)]
struct Taken {
    total: usize,
    senders: HashMap<u64, usize>,
    is_closed: bool,
}

/// Counts until it is dropped.
pub(crate) struct Slot {
    slots: Arc<Slots>,
    sender: u64,
}

impl Slots {
    pub(crate) fn new(total_max: usize, sender_max: usize) -> Arc<Self> {
        Arc::new(Self { total_max, sender_max, taken: Mutex::default() })
    }

    pub(crate) fn take(self: &Arc<Self>, sender: u64) -> Result<Slot, Failure> {
        let mut taken = self.taken.lock();
        if taken.is_closed {
            return Err(Failure::Stopping);
        }
        if taken.total >= self.total_max {
            return Err(Failure::Sessions);
        }
        let of_sender = taken.senders.entry(sender).or_default();
        if *of_sender >= self.sender_max {
            return Err(Failure::SenderSessions);
        }
        *of_sender += 1;
        taken.total += 1;
        Ok(Slot { slots: Arc::clone(self), sender })
    }

    pub(crate) fn count(&self) -> usize {
        self.taken.lock().total
    }

    /// Refuses all further requests for a slot.
    pub(crate) fn close(&self) {
        self.taken.lock().is_closed = true;
    }

    /// Closes if no slot is taken, and returns true if it is closed.
    pub(crate) fn close_if_unused(&self) -> bool {
        let mut taken = self.taken.lock();
        taken.is_closed |= taken.total == 0;
        taken.is_closed
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut taken = self.slots.taken.lock();
        taken.total -= 1;
        let of_sender = taken.senders.entry(self.sender).or_default();
        *of_sender -= 1;
        if *of_sender == 0 {
            taken.senders.remove(&self.sender);
        }
    }
}

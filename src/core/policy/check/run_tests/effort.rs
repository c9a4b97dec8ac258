//! Limit on the work of all tests of a policy. It counts steps instead of time, so that all replicas
//! accept the same policies.

use std::cell::Cell;

/// Number of steps that every policy may take: about a second. A step is one comparison with a port,
/// a term or a node.
const STEPS_BASE: usize = 50_000_000;
/// Number of further steps for each byte of the policy: about two seconds for each MB.
const STEPS_PER_BYTE: usize = 100;
/// Number of steps that it takes to copy and sort an address range, or to format an address.
pub(super) const RANGE_STEPS: usize = 8;

/// Number of steps so far, and their limit.
pub(super) struct Effort {
    steps: Cell<usize>,
    steps_max: usize,
}

impl Effort {
    /// Creates the limit for a policy of this length.
    pub(super) const fn for_text(bytes: usize) -> Self {
        Self {
            steps: Cell::new(0),
            steps_max: STEPS_BASE.saturating_add(bytes.saturating_mul(STEPS_PER_BYTE)),
        }
    }

    /// Counts `items` that take `steps` each; `None` if this exceeds the limit.
    pub(super) fn spend(&self, items: usize, steps: usize) -> Option<()> {
        let more = items.saturating_mul(steps);
        self.steps.set(self.steps.get().saturating_add(more));
        (!self.is_exhausted()).then_some(())
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.steps.get() > self.steps_max
    }
}

//! Limit on the work of all tests of a policy. It counts steps instead of time, so that all replicas
//! accept the same policies.

use std::cell::Cell;

/// Maximum number of steps: about a second. A step is one comparison with a port, a term or a node.
const STEPS_MAX: usize = 50_000_000;
/// Number of steps that it takes to copy and sort an address range, or to format an address.
pub(super) const RANGE_STEPS: usize = 8;

/// Number of steps so far.
#[derive(Default)]
pub(super) struct Effort(Cell<usize>);

impl Effort {
    /// Counts `items` that take `steps` each; `None` if this exceeds the limit.
    pub(super) fn spend(&self, items: usize, steps: usize) -> Option<()> {
        self.0
            .set(self.0.get().saturating_add(items.saturating_mul(steps)));
        (!self.is_exhausted()).then_some(())
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.0.get() > STEPS_MAX
    }
}

//! Measurement of CPU time and allocated bytes, without help from the product.

use std::alloc::System;
use std::fmt;

use serde::Deserialize;
use stats_alloc::StatsAlloc;

#[global_allocator]
static ALLOCATOR: StatsAlloc<System> = StatsAlloc::system();

/// Resources that all threads of the process have used.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
pub(crate) struct Cost {
    pub(crate) cpu_ms: f64,
    pub(crate) allocated_mb: f64,
}

impl Cost {
    /// Returns the output of `work` and its cost.
    pub(crate) async fn of<T>(work: impl Future<Output = T>) -> (T, Self) {
        let before = Self::so_far();
        let output = work.await;
        let after = Self::so_far();
        let cpu_ms = after.cpu_ms - before.cpu_ms;
        (output, Self { cpu_ms, allocated_mb: after.allocated_mb - before.allocated_mb })
    }

    /// Returns the cost since the start of the process.
    pub(crate) fn so_far() -> Self {
        Self { cpu_ms: cpu_ms(), allocated_mb: ALLOCATOR.stats().bytes_allocated as f64 / 1e6 }
    }

    pub(crate) fn times(self, factor: f64) -> Self {
        Self { cpu_ms: self.cpu_ms * factor, allocated_mb: self.allocated_mb * factor }
    }

    /// Returns the greater amount of each resource.
    pub(crate) fn max(self, other: Self) -> Self {
        let cpu_ms = self.cpu_ms.max(other.cpu_ms);
        Self { cpu_ms, allocated_mb: self.allocated_mb.max(other.allocated_mb) }
    }

    /// Returns true if any resource exceeds its limit.
    pub(crate) fn exceeds(self, limit: Self) -> bool {
        self.cpu_ms > limit.cpu_ms || self.allocated_mb > limit.allocated_mb
    }
}

impl fmt::Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.1} ms, {:.1} MB", self.cpu_ms, self.allocated_mb)
    }
}

#[expect(unsafe_code, reason = "a system call without a safe wrapper, in tests only")]
fn cpu_ms() -> f64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the pointer is valid for a write of one `timespec`.
    let status = unsafe { libc::clock_gettime(libc::CLOCK_PROCESS_CPUTIME_ID, &raw mut time) };
    assert_eq!(status, 0, "the process has no CPU clock");
    time.tv_sec as f64 * 1e3 + time.tv_nsec as f64 / 1e6
}

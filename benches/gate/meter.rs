//! Measured sections of the workloads. A section includes the work of all threads.

use std::alloc::System;
use std::collections::BTreeMap;
use std::hint::black_box;

use anyhow::Result;
use serde::{Deserialize, Serialize};
use stats_alloc::{Region, StatsAlloc};

use crate::figures::Metric;

#[global_allocator]
static ALLOCATOR: StatsAlloc<System> = StatsAlloc::system();

/// Costs of one workload at one size.
#[derive(Serialize, Deserialize)]
pub(crate) struct Section {
    pub(crate) workload: String,
    /// Number of nodes, records or packets.
    pub(crate) n: usize,
    pub(crate) costs: BTreeMap<Metric, u64>,
}

impl Section {
    /// Runs and measures `work`. Each section must be reported, in the order of these calls:
    /// callgrind's profiles are assigned by number.
    pub(crate) async fn measure<T>(
        workload: &str,
        n: usize,
        work: impl Future<Output = Result<T>>,
    ) -> Result<(Self, T)> {
        let region = Region::new(&ALLOCATOR);
        begin_section();
        let output = work.await;
        end_section();
        let stats = region.change();
        let allocations = (stats.allocations + stats.reallocations) as u64;
        let section = Self {
            workload: workload.to_owned(),
            n,
            costs: BTreeMap::from([(Metric::Allocations, allocations)]),
        };
        Ok((section, output?))
    }

    /// Adds the number of bytes that the work has sent or stored.
    pub(crate) fn with_bytes(mut self, bytes: usize) -> Self {
        self.costs.insert(Metric::Bytes, bytes as u64);
        self
    }
}

/// Makes callgrind reset its counters. The body differs from the body of [`end_section`], so that the
/// compiler cannot merge them.
#[inline(never)]
fn begin_section() {
    black_box(1);
}

/// Makes callgrind write a profile.
#[inline(never)]
fn end_section() {
    black_box(2);
}

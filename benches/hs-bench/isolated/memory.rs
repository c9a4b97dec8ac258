//! Row `memory`: resident memory of all replicas without nodes, with nodes, and with their streams.

use anyhow::Result;
use hydrascale_kit::load::{
    Figure, peak_resident_bytes, reset_peak_resident_bytes, resident_bytes,
};

const KIB: f64 = 1024.0;
const MIB: f64 = KIB * KIB;

/// Resident bytes of all replicas at the stages before the streams are opened.
pub(super) struct Memory {
    empty: f64,
    with_nodes: f64,
}

impl Memory {
    /// Measures an empty cluster.
    pub(super) fn of_empty(pids: &[u32]) -> Result<Self> {
        reset_peak_resident_bytes()?;
        let empty = resident_bytes(pids)? as f64;
        Ok(Self { empty, with_nodes: empty })
    }

    /// Measures the cluster with its users and nodes, but without connections.
    pub(super) fn note_nodes(&mut self, pids: &[u32]) -> Result<()> {
        self.with_nodes = resident_bytes(pids)? as f64;
        Ok(())
    }

    /// Measures the cluster with `n` open streams, and returns the figures of all stages.
    pub(super) fn figures(&self, pids: &[u32], n: usize) -> Result<[Figure; 5]> {
        let with_streams = resident_bytes(pids)? as f64;
        let per_node = (self.with_nodes - self.empty) / (n * pids.len()) as f64;
        let per_stream = (with_streams - self.with_nodes) / n as f64;
        Ok([
            Figure::new("growth", (with_streams - self.empty) / MIB, "MiB"),
            Figure::new("resident", with_streams / MIB, "MiB"),
            Figure::new("per node and replica", per_node / KIB, "KiB"),
            Figure::new("per stream", per_stream / KIB, "KiB"),
            Figure::new("generator peak", peak_resident_bytes()? as f64 / MIB, "MiB"),
        ])
    }
}

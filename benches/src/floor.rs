//! Limits of the machine: the cost of the work that no server can avoid. All functions except
//! [`drain`] block their thread.

mod compression;
mod crypto;
mod disk;
mod sockets;

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use hydrascale_kit::load::{Figure, thread_cpu_time};

pub use crypto::{handshake_cpu, seal_cpu_per_byte};
pub use disk::{SyncRate, sync_rate};
pub use sockets::{WriteLoop, drain, write_loop};

/// Number of sockets of the write loop in [`measure_all`].
const SOCKETS: u32 = 1000;
/// Approximate size of one changed endpoint on the wire.
pub const DELTA_BYTES: usize = 200;

/// Measures all limits: the disk of `dir` for the duration `seconds`, the other limits for
/// about a second in total. `hs_load` is the executable for [`write_loop`].
pub fn measure_all(hs_load: &Path, dir: &Path, seconds: Duration) -> Result<Vec<Figure>> {
    let disk = sync_rate(dir, seconds)?;
    let write = write_loop(hs_load, SOCKETS as usize, DELTA_BYTES)?.cpu / SOCKETS;
    let measured = [
        ("fdatasync rate", disk.per_second, "1/s"),
        ("fdatasync p50", disk.median.as_secs_f64() * 1e3, "ms"),
        ("fdatasync p99", disk.p99.as_secs_f64() * 1e3, "ms"),
        ("handshake cpu", handshake_cpu()?.as_secs_f64() * 1e6, "us"),
        ("socket write cpu", write.as_secs_f64() * 1e6, "us"),
        ("seal rate", 1e-6 / seal_cpu_per_byte()?, "MB/s"),
        ("zstd rate", 1e-6 / compression::cpu_per_byte()?, "MB/s"),
    ];
    let figures = measured.map(|(metric, value, unit)| Figure { metric, value, unit });
    Ok(figures.to_vec())
}

/// Returns the mean CPU time of `work` over `count` calls, after one call that warms the caches.
fn mean_cpu(count: u32, mut work: impl FnMut() -> Result<()>) -> Result<Duration> {
    work()?;
    let before = thread_cpu_time()?;
    for _ in 0..count {
        work()?;
    }
    Ok((thread_cpu_time()? - before) / count)
}

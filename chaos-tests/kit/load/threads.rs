//! Exact CPU time and wake-ups of processes, from the scheduler's statistics of their threads.

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use tokio::time::sleep;

/// Interval between two readings. The statistics of a thread disappear when it exits, but a thread
/// of a pool is idle for longer than this before it exits.
const READ_EVERY: Duration = Duration::from_secs(1);

/// Work of one process in a period.
#[derive(Clone, Copy, Debug)]
pub struct Activity {
    /// Length of the period.
    pub wall: Duration,
    /// CPU time of all threads.
    pub cpu: Duration,
    /// Voluntary context switches of all threads.
    pub wake_ups: u64,
}

impl Activity {
    /// Runs `work`, and returns the activity of each process meanwhile.
    pub async fn during(pids: &[u32], work: impl Future<Output = Result<()>>) -> Result<Vec<Self>> {
        let mut processes: Vec<Threads> = pids.iter().map(|_| Threads::default()).collect();
        let mut read = || -> Result<Vec<_>> {
            let all = processes.iter_mut().zip(pids);
            all.map(|(threads, pid)| threads.read(*pid)).collect()
        };
        let before = read()?;
        let begin = Instant::now();
        let mut work = Box::pin(work);
        loop {
            tokio::select! {
                done = &mut work => break done?,
                () = sleep(READ_EVERY) => drop(read()?),
            }
        }
        let after = read()?;
        let wall = begin.elapsed();
        let all = before.iter().zip(after).map(|(before, after)| Self {
            wall,
            cpu: after.cpu.saturating_sub(before.cpu),
            wake_ups: after.wake_ups.saturating_sub(before.wake_ups),
        });
        Ok(all.collect())
    }

    /// Returns the used share of one core.
    pub const fn share(&self) -> f64 {
        self.cpu.div_duration_f64(self.wall)
    }

    /// Returns the CPU time that exceeds the rate of `idle`.
    pub fn cpu_above(&self, idle: &Self) -> Duration {
        self.cpu.saturating_sub(self.wall.mul_f64(idle.share()))
    }

    /// Returns the number of wake-ups per second.
    pub const fn wake_up_rate(&self) -> f64 {
        self.wake_ups as f64 / self.wall.as_secs_f64()
    }
}

/// Counters since the start of a thread or a process.
struct Counters {
    cpu: Duration,
    wake_ups: u64,
}

/// Last counters of each thread of a process, including the threads that have exited.
#[derive(Default)]
struct Threads(HashMap<PathBuf, Counters>);

impl Threads {
    fn read(&mut self, pid: u32) -> Result<Counters> {
        let dir = format!("/proc/{pid}/task");
        for thread in fs::read_dir(&dir).with_context(|| format!("read {dir}"))? {
            let thread = thread?.path();
            if let Some(counters) = read_thread(&thread) {
                self.0.insert(thread, counters);
            }
        }
        ensure!(!self.0.is_empty(), "no scheduler statistics in {dir}");
        Ok(Counters {
            cpu: self.0.values().map(|thread| thread.cpu).sum(),
            wake_ups: self.0.values().map(|thread| thread.wake_ups).sum(),
        })
    }
}

/// Returns `None` if the thread has exited.
fn read_thread(dir: &Path) -> Option<Counters> {
    let number = |text: &str| text.split_whitespace().next()?.parse().ok();
    let read = |name| fs::read_to_string(dir.join(name)).ok();
    Some(Counters {
        cpu: Duration::from_nanos(number(&read("schedstat")?)?),
        wake_ups: number(read("status")?.split_once("\nvoluntary_ctxt_switches:")?.1)?,
    })
}

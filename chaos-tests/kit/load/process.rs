//! Resources of processes, from `/proc`.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Unit of the times in `/proc/PID/stat` (`USER_HZ`).
const TICK: Duration = Duration::from_millis(10);

/// Returns the user and system time that the processes have used, also in threads that
/// have exited. The kernel rounds both parts down to 10 ms, so a measured interval should contain
/// about a second of CPU time.
pub fn cpu_time(pids: &[u32]) -> Result<Duration> {
    let ticks = |pid: &u32| read(&format!("/proc/{pid}/stat"), cpu_ticks);
    Ok(TICK * pids.iter().map(ticks).sum::<Result<u32>>()?)
}

/// Returns the CPU time that the calling thread has used, in nanosecond resolution.
pub fn thread_cpu_time() -> Result<Duration> {
    // The kernel updates the figure only when it runs the scheduler.
    std::thread::yield_now();
    let nanos = |text: &str| text.split_whitespace().next()?.parse().ok();
    read("/proc/thread-self/schedstat", nanos).map(Duration::from_nanos)
}

/// Returns the total resident memory of the processes in bytes.
pub fn resident_bytes(pids: &[u32]) -> Result<u64> {
    let kib = |pid: &u32| read(&format!("/proc/{pid}/status"), resident_kib);
    Ok(1024 * pids.iter().map(kib).sum::<Result<u64>>()?)
}

/// Returns the bytes that a process has caused to be written to disks, in whole pages.
pub fn written_bytes(pid: u32) -> Result<u64> {
    read(&format!("/proc/{pid}/io"), |io| number_after(io, "\nwrite_bytes:"))
}

/// Raises the soft limit of open files to the hard limit. Child processes inherit it.
pub fn raise_open_files_limit() -> Result<()> {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    let current = maximum;
    setrlimit(Resource::Nofile, Rlimit { current, maximum })
        .context("raise the limit of open files")
}

fn read<T>(path: &str, parse: impl Fn(&str) -> Option<T>) -> Result<T> {
    let text = fs::read_to_string(path).with_context(|| format!("read {path}"))?;
    parse(&text).with_context(|| format!("unexpected content of {path}"))
}

/// Returns the sum of `utime` and `stime`, fields 14 and 15. Field 2 is the name in parentheses,
/// which may contain any character.
fn cpu_ticks(stat: &str) -> Option<u32> {
    let (_, after_name) = stat.rsplit_once(')')?;
    let mut fields = after_name.split_whitespace().skip(11);
    let mut next = || fields.next()?.parse::<u32>().ok();
    Some(next()? + next()?)
}

fn resident_kib(status: &str) -> Option<u64> {
    number_after(status, "\nVmRSS:")
}

fn number_after(text: &str, label: &str) -> Option<u64> {
    let (_, rest) = text.split_once(label)?;
    rest.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_is_found_after_any_process_name() {
        let stat = "7 (a) b c) S 1 7 7 0 -1 4194560 100 0 0 0 250 31 9 9 20 0 4 0 123";
        assert_eq!(cpu_ticks(stat), Some(281));
        assert_eq!(cpu_ticks("7 (a) S 1"), None);
    }

    #[test]
    fn resident_memory_is_not_the_peak() {
        let status = "Name:\ta\nVmHWM:\t    9000 kB\nVmRSS:\t    1234 kB\n";
        assert_eq!(resident_kib(status), Some(1234));
    }
}

//! Metrics `process_*`, with the names of Prometheus's client libraries. Values that the system
//! does not provide are omitted.

use std::{fmt, fs};

use hydrascale_telemetry::dropped_log_lines;
use rustix::process::{Resource, getrlimit};

use super::collector::Scrape;

/// Unit of the times in `/proc` (`USER_HZ`).
const TICKS_PER_SECOND: f64 = 100.0;

/// Writes the current values from `/proc`.
pub(crate) fn collect(scrape: &mut Scrape<'_>) -> fmt::Result {
    let [stat, status, host] = ["/proc/self/stat", "/proc/self/status", "/proc/stat"]
        .map(|path| fs::read_to_string(path).unwrap_or_default());
    let sum = |one: Option<f64>, other: Option<f64>| Some(one? + other?);
    if let Some(cpu) = sum(seconds(&stat, 14), seconds(&stat, 15)) {
        scrape.counter("process_cpu_seconds", "User and system CPU time", cpu)?;
    }
    let help = "Log lines that were dropped because their reader was too slow";
    scrape.counter("process_dropped_log_lines", help, dropped_log_lines() as f64)?;
    let bytes = |name| value(&status, name).map(|kib| kib * 1024.0);
    let open = fs::read_dir("/proc/self/fd").ok().map(|entries| entries.count() as f64);
    let limit = getrlimit(Resource::Nofile).current.map(|limit| limit as f64);
    let start = sum(value(&host, "btime"), seconds(&stat, 22));
    for (name, help, value) in [
        ("process_resident_memory_bytes", "Resident memory", bytes("VmRSS:")),
        ("process_virtual_memory_bytes", "Virtual memory", bytes("VmSize:")),
        ("process_threads", "Threads", value(&status, "Threads:")),
        ("process_open_fds", "Open files", open),
        ("process_max_fds", "Limit on open files", limit),
        ("process_start_time_seconds", "Start in Unix time", start),
    ] {
        if let Some(value) = value {
            scrape.gauge(name, help, value)?;
        }
    }
    Ok(())
}

/// Returns the time in a field of `proc_pid_stat(5)`. Field 2 is a name that may contain spaces.
fn seconds(stat: &str, field: usize) -> Option<f64> {
    let ticks = stat.rsplit_once(')')?.1.split_whitespace().nth(field - 3)?;
    Some(ticks.parse::<f64>().ok()? / TICKS_PER_SECOND)
}

/// Returns the number in the line that starts with `name`.
fn value(text: &str, name: &str) -> Option<f64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_whitespace().next()?.parse().ok()
}

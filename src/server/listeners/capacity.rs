//! Numbers of connections that a replica can have, by its file descriptors and its memory.

use std::fs;
use std::path::Path;

use hydrascale_connections::Limits;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Limit below which open files are the scarcest resource of a replica.
const WARN_BELOW: u64 = 8192;
/// File descriptors for the store, other replicas, the small listeners and evicted connections.
const RESERVED_FILES: u64 = 1536;
/// Memory per client: its session, its relay connection and their buffers in the kernel.
const CLIENT_BYTES: u64 = 128 << 10;
/// Memory per anonymous connection. One can occupy 512 KiB on the client port and 256 KiB on the
/// relay, so that all together leave more than half of the memory.
const ANONYMOUS_BYTES: u64 = 2 << 20;

/// Raises the soft limit on open files to the hard limit. The soft limit is often 1024, for programs
/// that use `select(2)`. Go programs, including headscale, do the same.
pub fn raise_open_files_limit() {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, ..limit };
    if let Err(error) = setrlimit(Resource::Nofile, raised) {
        tracing::warn!(%error, "cannot raise the limit on open files");
    }
    let files = getrlimit(Resource::Nofile).current;
    if let Some(files) = files.filter(|files| *files < WARN_BELOW) {
        tracing::warn!(
            files,
            "limit on open files is low; each client needs two, raise it (systemd: LimitNOFILE)"
        );
    }
}

/// Returns the limits of the client port, which also apply to the relay.
pub(crate) fn connection_limits() -> Limits {
    let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let memory = memory_limit(Path::new("/"));
    let limits = derive(files, memory.unwrap_or(u64::MAX));
    tracing::info!(
        files,
        memory,
        connections = limits.connections,
        anonymous = limits.anonymous,
        "connection limits of the client port and of the relay"
    );
    limits
}

fn derive(files: u64, memory_bytes: u64) -> Limits {
    let count =
        |count: u64, max: usize| usize::try_from(count).map_or(max, |number| number.min(max));
    let per_listener = (files - RESERVED_FILES.min(files / 4 * 3)) / 2;
    let connections = per_listener.min(memory_bytes / CLIENT_BYTES);
    let anonymous = connections.div_ceil(2).min(memory_bytes / ANONYMOUS_BYTES);
    Limits {
        connections: count(connections, Limits::MAX.connections),
        anonymous: count(anonymous, Limits::MAX.anonymous),
    }
}

/// Returns the lowest of the host's memory and the limits of the process's control groups, in bytes.
fn memory_limit(root: &Path) -> Option<u64> {
    let read = |path: &Path| fs::read_to_string(root.join(path)).unwrap_or_default();
    let (info, groups) = (read("proc/meminfo".as_ref()), read("proc/self/cgroup".as_ref()));
    let kib = info.lines().find_map(|line| line.strip_prefix("MemTotal:"));
    let host = kib.and_then(|kib| kib.trim_end_matches("kB").trim().parse::<u64>().ok());
    let group = groups.lines().find_map(|line| line.strip_prefix("0::/"));
    let version_2 = Path::new(group.unwrap_or_default()).ancestors();
    let files = version_2
        .map(|group| group.join("memory.max"))
        .chain(["memory/memory.limit_in_bytes".into()]);
    // A group without a limit has the text `max`.
    let limit = |file| read(&Path::new("sys/fs/cgroup").join(file)).trim().parse().ok();
    files.filter_map(limit).chain(host.map(|kib| kib << 10)).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_fit_into_the_descriptors_and_the_memory() {
        for (files, gib, expected) in [
            (1024, 8, (128, 64)),
            (20_000, 8, (9232, 4096)),
            (1 << 20, 1, (8192, 512)),
            (u64::MAX, 64, (60_000, 4096)),
        ] {
            let limits = derive(files, gib << 30);
            assert_eq!((limits.connections, limits.anonymous), expected);
        }
    }

    #[test]
    fn the_memory_limit_of_a_parent_group_counts() {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        assert_eq!(memory_limit(root.path()), None);
        write("proc/meminfo", "MemTotal:   8 kB\nMemFree: 1 kB\n");
        write("proc/self/cgroup", "0::/slice/unit\n");
        write("sys/fs/cgroup/slice/unit/memory.max", "max\n");
        assert_eq!(memory_limit(root.path()), Some(8192));
        write("sys/fs/cgroup/slice/memory.max", "4096\n");
        assert_eq!(memory_limit(root.path()), Some(4096));
    }
}

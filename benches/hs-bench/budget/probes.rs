//! Syncs and allocations of unchanged executables, counted by `perf`.

use std::fs;
use std::process::Stdio;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use hydrascale_kit::Context;
use hydrascale_kit::load::Figure;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, Command};

use super::Counts;

/// Functions of mimalloc that Rust's global allocator calls.
const ALLOCATORS: [&str; 3] = ["mi_malloc_aligned", "mi_zalloc_aligned", "mi_realloc_aligned"];
const SYNCS: &str = "syscalls:sys_enter_fsync,syscalls:sys_enter_fdatasync";

/// Probes in the executable of some processes. They are removed on drop.
pub(super) struct Probes {
    /// Name of the probes' group. It is random, because all namespaces share the probes.
    group: String,
    pids: Vec<u32>,
}

impl Probes {
    pub(super) async fn add(context: &Context, pids: Vec<u32>) -> Result<Self> {
        let group = format!("hs_bench_{:08x}", rand::random::<u32>());
        let mut perf = Command::new("perf");
        perf.arg("--buildid-dir").arg(context.scratch().join("perf"));
        perf.args(["probe", "--no-demangle", "--exec"]);
        perf.arg(fs::read_link(format!("/proc/{}/exe", pids[0]))?);
        perf.args(ALLOCATORS.map(|name| format!("--add={group}:{name}={name}")));
        let probes = Self { group, pids };
        let added = perf.output().await.context("this row needs the package linux-perf")?;
        let said = String::from_utf8_lossy(&added.stderr);
        ensure!(added.status.success(), "perf probe failed: {}", said.trim());
        Ok(probes)
    }

    /// Runs `work`, and returns the counts of each process meanwhile.
    pub(super) async fn count(&self, work: impl Future<Output = Result<()>>) -> Result<Counts> {
        let running = try_join_all(self.pids.iter().map(|pid| self.start(*pid))).await?;
        let begin = Instant::now();
        work.await?;
        Ok(Counts {
            seconds: begin.elapsed().as_secs_f64(),
            replicas: try_join_all(running.into_iter().map(|perf| self.finish(perf))).await?,
        })
    }

    /// Starts `perf`, which counts while `cat` runs: from its first echo to the end of its input.
    async fn start(&self, pid: u32) -> Result<Child> {
        let mut perf = Command::new("perf")
            .args(["stat", "--field-separator=,", &format!("--pid={pid}")])
            .args([&format!("--event={SYNCS},{}:*", self.group), "cat"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let pipes = perf.stdin.as_mut().zip(perf.stdout.as_mut());
        let (input, output) = pipes.context("perf has no pipes")?;
        input.write_u8(b'\n').await?;
        output.read_u8().await.context("perf stat has not started")?;
        Ok(perf)
    }

    async fn finish(&self, mut perf: Child) -> Result<Vec<Figure>> {
        drop(perf.stdin.take());
        let text = String::from_utf8(perf.wait_with_output().await?.stderr)?;
        let sum = |group: &str| {
            let lines = text.lines().filter_map(|line| line.split_once(",,"));
            let counts = lines
                .filter(|(_, event)| event.starts_with(group))
                .filter_map(|(count, _)| count.parse::<f64>().ok());
            counts
                .reduce(|a, b| a + b)
                .with_context(|| format!("perf stat has not counted {group}: {text}"))
        };
        Ok(vec![
            Figure::new("syncs", sum("syscalls")?, "1"),
            Figure::new("allocations", sum(&self.group)?, "1"),
        ])
    }
}

impl Drop for Probes {
    fn drop(&mut self) {
        // A probe that stays behind costs nothing while no process counts it.
        let _ = std::process::Command::new("perf")
            .args(["probe", &format!("--del={}:*", self.group)])
            .output();
    }
}

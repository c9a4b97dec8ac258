//! CPU profile of running processes, by `perf`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::Context;
use hydrascale_kit::process::Process;
use tokio::process::Command;

/// Wait time until `perf` has attached to all threads.
const ATTACH: Duration = Duration::from_secs(1);
/// Time limit for `perf` to write its file.
const END_LIMIT: Duration = Duration::from_secs(60);
/// Number of functions that are printed.
const HOTTEST: usize = 25;
const LINE_CHARS_MAX: usize = 160;

/// Running `perf record`.
pub(crate) struct Profile {
    perf: Process,
    file: PathBuf,
}

impl Profile {
    /// Starts to sample the processes into a new file in `dir`.
    pub(crate) async fn start(
        context: &Context,
        dir: &Path,
        workload: &str,
        pids: &[u32],
    ) -> Result<Self> {
        let mut files =
            (0..u32::MAX).map(|number| dir.join(format!("{workload}-{number}.perf.data")));
        let file = files.find(|file| !file.exists()).context("too many profiles")?;
        let pids: Vec<String> = pids.iter().map(u32::to_string).collect();
        let mut command = Command::new("perf");
        command.args(["record", "--event", "cpu-clock", "--freq", "1999"]);
        command.args(["--pid", &pids.join(",")]);
        command.arg("--output").arg(&file);
        let log = context.scratch().join("perf.log");
        let mut perf = Process::start("perf", command, &log)
            .context("--profile needs the package linux-perf")?;
        tokio::time::sleep(ATTACH).await;
        ensure!(perf.try_status().is_none(), "perf exited: see {}", log.display());
        Ok(Self { perf, file })
    }

    /// Stops sampling. Returns a table of the functions with the most time of their own.
    pub(crate) async fn finish(mut self) -> Result<String> {
        self.perf.terminate(END_LIMIT).await?;
        let mut command = Command::new("perf");
        command.args(["report", "--stdio", "--quiet", "--sort", "overhead,symbol"]);
        command.args(["--fields", "overhead,symbol"]);
        let report = command.arg("--input").arg(&self.file).output().await?;
        ensure!(
            report.status.success(),
            "perf report failed: {}",
            String::from_utf8_lossy(&report.stderr).trim()
        );
        let text = String::from_utf8_lossy(&report.stdout);
        let hottest: Vec<String> = text.lines().take(HOTTEST).map(shorten).collect();
        let file = self.file.display();
        Ok(format!("     profile {file}\n{}", hottest.join("\n")))
    }
}

/// Removes the padding of a line, and the end of a long generic name.
fn shorten(line: &str) -> String {
    format!("{line:.LINE_CHARS_MAX$}").trim_end().to_owned()
}

//! Host on which the executable is installed as `headscale`, and the tables that it prints.

use std::fs;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::process::Process;
use hydrascale_kit::program::Program;
use hydrascale_kit::{Context, wait};
use tokio::process::Command;

pub(super) const STEP_LIMIT: Duration = Duration::from_secs(60);

pub(super) struct Host {
    dir: PathBuf,
}

impl Host {
    /// Installs the executable in the scratch directory.
    pub(super) fn prepare(context: &Context) -> Result<Self> {
        let dir = context.scratch().join("host");
        fs::create_dir(&dir)?;
        std::os::unix::fs::symlink(Program::Server.path(), dir.join("headscale"))?;
        fs::write(dir.join("answer"), "y\n")?;
        Ok(Self { dir })
    }

    /// Writes a file. headscale's directories in its text are replaced by the directory of this
    /// host.
    pub(super) fn write(&self, name: &str, text: &str) -> Result<()> {
        let own = self.dir.display().to_string();
        let dirs = ["/etc/headscale", "/var/lib/headscale", "/var/run/headscale"];
        let moved = |text: String, dir: &&str| text.replace(dir, &own);
        let text = dirs.iter().fold(text.to_owned(), moved);
        Ok(fs::write(self.dir.join(name), text)?)
    }

    /// Starts the server and waits until it is healthy.
    pub(super) async fn serve(&self) -> Result<Process> {
        let log = self.dir.join("server.log");
        let server = Process::start("server", self.command("headscale serve"), &log)?;
        let is_healthy = async || self.run("headscale health").await.ok();
        wait::until("the server is healthy", STEP_LIMIT, is_healthy).await?;
        Ok(server)
    }

    /// Runs a command line, confirms its question, and returns its output.
    pub(super) async fn run(&self, line: &str) -> Result<String> {
        let answer = Stdio::from(fs::File::open(self.dir.join("answer"))?);
        let done = self.command(line).stdin(answer).output().await?;
        let errors = String::from_utf8_lossy(&done.stderr);
        ensure!(done.status.success(), "`{line}` failed: {errors}");
        Ok(String::from_utf8(done.stdout)?.trim_end().to_owned())
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(self.dir.join("headscale"));
        command
            .args(line.split_whitespace().skip(1))
            .current_dir(&self.dir)
            .env("HEADSCALE_CONFIG", self.dir.join("config.yaml"));
        command
    }
}

/// Returns the headers of a table.
pub(super) fn headers(table: &str) -> Vec<&str> {
    let first = table.lines().next().unwrap_or_default();
    first.split('|').map(str::trim).collect()
}

/// Returns the first line of each row in a column of a table.
pub(super) fn column<'a>(table: &'a str, header: &str) -> Result<Vec<&'a str>> {
    let index = headers(table)
        .iter()
        .position(|title| *title == header)
        .with_context(|| format!("there is no column {header:?} in\n{table}"))?;
    let rows = table.lines().skip(1).filter(|row| !row.starts_with(' '));
    let cell = |row: &'a str| row.split('|').nth(index).unwrap_or_default().trim();
    Ok(rows.map(cell).collect())
}

/// Checks the cells of some columns of a table.
pub(super) fn expect_columns(table: &str, columns: &[(&str, &[&str])]) -> Result<()> {
    for (header, cells) in columns {
        let found = column(table, header)?;
        ensure!(found == *cells, "{header} is not {cells:?} in\n{table}");
    }
    Ok(())
}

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
    folder: PathBuf,
}

impl Host {
    /// Installs the executable in the scratch folder.
    pub(super) fn prepare(context: &Context) -> Result<Self> {
        let folder = context.scratch().join("host");
        fs::create_dir(&folder)?;
        std::os::unix::fs::symlink(Program::Server.path(), folder.join("headscale"))?;
        fs::write(folder.join("answer"), "y\n")?;
        Ok(Self { folder })
    }

    /// Writes a file. headscale's folders in its text are replaced by the folder of this host.
    pub(super) fn write(&self, name: &str, text: &str) -> Result<()> {
        let own = self.folder.display().to_string();
        let folders = ["/etc/headscale", "/var/lib/headscale", "/var/run/headscale"];
        let moved = |text: String, folder: &&str| text.replace(folder, &own);
        let text = folders.iter().fold(text.to_owned(), moved);
        Ok(fs::write(self.folder.join(name), text)?)
    }

    /// Starts the server and waits until it is healthy.
    pub(super) async fn serve(&self) -> Result<Process> {
        let log = self.folder.join("server.log");
        let server = Process::start("server", self.command("headscale serve"), &log)?;
        let is_healthy = async || self.run("headscale health").await.ok();
        wait::until("the server is healthy", STEP_LIMIT, is_healthy).await?;
        Ok(server)
    }

    /// Runs a command line, confirms its question, and returns its output.
    pub(super) async fn run(&self, line: &str) -> Result<String> {
        let answer = Stdio::from(fs::File::open(self.folder.join("answer"))?);
        let done = self.command(line).stdin(answer).output().await?;
        let errors = String::from_utf8_lossy(&done.stderr);
        ensure!(done.status.success(), "`{line}` failed: {errors}");
        Ok(String::from_utf8(done.stdout)?.trim_end().to_owned())
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(self.folder.join("headscale"));
        command
            .args(line.split_whitespace().skip(1))
            .current_dir(&self.folder)
            .env("HEADSCALE_CONFIG", self.folder.join("config.yaml"));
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

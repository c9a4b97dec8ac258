//! Child process with its log.

use std::{
    path::Path,
    process::{ExitStatus, Stdio},
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use tokio::process::{Child, ChildStdin, Command};

use crate::log::Log;

/// Signal that a test sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// `SIGHUP`: reload files.
    Hangup,
    /// `SIGTERM`: exit in an orderly way.
    Term,
    /// `SIGKILL`: exit at once.
    Kill,
    /// `SIGSTOP`: pause.
    Stop,
    /// `SIGCONT`: continue after a pause.
    Continue,
}

impl Signal {
    const fn option(self) -> &'static str {
        match self {
            Self::Hangup => "-HUP",
            Self::Term => "-TERM",
            Self::Kill => "-KILL",
            Self::Stop => "-STOP",
            Self::Continue => "-CONT",
        }
    }
}

/// Running child process. It is killed when it is dropped.
pub struct Process {
    name: String,
    child: Child,
    pid: u32,
    log: Log,
}

impl Process {
    /// Starts `command` and writes its output to `log_file`.
    pub fn start(name: &str, mut command: Command, log_file: &Path) -> Result<Self> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("start {name}: {:?}", command.as_std()))?;
        let pid = child.id().context("the child has no pid")?;
        let log = Log::new(log_file);
        log.follow(child.stdout.take().context("no stdout")?)?;
        log.follow(child.stderr.take().context("no stderr")?)?;
        Ok(Self { name: name.to_owned(), child, pid, log })
    }

    /// Returns the name for messages.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the process id.
    pub const fn pid(&self) -> u32 {
        self.pid
    }

    /// Returns the log.
    pub const fn log(&self) -> &Log {
        &self.log
    }

    /// Returns the standard input.
    pub const fn stdin(&mut self) -> Option<&mut ChildStdin> {
        self.child.stdin.as_mut()
    }

    /// Returns the exit status if the process has exited.
    pub fn try_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    /// Sends a signal to the process.
    pub async fn signal(&self, signal: Signal) -> Result<()> {
        let sent = Command::new("kill")
            .arg(signal.option())
            .arg(self.pid.to_string())
            .output()
            .await
            .context("run kill")?;
        if !sent.status.success() {
            bail!(
                "cannot send {signal:?} to {}: {}",
                self.name,
                String::from_utf8_lossy(&sent.stderr).trim()
            );
        }
        Ok(())
    }

    /// Kills the process with SIGKILL and waits for its exit.
    pub async fn kill(&mut self) -> Result<()> {
        // `Child::kill` also waits for the exit, and succeeds if the child has already exited.
        self.child.kill().await.with_context(|| format!("kill {}", self.name))
    }

    /// Sends SIGTERM and waits for the exit. Returns the exit status.
    pub async fn terminate(&mut self, limit: Duration) -> Result<ExitStatus> {
        self.signal(Signal::Term).await?;
        match tokio::time::timeout(limit, self.child.wait()).await {
            Ok(status) => Ok(status?),
            Err(_) => bail!("{} has not exited {limit:?} after SIGTERM", self.name),
        }
    }
}

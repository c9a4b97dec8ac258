//! Logins with OpenSSH through Tailscale SSH.

use std::time::Duration;

use anyhow::Result;
use tokio::process::Command;

use crate::{clients::Tailscaled, log::Mark, process::Process, program::Program};

/// Command of each login.
const COMMAND: &str = "echo logged in as $USER, with [$STAGE] and [$SECRET]";
/// Output of a login that has run.
pub const OUTPUT: &str = "logged in as deploy";
/// Time limit for one line of a login.
const LINE_LIMIT: Duration = Duration::from_secs(45);

/// Starts a login as `deploy` at the node `server`, which asks for the variables `STAGE=test` and
/// `SECRET=1`.
pub fn log_in(from: &Tailscaled) -> Result<Process> {
    run(from, COMMAND)
}

/// Like [`log_in`], with another command.
pub fn run(from: &Tailscaled, line: &str) -> Result<Process> {
    let tailscale = Program::Tailscale.path().join("tailscale");
    let mut command = Command::new(Program::Ssh.path());
    command
        .current_dir(from.home())
        .args([
            "-nF/dev/null",
            "-oStrictHostKeyChecking=no",
            "-oSetEnv=STAGE=test SECRET=1",
            "-oUserKnownHostsFile=known_hosts",
        ])
        .arg(format!("-oProxyCommand={} --socket=tailscaled.sock nc %h %p", tailscale.display()))
        .args(["deploy@server", line]);
    Process::start("ssh", command, &from.home().join("ssh.log"))
}

/// Waits for a line of output that contains `text`.
pub async fn line_with(login: &Process, text: &str) -> Result<String> {
    let line = login.log().wait_for(text, Mark::START, LINE_LIMIT, |line| line.contains(text));
    Ok(line.await?.text.to_string())
}

/// Returns true if the login has run its command.
pub fn has_run(login: &Process) -> bool {
    !login.log().lines_since(Mark::START, |line| line.contains(OUTPUT)).is_empty()
}

//! Programs that embed a client: `tsnet/` and `rust-client/`. They log in by themselves.

use anyhow::Result;

use super::options::ClientOptions;
use crate::{process::Process, program::Program};

/// Starts such a program with these arguments.
pub fn start_embedded(
    program: Program,
    options: &ClientOptions,
    arguments: &[&str],
) -> Result<Process> {
    let mut command = options.command(&program.path(), &options.make_home()?);
    command
        .args(arguments)
        .env("TS_CONTROL_URL", &options.control_url)
        .env("TS_HOSTNAME", &options.hostname)
        .env("TS_AUTH_KEY", &options.auth_key);
    Process::start(&options.hostname, command, &options.log_file())
}

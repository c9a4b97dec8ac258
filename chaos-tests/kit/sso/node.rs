//! Start of the Node.js programs in `node/`.

use std::{fs, path::Path};

use anyhow::Result;
use tokio::process::Command;

use crate::program::Program;

/// Returns a command that runs `source` and keeps all its files in `dir`.
pub fn command(source: &str, dir: &Path) -> Result<Command> {
    fs::create_dir_all(dir)?;
    fs::write(dir.join("main.cjs"), source)?;
    let mut command = Command::new("node");
    command
        .arg("main.cjs")
        .current_dir(dir)
        .env("NODE_PATH", Program::NodePackages.path())
        .env("HOME", dir)
        .env("TMPDIR", dir);
    Ok(command)
}

//! Start of the Node.js programs in `node/`.

use std::{fs, path::Path};

use anyhow::Result;
use tokio::process::Command;

use crate::program::Program;

/// Returns a command that runs `source` and keeps all its files in `folder`.
pub fn command(source: &str, folder: &Path) -> Result<Command> {
    fs::create_dir_all(folder)?;
    fs::write(folder.join("main.cjs"), source)?;
    let mut command = Command::new("node");
    command
        .arg("main.cjs")
        .current_dir(folder)
        .env("NODE_PATH", Program::NodePackages.path())
        .env("HOME", folder)
        .env("TMPDIR", folder);
    Ok(command)
}

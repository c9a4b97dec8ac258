//! Figures of long commands, from which `.ci/report` generates `REPORT.md`.

use std::{env, fs, path::PathBuf};

use anyhow::{Context as _, Result};
use serde::Serialize;

/// Environment variable for the directory of the figures. `.ci/report` sets it.
const DIR: &str = "HYDRASCALE_RESULTS";

/// Replaces the figures with this name. Does nothing unless the command runs under `.ci/report`.
pub fn write(name: &str, figures: &impl Serialize) -> Result<()> {
    let Some(dir) = env::var_os(DIR) else {
        return Ok(());
    };
    let file = PathBuf::from(dir).join(format!("{name}.json"));
    // An interruption must not leave half a file.
    let new = file.with_extension("new");
    fs::write(&new, serde_json::to_vec(figures)?)
        .and_then(|()| fs::rename(&new, &file))
        .with_context(|| format!("write {}", file.display()))
}

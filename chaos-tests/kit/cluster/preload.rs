//! Libraries that replicas preload.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, ensure};

/// Compiles C source text to the library `name` in `dir`. Returns its path.
pub(super) fn compile(dir: &Path, name: &str, text: &str) -> Result<PathBuf> {
    let [source, library] = ["c", "so"].map(|ending| dir.join(name).with_extension(ending));
    fs::write(&source, text)?;
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-o"]);
    let status = compiler.args([&library, &source]).status();
    ensure!(status.context("run cc")?.success(), "cc has failed");
    Ok(library)
}

//! Opens each page of the console in Chromium.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::load::Figure;
use hydrascale_kit::program::Program;
use hydrascale_kit::sso::node_command;

use super::Entry;

/// Returns the time until each page has its data, and the size of that data.
pub(super) async fn visit_pages(cluster: &Cluster, key: &str, dir: &Path) -> Result<Vec<Entry>> {
    let mut command = node_command(include_str!("console.js"), dir)?;
    command.arg(format!("https://{}/console", cluster.client_addresses()[0]));
    let output = command.arg(Program::Chromium.path()).env("API_KEY", key).output().await?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "the browser has failed: {error}");
    let pages: Vec<(String, u64, f64)> = serde_json::from_slice(&output.stdout)?;
    let entry = |(page, ms, bytes): (String, u64, f64)| Entry {
        name: format!("console {page}"),
        wall: Duration::from_millis(ms),
        detail: Some(Figure::new("json", bytes / 1e3, "kB")),
    };
    Ok(pages.into_iter().map(entry).collect())
}

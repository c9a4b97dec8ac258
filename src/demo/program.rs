//! Commands of the executable, which the demo runs as an operator would.

use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, bail};
use serde_json::Value;
use tokio::process::Command;

/// Runs a command with a configuration file, and returns its JSON output.
pub(super) async fn run(program: &Path, config: &Path, args: &[&str]) -> anyhow::Result<Value> {
    let output = Command::new(program)
        .arg("--config")
        .arg(config)
        .args(["--output", "json"])
        // The program may have the name `headscale`.
        .env("HYDRASCALE_CLI_OUTPUT_FORM", "0.30")
        .args(args)
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output()
        .await?;
    let line = args.join(" ");
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        let json: Value = serde_json::from_str(&stderr).unwrap_or_default();
        let error = json["error"].as_str().unwrap_or(&stderr);
        let config = config.display();
        bail!("`{line}` failed with {config}: {}", error.trim());
    }
    if output.stdout.is_empty() {
        return Ok(Value::Null);
    }
    serde_json::from_slice(&output.stdout)
        .with_context(|| format!("output of `{line}` is not valid JSON"))
}

/// Returns a path as one word of a shell command.
pub(super) fn quote(path: &Path) -> String {
    let text = path.display().to_string();
    let is_plain = |character: char| character.is_alphanumeric() || "/._-+".contains(character);
    if text.chars().all(is_plain) {
        return text;
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_path_can_be_pasted_into_a_shell() {
        assert_eq!(quote(Path::new("/tmp/demo-1")), "/tmp/demo-1");
        assert_eq!(quote(Path::new("/Ann's demo")), r"'/Ann'\''s demo'");
    }
}

//! All commands and endpoints of an executable, from its help and its OpenAPI documents.

use std::path::Path;

use anyhow::Result;
use hydrascale_kit::rest::Rest;
use serde_json::Value;
use tokio::process::Command;

/// Returns the commands, and the endpoints in the form `GET v1/node/{id}`.
pub(super) async fn calls(executable: &Path, rest: &Rest) -> Result<Vec<String>> {
    let mut calls = commands(executable).await?;
    for version in ["v1", "v2"] {
        let (_, json) = rest.send("GET", &format!("{version}/openapi.json"), String::new()).await?;
        let document: Value = serde_json::from_slice(&json)?;
        for (path, operations) in document["paths"].as_object().into_iter().flatten() {
            let path = path.trim_start_matches("/api/").replace("tailnet/{tailnet}", "tailnet/-");
            let methods = operations.as_object().into_iter().flat_map(|object| object.keys());
            calls.extend(methods.map(|method| format!("{} {path}", method.to_uppercase())));
        }
    }
    // The dry run of a request is timed with it.
    calls.retain(|call| !call.contains("/dry-run/"));
    calls.sort();
    calls.dedup();
    Ok(calls)
}

async fn commands(executable: &Path) -> Result<Vec<String>> {
    let help = async |words: &str| -> Result<String> {
        let output = Command::new(executable).args(words.split(' ')).output().await?;
        Ok(String::from_utf8(output.stdout)?)
    };
    let mut unread = Vec::from_iter(listed(&help("help --all").await?).map(str::to_owned));
    let mut commands = Vec::new();
    while let Some(command) = unread.pop() {
        let text = help(&format!("{command} -h")).await?;
        match text.split("\n\n").find_map(|section| section.strip_prefix("Commands:\n")) {
            Some(list) => unread.extend(listed(list).map(|child| format!("{command} {child}"))),
            None => commands.push(command),
        }
    }
    Ok(commands)
}

/// Returns the first column of the indented lines.
fn listed(help: &str) -> impl Iterator<Item = &str> {
    let names = help.lines().filter_map(|line| Some(line.strip_prefix("  ")?.split_once("  ")?.0));
    names.filter(|name| {
        name.starts_with(char::is_lowercase) && !name.contains(' ') && *name != "help"
    })
}

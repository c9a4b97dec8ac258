//! Text of a tailnet in the output of an operator's commands.

use anyhow::{Result, ensure};
use hydrascale_kit::Context;
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::program::Program;
use tokio::process::Command;

use super::commands::run;

/// Sets the title of the window, and clears the screen.
const URL: &str = "https://a.test/\x1b]0;title\x07\u{9b}2J";

pub(super) async fn webhook_url(context: Context) -> Result<()> {
    let cluster = Cluster::start(&context, 1).await?;
    run(&cluster, "tailnets create acme").await?;
    run(&cluster, &format!("webhooks create {URL} --tailnet acme")).await?;
    for format in [None, Some("--output=json"), Some("--output=yaml")] {
        let mut command = Command::new(Program::Server.path());
        command.args(["webhooks", "list", "--tailnet", "acme"]).args(format);
        command.arg("--config").arg(cluster.replica(0)?.dir().join("config.yaml"));
        let output = String::from_utf8(command.kill_on_drop(true).output().await?.stdout)?;
        ensure!(output.contains("title"), "the webhook is missing: {output:?}");
        ensure!(!output.contains(['\x1b', '\x07', '\u{9b}']), "{output:?}");
    }
    Ok(())
}

//! `cluster upgrade`, which shows the progress of an upgrade, checks if a replica can be restarted,
//! and finalizes the upgrade, which cannot be undone.

use std::time::Duration;

use anyhow::bail;
use clap::{Args, Subcommand};
use hydrascale_admin::Levels;
use hydrascale_api_types::cluster::{ClusterReport, FINALIZE_UPGRADE, UpgradeStatus};

use super::follow::{follow, parse_wait, status};
use crate::context::Context;

/// The `cluster upgrade` commands.
#[derive(Debug, Subcommand)]
pub enum UpgradeCommand {
    /// Show the progress of an upgrade and the next step
    Status,
    /// Check that the next replica can be restarted without interrupting clients
    Check(CheckArgs),
    /// Raise the feature level to the highest that all replicas support; prevents later downgrades
    Finalize,
}

/// Arguments of `cluster upgrade check`.
#[derive(Debug, Args)]
pub struct CheckArgs {
    /// Time to wait until a restart is safe, such as 2m
    #[arg(long, default_value = "0s", value_parser = parse_wait)]
    wait: Duration,
}

pub(super) async fn run(
    command: UpgradeCommand,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    match command {
        UpgradeCommand::Status => {
            let report = status(context).await?;
            let text = describe(&report.upgrade);
            context.out.result(&text, &report.upgrade)
        }
        UpgradeCommand::Check(args) => check(args, context).await,
        UpgradeCommand::Finalize => finalize(context).await,
    }
}

async fn check(args: CheckArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let obstacles = |report: &ClusterReport| report.upgrade.waits_for.join("; ");
    follow(context, args.wait, |report| Some(obstacles(report)).filter(|text| !text.is_empty()))
        .await?;
    let report = status(context).await?;
    if !report.upgrade.safe {
        bail!("do not restart a replica now: {}", obstacles(&report));
    }
    let safe = "One replica may be restarted now";
    context.out.result(safe, &report.upgrade)
}

async fn finalize(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let question = "Raise the feature level? The previous version cannot be started afterwards.";
    if !context.confirm(question, "Feature level not raised")? {
        return Ok(());
    }
    let answer = context.api()?.call(FINALIZE_UPGRADE.call([])).await?;
    let level = answer.feature_level;
    let done = format!("The upgrade is finished: the cluster has feature level {level}");
    context.out.result(&done, &answer)
}

/// Formats the range of feature levels that a member supports; empty if it is unknown.
pub(super) fn format_levels(levels: Option<Levels>) -> String {
    levels.map(|levels| levels.to_string()).unwrap_or_default()
}

/// Formats the upgrade section of the status as text.
pub(super) fn describe(upgrade: &UpgradeStatus) -> String {
    let level = upgrade.feature_level.map(|level| level.to_string());
    let mut text = format!(
        "Upgrade: {}, feature level {}. Next: {}",
        upgrade.phase.name(),
        level.unwrap_or_default(),
        upgrade.next
    );
    for reason in &upgrade.waits_for {
        text.push_str("\nNot safe to restart a replica: ");
        text.push_str(reason);
    }
    text
}

//! `hydrascale setup`: turns an empty host into a replica. Design decisions: `setup/DESIGN.md`.

mod args;
mod balancer;
mod choices;
mod firewall;
mod generated;
mod haproxy;
mod host;
mod keepalived;
mod lan;
mod new_cluster;
mod peer_address;
mod plan;
mod question;
mod steps;
mod summary;
mod tickle;
mod vrrp;

#[cfg(test)]
mod tests;

use std::path::Path;

use anyhow::{Context as _, ensure};
use hydrascale_api_types::cluster::{ClusterReport, GET_CLUSTER_STATUS};
use hydrascale_cli::{Context, Output, Value};
use hydrascale_config::ServerUrl;
use hydrascale_types::ReplicaId;

pub(super) use self::args::SetupArgs;
use self::args::SetupCommand;
use self::host::Host;
use self::plan::{ConfigFile, Facts, Goal};
use self::steps::Installer;

pub(super) async fn run(
    args: SetupArgs,
    config_path: Option<&Path>,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    match args.command {
        Some(SetupCommand::Token { replace }) => {
            let api = context.api()?;
            let report = api.call(GET_CLUSTER_STATUS.call([])).await?;
            let replaces = replace.map(|wanted| find_lost_replica(&report, &wanted)).transpose()?;
            let token = summary::create_token(api, replaces).await?;
            let line = summary::join_line(&token);
            context.out.result(&line, &Value::object(&[("joinToken", &token)]))
        }
        Some(SetupCommand::Balancer(args)) => balancer::run(args, context).await,
        Some(SetupCommand::Tickle { front, clients }) => tickle::run(front, &clients).await,
        None => {
            ensure!(
                config_path.is_some() || rustix::process::geteuid().is_root(),
                "setup writes to /etc/hydrascale and starts services; run it as root"
            );
            let host = Host::detect(context.environment, config_path).with_settings(&args.set);
            Box::pin(set_up(args, &host, context)).await
        }
    }
}

/// Finds a member by its id or name. A typo must not remove a healthy one.
fn find_lost_replica(report: &ClusterReport, wanted: &str) -> anyhow::Result<ReplicaId> {
    let member = report
        .status
        .members
        .iter()
        .map(|member| &member.status)
        .find(|member| member.name == wanted || member.id.to_string() == wanted)
        .with_context(|| {
            format!("there is no replica {wanted}; see `hydrascale cluster status`")
        })?;
    ensure!(!member.reachable, "replica {wanted} is running; stop it before you replace it");
    Ok(member.id)
}

async fn set_up(
    mut args: SetupArgs,
    host: &Host,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let facts = host.facts()?;
    let goal = goal(&args, &facts, context.out)?;
    let steps = plan::plan(&goal, &facts)?;
    if facts.config != ConfigFile::Missing && !(matches!(goal, Goal::Resume) && args.set.is_empty())
    {
        let path = host.config_path.display();
        context
            .out
            .note(&format!("Keeping {path}. Options do not change it; edit the file instead."));
    }
    let is_first = facts.config == ConfigFile::Missing && !matches!(goal, Goal::Join(_));
    if is_first && context.out.is_interactive() && !context.skips_prompts() {
        question::ask_layout(&mut args.cluster, context.out)?;
    }
    let mut installer = Installer::new(&args, &goal, host);
    for step in steps {
        Box::pin(installer.perform(step, context)).await?;
    }
    Box::pin(summary::finish(&goal, host, context.out)).await
}

/// Returns what the arguments ask for. On an empty host without arguments, asks the user.
fn goal(args: &SetupArgs, facts: &Facts, out: &mut Output<'_>) -> anyhow::Result<Goal> {
    Ok(match (args.join.as_deref(), &args.url, &facts.config) {
        (Some("-"), _, _) => {
            let token = out.ask_secret("Join token:")?;
            ensure!(!token.trim().is_empty(), "standard input has no join token");
            Goal::Join(token.trim().parse()?)
        }
        (Some(token), _, _) => Goal::Join(token.parse()?),
        (None, Some(url), _) => match &args.restore {
            Some(backup) => Goal::Restore { url: url.clone(), backup: backup.clone() },
            None => Goal::Create(url.clone()),
        },
        (None, None, ConfigFile::Missing) => {
            let url = out
                .ask("URL of the new cluster, such as https://vpn.example.com:")
                .ok()
                .context("pass --url URL on the first host, or --join TOKEN on another host")?;
            Goal::Create(ServerUrl::parse(&url).with_context(|| format!("invalid URL {url:?}"))?)
        }
        (None, None, ConfigFile::Foreign(_) | ConfigFile::Own { .. }) => Goal::Resume,
    })
}

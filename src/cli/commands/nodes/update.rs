//! The `nodes update` command.

mod rollout;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use hydrascale_api_types::nodes::updates::{
    LIST_CLIENTS, NodeClient, UPDATE_CLIENT, UpdateRequest, UpdateResponse,
};
use hydrascale_config::OutputForm;
use tokio::time::{Instant, sleep};

use self::rollout::{Entry, Outcome, Rollout};
use super::filter::{Filter, NONE_OUTDATED};
use super::{list, select};
use crate::client::{ApiClient, ClientError};
use crate::commands::users;
use crate::context::Context;
use crate::plural::counted;
use crate::table::{Cell, Table};
use crate::time;

/// Interval at which the nodes of a stage are looked up.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time for which the server may wait for a client and for the other routers of its subnets.
const ANSWERS_TIME: Duration = Duration::from_secs(10);

/// Arguments of `nodes update`.
#[derive(Debug, Args)]
pub struct UpdateArgs {
    /// Names, addresses or IDs of the nodes
    #[arg(value_name = "NODE")]
    nodes: Vec<String>,
    /// Only nodes of this user
    #[arg(short, long, value_parser = NonEmptyStringValueParser::new())]
    user: Option<String>,
    #[command(flatten)]
    filter: Filter,
    /// Largest number of nodes in a stage
    #[arg(long, value_name = "COUNT", default_value = "50")]
    #[arg(value_parser = clap::value_parser!(u8).range(1..=200))]
    stage_size: u8,
    /// Time within which a node must be back with a newer version
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = time::parse_duration)]
    timeout: Duration,
    /// Also update the last working router of a subnet
    #[arg(long)]
    allow_outage: bool,
}

pub(super) async fn run(args: UpdateArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    ensure!(
        args.filter.outdated || !args.nodes.is_empty(),
        "no node given: add names, or --outdated for all nodes below the recommended version"
    );
    ensure!(!args.timeout.is_zero(), "--timeout must not be 0: an update takes a minute or more");
    let mut rollout = Rollout::new(chosen(&args, context).await?, args.stage_size.into());
    // headscale has no such command.
    context.out.set_form(OutputForm::RestApi);
    if context.is_dry_run() {
        return print(&rollout.planned(), context);
    }
    if rollout.waiting() > 0 && !context.skips_prompts() {
        context.out.note(&table(&rollout.planned()).render(context.out.table_style()));
        let count = counted(rollout.waiting(), "node");
        let question = format!("Update {count}? Each one loses its connections for a moment.");
        if !context.out.confirm(&question)? {
            return Err(ClientError::Declined("No nodes updated".to_owned()).into());
        }
    }
    let result = run_stages(&mut rollout, &args, context).await;
    print(rollout.entries(), context)?;
    result?;
    let missed = rollout.entries().iter().filter(|entry| entry.result != Outcome::Updated).count();
    ensure!(missed == 0, "{missed} of {} not updated", counted(rollout.entries().len(), "node"));
    Ok(())
}

async fn chosen(
    args: &UpdateArgs,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<Vec<NodeClient>> {
    let user = match args.user.clone() {
        Some(text) => Some(users::parameter(context.api()?, text).await?),
        None => None,
    };
    let nodes = list::fetch(user.as_deref(), false, context).await?;
    let (mut nodes, _) = args.filter.with_any_version().apply(nodes, false, context).await?;
    // A scheduled job with a mistyped tag would otherwise succeed for ever.
    ensure!(!nodes.is_empty(), "no node matches these filters: check them with `nodes list`");
    let mut named = BTreeSet::new();
    for text in &args.nodes {
        let id = select::find(context.api()?, text).await?.id;
        ensure!(nodes.iter().any(|node| node.id == id), "{text} does not match the filters");
        named.insert(id);
    }
    nodes.retain(|node| named.is_empty() || named.contains(&node.id));
    nodes.retain(|node| !args.filter.outdated || node.recommended_version.is_some());
    let ids = BTreeSet::from_iter(nodes.iter().map(|node| node.id));
    let call = LIST_CLIENTS.call([]).query("allowOutage", args.allow_outage);
    let mut clients = context.api()?.call(call).await?.clients;
    clients.retain(|client| ids.contains(&client.node_id));
    Ok(clients)
}

async fn run_stages(
    rollout: &mut Rollout,
    args: &UpdateArgs,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let api = context.api()?.without_review();
    while let Some(stage) = rollout.start_stage() {
        let count = counted(rollout.asked().len(), "node");
        context.out.hint(&format!("Stage {stage}: updating {count}"));
        let asked = ask(&api, rollout, args).await;
        let watched = watch(&api, rollout, args.timeout, context).await;
        context.out.progress().end_bar();
        watched.context("stopped, because it is unknown which nodes have come back")?;
        let lost = rollout.end_stage();
        if !lost.is_empty() {
            bail!(
                "stopped, because {} did not come back within {}: find out why, and run the \
                 command again for the other nodes",
                lost.join(", "),
                time::duration(args.timeout)
            );
        }
        asked?;
    }
    Ok(())
}

/// Asks the nodes of the stage to update, until the server does not run a request.
async fn ask(api: &ApiClient, rollout: &mut Rollout, args: &UpdateArgs) -> Result<(), ClientError> {
    let api = api.waiting_longer(ANSWERS_TIME);
    let request = UpdateRequest { allow_outage: args.allow_outage };
    let ids = rollout.asked();
    for (position, id) in ids.iter().enumerate() {
        match api.send(UPDATE_CLIENT.call([id]), &request).await {
            Ok(UpdateResponse { refusal: Some(reason) }) => rollout.skip(*id, reason),
            Ok(UpdateResponse { refusal: None }) | Err(ClientError::Unknown { .. }) => {}
            Err(error) => {
                let reason = || "the command has stopped".to_owned();
                ids[position..].iter().for_each(|id| rollout.skip(*id, reason()));
                return Err(error);
            }
        }
    }
    Ok(())
}

/// Follows the nodes of the stage until all are updated or the time is over. It outlasts a failover.
async fn watch(
    api: &ApiClient,
    rollout: &mut Rollout,
    timeout: Duration,
    context: &mut Context<'_, '_>,
) -> Result<(), ClientError> {
    // A second display would overwrite the bar.
    let mut api = api.clone();
    api.shows_progress = false;
    let start = Instant::now();
    while !rollout.asked().is_empty() {
        context.out.progress().bar(rollout.finished(), rollout.entries().len(), "nodes");
        sleep(POLL_INTERVAL).await;
        let is_last = start.elapsed() >= timeout;
        let ids = Vec::from_iter(rollout.asked().iter().map(u64::to_string));
        match api.call(LIST_CLIENTS.call([]).query("nodeIds", ids.join(","))).await {
            Ok(list) => rollout.observe(&list.clients),
            Err(error) if is_last => return Err(error),
            Err(_) => {}
        }
        if is_last {
            break;
        }
    }
    context.out.progress().bar(rollout.finished(), rollout.entries().len(), "nodes");
    Ok(())
}

fn print(entries: &[Entry], context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    if entries.is_empty() {
        context.out.hint(NONE_OUTDATED);
    }
    context.out.list(&table(entries), entries)
}

fn table(entries: &[Entry]) -> Table {
    let mut table = Table::new(&["Node", "Version", "Stage", "Result"]);
    for entry in entries {
        let is_good = matches!(entry.result, Outcome::Waiting | Outcome::Updated);
        table.row([
            entry.name.as_str().into(),
            entry.version.as_str().into(),
            crate::table::or_empty(entry.stage).into(),
            Cell::status(entry.describe(), is_good),
        ]);
    }
    table
}

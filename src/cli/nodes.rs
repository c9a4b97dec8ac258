//! The `nodes` commands.

mod list;

use anyhow::ensure;
use clap::{Args, Subcommand};
use hydrascale_core::types::Timestamp;
use serde_json::json;

use self::list::ListArgs;
use super::args::Spelling;
use super::attributes::{self, AttributesCommand, Group};
use super::client::escape;
use super::context::Context;
use super::device_approval::{self, ApprovalCommand};
use super::table::Table;
use super::value::Value;
use super::{time, users};

#[derive(Debug, Subcommand)]
pub(super) enum NodesCommand {
    /// List nodes
    #[command(visible_aliases = ["ls", "show"])]
    List(ListArgs),
    /// List the advertised and approved routes of nodes
    #[command(visible_aliases = ["lsr", "routes"])]
    ListRoutes {
        /// Show only the node with this id
        #[arg(short, long)]
        identifier: Option<u64>,
    },
    /// Register a pending node (deprecated: use auth register)
    Register(RegisterArgs),
    /// Expire a node's key now or at a given time; the node must then log in again
    #[command(visible_aliases = ["logout", "exp", "e"])]
    Expire(ExpireArgs),
    /// Rename a node
    Rename {
        #[command(flatten)]
        node: NodeArgs,
        /// New name, which must be a DNS label
        new_name: String,
    },
    /// Give a node to another user
    #[command(visible_alias = "mv")]
    Move {
        #[command(flatten)]
        node: NodeArgs,
        /// Name or id of the new owner
        #[arg(short, long, short_alias = 'n', alias = "namespace")]
        user: String,
    },
    /// Delete a node
    #[command(visible_alias = "del")]
    Delete(NodeArgs),
    /// Set the tags of a node
    #[command(visible_aliases = ["tags", "t"])]
    Tag {
        #[command(flatten)]
        node: NodeArgs,
        /// Complete list of the node's tags, separated by commas
        #[arg(short, long, value_delimiter = ',', required = true)]
        tags: Vec<String>,
    },
    /// Approve a node that waits for device approval
    Approve(NodeArgs),
    /// Manage device approval, with which new nodes wait for an administrator
    #[command(subcommand)]
    Approval(ApprovalCommand),
    /// Set the approved routes of a node
    ApproveRoutes {
        #[command(flatten)]
        node: NodeArgs,
        /// Complete list of the node's approved routes, separated by commas [default: none]
        #[arg(short, long, value_delimiter = ',')]
        routes: Vec<String>,
    },
    /// Manage the attributes that a node gets in addition to the policy's nodeAttrs
    #[command(subcommand)]
    Attributes(AttributesCommand),
    /// Manage the attributes of a node that the policy's postures test
    #[command(subcommand)]
    Posture(AttributesCommand),
    /// Update the IP addresses of all nodes to the configured prefixes
    Backfillips,
}

#[derive(Debug, Args)]
pub(super) struct RegisterArgs {
    /// User who will own the node
    #[arg(short, long, short_alias = 'n', alias = "namespace")]
    user: String,
    /// Registration key shown on the login page
    #[arg(short, long)]
    key: String,
}

#[derive(Debug, Args)]
pub(super) struct NodeArgs {
    /// Id of the node
    #[arg(short, long)]
    identifier: u64,
}

#[derive(Debug, Args)]
pub(super) struct ExpireArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Expiry time in RFC 3339 format [default: now]
    #[arg(short, long)]
    expiry: Option<Timestamp>,
    /// Disable the expiry of the node's key; overrides --expiry
    #[arg(short, long)]
    disable: bool,
}

pub(super) async fn run(
    command: NodesCommand,
    spelling: Spelling,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let noun = match spelling {
        Spelling::Current => "Node",
        Spelling::Old => "Machine",
    };
    match command {
        NodesCommand::List(args) => list::run(args, spelling, context).await,
        NodesCommand::ListRoutes { identifier } => list_routes(identifier, context).await,
        NodesCommand::Register(args) => register(args, noun, context).await,
        NodesCommand::Expire(args) => expire(args, noun, context).await,
        NodesCommand::Rename { node, new_name } => {
            let path = format!("/node/{}/rename/{}", node.identifier, escape(&new_name));
            update(context, &path, json!({}), &format!("{noun} renamed")).await
        }
        NodesCommand::Move { node, user } => {
            let user = users::find_id(context.api()?, &user).await?;
            let path = format!("/node/{}/user", node.identifier);
            let body = json!({ "user": user });
            update(context, &path, body, "Node moved to another user").await
        }
        NodesCommand::Delete(node) => delete(node.identifier, context).await,
        NodesCommand::Tag { node, tags } => {
            let path = format!("/node/{}/tags", node.identifier);
            let body = json!({ "tags": tags });
            update(context, &path, body, &format!("{noun} updated")).await
        }
        NodesCommand::Approve(node) => {
            let path = format!("/node/{}/approve", node.identifier);
            update(context, &path, json!({}), "Node approved").await
        }
        NodesCommand::Approval(command) => device_approval::run(command, context).await,
        NodesCommand::ApproveRoutes { node, routes } => {
            let path = format!("/node/{}/approve_routes", node.identifier);
            update(context, &path, json!({ "routes": routes }), "Node updated").await
        }
        NodesCommand::Attributes(command) => attributes::run(Group::Node, command, context).await,
        NodesCommand::Posture(command) => attributes::run(Group::Posture, command, context).await,
        NodesCommand::Backfillips => backfill(context).await,
    }
}

async fn update(
    context: &mut Context<'_, '_>,
    path: &str,
    body: serde_json::Value,
    sentence: &str,
) -> anyhow::Result<()> {
    let answer = context.api()?.post(path, body).await?;
    context.out.result(sentence, answer.get("node"))
}

async fn list_routes(id: Option<u64>, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let answer = context.api()?.get("/node").await?;
    let wanted = |node: &&Value| {
        let lists = ["approvedRoutes", "availableRoutes", "subnetRoutes"];
        let any = lists.iter().any(|list| !node.get(list).items().is_empty());
        any && id.is_none_or(|id| id == 0 || node.text("id") == id.to_string())
    };
    let nodes = answer
        .get("nodes")
        .items()
        .iter()
        .filter(wanted)
        .cloned()
        .collect();
    let nodes = Value::List(nodes);
    let mut table = Table::new(&[
        "ID",
        "Hostname",
        "Approved",
        "Available",
        "Serving (Primary)",
    ]);
    for node in nodes.items() {
        table.row([
            node.text("id").into(),
            node.text("givenName").into(),
            node.texts("approvedRoutes").join("\n").into(),
            node.texts("availableRoutes").join("\n").into(),
            node.texts("subnetRoutes").join("\n").into(),
        ]);
    }
    // Not `Output::list`: an empty result is an empty list in every version of headscale.
    let text = table.render(context.out.has_color());
    context.out.result(&text, &nodes)
}

async fn register(
    args: RegisterArgs,
    noun: &str,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    ensure!(
        !args.key.starts_with("nodekey:") && !args.key.starts_with("mkey:"),
        "{} is a key of the node and does not identify a login: use the end of the link that \
         `tailscale up` prints, which starts with hskey-authreq-",
        args.key
    );
    context
        .out
        .note("notice: nodes register is deprecated: use auth register");
    let path = format!(
        "/node/register?user={}&key={}",
        escape(&args.user),
        escape(&args.key)
    );
    let answer = context.api()?.post(&path, json!({})).await?;
    let node = answer.get("node");
    context.out.result(
        &format!("{noun} {} registered", node.text("givenName")),
        node,
    )
}

async fn expire(args: ExpireArgs, noun: &str, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let (body, outcome) = match (args.expiry, args.disable) {
        (_, true) => (json!({"disableExpiry": true}), "expiry disabled"),
        (Some(at), false) if at <= time::now() => (json!({ "expiry": at }), "expired"),
        (Some(at), false) => (json!({ "expiry": at }), "expiration updated"),
        (None, false) => (json!({}), "expired"),
    };
    let path = format!("/node/{}/expire", args.node.identifier);
    update(context, &path, body, &format!("{noun} {outcome}")).await
}

async fn delete(id: u64, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let answer = context.api()?.get(&format!("/node/{id}")).await?;
    let name = answer.get("node").text("givenName");
    if !context.confirm(
        &format!("Do you want to remove the node {name}?"),
        "Node not deleted",
    )? {
        return Ok(());
    }
    context.api()?.delete(&format!("/node/{id}")).await?;
    context.out.result(
        "Node deleted",
        &Value::object(&[("Result", "Node deleted")]),
    )
}

async fn backfill(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let question = "Assign missing IP addresses from the configured prefixes to all nodes, and \
                    remove addresses of an IP family without a prefix?";
    if !context.confirm(question, "Addresses not changed")? {
        return Ok(());
    }
    let answer = context
        .api()?
        .post("/node/backfillips?confirmed=true", json!({}))
        .await?;
    let mut lines = answer.texts("changes");
    lines.push("Node IPs backfilled successfully".to_owned());
    context.out.result(&lines.join("\n"), &answer)
}

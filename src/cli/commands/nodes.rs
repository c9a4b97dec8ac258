//! The `nodes` commands.

mod check;
mod edit;
mod filter;
mod list;
mod posture;
mod prune;
mod select;
mod show;
mod stolen;
mod update;

use std::net::Ipv4Addr;

use anyhow::ensure;
use clap::{Args, Subcommand};
use hydrascale_api_types::logins::REGISTER_NODE;
use hydrascale_api_types::nodes::{
    APPROVE_NODE, BACKFILL_NODE_IPS, DELETE_NODE, EXPIRE_NODE, ExpireRequest, GET_NODE, LIST_NODES,
    MOVE_NODE, MoveRequest, NodeResponse, RENAME_NODE, SET_APPROVED_ROUTES, SET_TAGS,
};
use hydrascale_api_types::v2::devices::{AddressRequest, KeyRequest, SET_IPV4, SET_KEY};
use hydrascale_api_types::{Call, Empty, NoBody};
use hydrascale_net::clock;
use hydrascale_types::Timestamp;
use serde::Serialize;

use super::attributes::{self, Group};
use super::undo::{RestoreArgs, deleted};
use super::{device_approval, users};
use crate::args::Spelling;
use crate::context::Context;
use crate::table::Table;
use crate::targets::for_each;
use crate::time;
use crate::value::Value;

pub use self::check::CheckArgs;
use self::edit::Edit;
pub use self::edit::{RoutesArgs, TagArgs};
pub use self::list::ListArgs;
pub(crate) use self::list::is_expired;
pub use self::posture::{ImportArgs, PostureCommand};
pub use self::prune::PruneArgs;
pub use self::select::{NodeArgs, NodesArgs};
pub(crate) use self::select::{find_filter, find_id, with_node_id};
pub(crate) use self::show::{Section, if_allowed};
pub use self::update::UpdateArgs;
pub use super::attributes::AttributesCommand;
pub use super::device_approval::ApprovalCommand;

/// The `nodes` commands.
#[derive(Debug, Subcommand)]
pub enum NodesCommand {
    /// List nodes
    List(ListArgs),
    /// Show the details of nodes; without a node, the same as `list`
    Show {
        /// Names, addresses or IDs of the nodes
        #[arg(conflicts_with_all = ["user", "namespace", "waiting", "columns", "tags", "Filter"])]
        node: Vec<String>,
        /// The node, as an alternative to the argument
        #[arg(short, long, value_name = "NODE", value_parser = crate::targets::parse_identifier)]
        #[arg(conflicts_with_all = ["node", "user", "namespace", "waiting", "columns", "tags", "Filter"])]
        identifier: Option<String>,
        /// Arguments of the list.
        #[command(flatten)]
        list: ListArgs,
    },
    /// List the advertised and approved routes of nodes
    ListRoutes {
        /// Show only the node with this name, address or ID
        node: Option<String>,
        /// The node, as an alternative to the argument
        #[arg(short, long, value_name = "NODE", value_parser = crate::targets::parse_identifier, conflicts_with = "node")]
        identifier: Option<String>,
    },
    /// Check that nodes have received all changes; fails if a connected node does not confirm that
    Check(CheckArgs),
    /// Register a pending node (deprecated: use auth register)
    Register(RegisterArgs),
    /// Expire the keys of nodes, now or later; an expired node must log in again
    Expire(ExpireArgs),
    /// Rename a node
    #[command(allow_missing_positional = true)]
    Rename {
        /// Node to change.
        #[command(flatten)]
        node: NodeArgs,
        /// New name, which must be a DNS label
        new_name: String,
    },
    /// Set the IPv4 address of a node; this closes its open IPv4 connections
    #[command(allow_missing_positional = true)]
    SetIp {
        /// Node to change.
        #[command(flatten)]
        node: NodeArgs,
        /// New address, which must be free and inside prefixes.v4
        ipv4: Ipv4Addr,
    },
    /// Move nodes to another user
    Move {
        /// Nodes to change.
        #[command(flatten)]
        nodes: NodesArgs,
        /// Name or ID of the new owner
        #[arg(short, long)]
        user: String,
    },
    /// Delete nodes; `nodes restore` can undo this for seven days
    Delete {
        /// Nodes to delete.
        #[command(flatten)]
        nodes: NodesArgs,
        /// Delete a lost or stolen device permanently and refuse its logins, even if its node is
        /// already deleted
        #[arg(long)]
        stolen: bool,
        /// Also revoke the pre-auth keys that the stolen device has used, without asking
        #[arg(long, requires = "stolen")]
        revoke_keys: bool,
    },
    /// List the deleted nodes that can be restored
    Deleted,
    /// Restore deleted nodes with their addresses, names, tags and routes
    Restore(RestoreArgs),
    /// Delete the nodes that have not been seen for some time
    ///
    /// Lists the nodes, and asks before it deletes them. A connected node is never deleted. The
    /// setting node.prune_after does this automatically.
    Prune(PruneArgs),
    /// Ask nodes to update Tailscale, in stages
    ///
    /// Starts with one node, and stops if a node does not come back. The routers of a subnet are
    /// updated one after another. Fails unless every chosen node was updated.
    Update(UpdateArgs),
    /// Add, remove or replace tags; for example, `nodes tag web tag:prod` adds a tag
    Tag(TagArgs),
    /// Approve nodes that are waiting for device approval
    Approve(NodesArgs),
    /// Choose whether new nodes need an administrator's approval
    #[command(subcommand)]
    Approval(ApprovalCommand),
    /// Add, remove or replace the approved routes of nodes
    ApproveRoutes(RoutesArgs),
    /// Manage the attributes that a node gets in addition to the policy's nodeAttrs
    #[command(subcommand)]
    Attributes(AttributesCommand),
    /// Manage the posture attributes and the serial numbers of nodes
    #[command(subcommand)]
    Posture(PostureCommand),
    /// Update the IP addresses of all nodes to the configured prefixes
    Backfillips,
}

/// Arguments of `nodes register`.
#[derive(Debug, Args)]
pub struct RegisterArgs {
    /// User who will own the node
    #[arg(short, long)]
    user: String,
    /// Registration key shown on the login page
    #[arg(short, long)]
    key: String,
}

/// Arguments of `nodes expire`.
#[derive(Debug, Args)]
pub struct ExpireArgs {
    #[command(flatten)]
    nodes: NodesArgs,
    /// When the key expires, such as 30d or 2027-01-31 [default: now]
    #[arg(short, long, value_name = "TIME", value_parser = parse_expiry)]
    expiry: Option<Timestamp>,
    /// Disable key expiry; overrides --expiry
    #[arg(short, long)]
    disable: bool,
    /// Re-enable key expiry; the key then expires after the tailnet's key lifetime
    #[arg(long, conflicts_with_all = ["expiry", "disable"])]
    enable: bool,
}

fn parse_expiry(text: &str) -> anyhow::Result<Timestamp> {
    ensure!(text != "never", "use --disable to turn off key expiry");
    time::parse_future(text)
}

/// Runs a command of this group.
pub async fn run(
    command: NodesCommand,
    spelling: Spelling,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let noun = match spelling {
        Spelling::Current => "Node",
        Spelling::Old => "Machine",
    };
    match command {
        NodesCommand::List(list) => list::run(list, spelling, context).await,
        NodesCommand::Show { mut node, identifier, list } => {
            node.extend(identifier);
            if node.is_empty() {
                return list::run(list, spelling, context).await;
            }
            for_each(node, context, async |node, context| show::run(&node, context).await).await
        }
        NodesCommand::ListRoutes { node, identifier } => {
            list_routes(node.or(identifier).as_deref(), context).await
        }
        NodesCommand::Check(args) => check::run(args, context).await,
        NodesCommand::Register(args) => register(args, noun, context).await,
        NodesCommand::Expire(args) => expire(args, noun, context).await,
        NodesCommand::Rename { node, new_name } => {
            let request = |id| (RENAME_NODE.call([&id, &new_name]), NoBody);
            update(node.text(), request, &format!("{noun} renamed"), context).await
        }
        NodesCommand::SetIp { node, ipv4 } => {
            let request = |id| (SET_IPV4.call([&id]), AddressRequest { ipv4 });
            update_device(node.text(), request, "Node address changed", context).await
        }
        NodesCommand::Move { nodes, user } => {
            let user = users::find_id(context.api()?, &user).await?;
            let request = |id| (MOVE_NODE.call([&id]), MoveRequest { user: Some(user.into()) });
            update_each(&nodes, request, "Node moved to another user", context).await
        }
        NodesCommand::Delete { nodes, stolen: true, revoke_keys } => {
            stolen::delete_each(&nodes, revoke_keys, context).await
        }
        NodesCommand::Delete { nodes, .. } => delete_each(&nodes, context).await,
        NodesCommand::Deleted => deleted::list_nodes(context).await,
        NodesCommand::Restore(args) => deleted::restore_nodes(args, context).await,
        NodesCommand::Prune(args) => prune::run(args, context).await,
        NodesCommand::Update(args) => update::run(args, context).await,
        NodesCommand::Tag(mut args) => {
            args.take_tags()?;
            let request = |id| (SET_TAGS.call([&id]), args.request());
            update_each(&args.nodes, request, &format!("{noun} updated"), context).await
        }
        NodesCommand::Approve(nodes) => {
            let request = |id| (APPROVE_NODE.call([&id]), NoBody);
            update_each(&nodes, request, "Node approved", context).await
        }
        NodesCommand::Approval(command) => device_approval::run(command, context).await,
        NodesCommand::ApproveRoutes(args) => approve_routes(args, context).await,
        NodesCommand::Attributes(command) => attributes::run(Group::Node, command, context).await,
        NodesCommand::Posture(command) => posture::run(command, context).await,
        NodesCommand::Backfillips => backfill(context).await,
    }
}

/// Changes a node by the call and the body that `request` returns.
async fn update<Q: Serialize>(
    node: &str,
    request: impl FnOnce(u64) -> (Call<Q, NodeResponse>, Q),
    sentence: &str,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let edit = Edit::begin(node, context).await?;
    let (call, body) = request(edit.id);
    let answer = context.api()?.send(call, &body).await?;
    edit.finish(&answer.node, sentence, context)
}

/// Like [`update`] for several nodes.
async fn update_each<Q: Serialize>(
    nodes: &NodesArgs,
    request: impl Fn(u64) -> (Call<Q, NodeResponse>, Q),
    sentence: &str,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let nodes = nodes.checked(context.api()?).await?;
    for_each(nodes, context, async |node, context| update(&node, &request, sentence, context).await)
        .await
}

/// Like [`update`] for a call of API v2, whose response is empty.
async fn update_device<Q: Serialize>(
    node: &str,
    request: impl FnOnce(u64) -> (Call<Q, Empty>, Q),
    sentence: &str,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let edit = Edit::begin(node, context).await?;
    let (call, body) = request(edit.id);
    context.api()?.send(call, &body).await?;
    let answer = context.api()?.call(GET_NODE.call([&edit.id])).await?;
    edit.finish(&answer.node, sentence, context)
}

async fn approve_routes(mut args: RoutesArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    args.take_routes()?;
    if !context.is_headscale() {
        args.require_routes()?;
    }
    let request = |id| (SET_APPROVED_ROUTES.call([&id]), args.request());
    update_each(&args.nodes, request, "Node updated", context).await
}

async fn list_routes(node: Option<&str>, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let id = find_filter(context.api()?, node).await?;
    let mut nodes = context.api()?.call(LIST_NODES.call([]).query("routes", true)).await?.nodes;
    nodes.retain(|node| {
        let lists = [&node.approved_routes, &node.available_routes, &node.subnet_routes];
        let has_routes = lists.iter().any(|list| !list.is_empty());
        has_routes && id.is_none_or(|id| node.id == id)
    });
    let mut table = Table::new(&["ID", "Hostname", "Approved", "Available", "Serving (Primary)"]);
    for node in &nodes {
        table.row([
            node.id.to_string().into(),
            node.given_name.as_str().into(),
            node.approved_routes.join("\n").into(),
            node.available_routes.join("\n").into(),
            node.subnet_routes.join("\n").into(),
        ]);
    }
    // Not `Output::list`: an empty result is an empty list in every version of headscale.
    let text = table.render(context.out.table_style());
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
    context.out.note("notice: nodes register is deprecated: use auth register");
    let user = users::parameter(context.api()?, args.user).await?;
    let call = REGISTER_NODE.call([]).query("user", user).query("key", args.key);
    let node = context.api()?.call(call).await?.node;
    let sentence = format!("{noun} {} registered", node.given_name);
    context.out.result(&sentence, &node)
}

async fn expire(args: ExpireArgs, noun: &str, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    if args.enable {
        let nodes = args.nodes.checked(context.api()?).await?;
        return for_each(nodes, context, async |node, context| {
            let request =
                |id: u64| (SET_KEY.call([&id]), KeyRequest { key_expiry_disabled: false });
            update_device(&node, request, "Node expiry enabled", context).await
        })
        .await;
    }
    let outcome = match args.expiry {
        _ if args.disable => "expiry disabled",
        Some(at) if at > clock::now() => "expiration updated",
        Some(_) | None => "expired",
    };
    let body = || ExpireRequest {
        expiry: args.expiry.filter(|_| !args.disable),
        disable_expiry: args.disable.then_some(true),
    };
    let request = |id| (EXPIRE_NODE.call([&id]), body());
    update_each(&args.nodes, request, &format!("{noun} {outcome}"), context).await
}

async fn delete_each(nodes: &NodesArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let nodes = nodes.checked(context.api()?).await?;
    for_each(nodes, context, async |node, context| delete(&node, context).await).await
}

async fn delete(node: &str, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let node = select::find(context.api()?, node).await?;
    let (id, name) = (node.id, node.given_name);
    let question = context.wording(
        format!("Delete node {name}?"),
        &format!("Do you want to remove the node {name}?"),
    );
    if !context.confirm(&question, "Node not deleted")? {
        return Ok(());
    }
    context.api()?.call(DELETE_NODE.call([&id])).await?;
    let sentence = context.wording(format!("Deleted node {name}"), "Node deleted");
    context.out.result(&sentence, &Value::object(&[("Result", "Node deleted")]))?;
    deleted::offer_node(id, &name, context).await
}

async fn backfill(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let question = "Assign missing IP addresses from the configured prefixes to all nodes, and \
                    remove addresses of an IP family without a prefix?";
    if !context.confirm(question, "Addresses not changed")? {
        return Ok(());
    }
    let call = BACKFILL_NODE_IPS.call([]).query("confirmed", true);
    let answer = context.api()?.call(call).await?;
    let mut lines = answer.changes.clone();
    lines.push("Node IPs backfilled successfully".to_owned());
    context.out.result(&lines.join("\n"), &answer)
}

//! The `nodes list` command, with the table of today's headscale and those of older versions.

use clap::Args;
use hydrascale_core::types::{MachineKey, NodeKey};

use crate::cli::args::Spelling;
use crate::cli::client::escape;
use crate::cli::context::Context;
use crate::cli::table::{Cell, Table};
use crate::cli::value::Value;
use crate::cli::{time, users};

#[derive(Debug, Args)]
pub(in crate::cli) struct ListArgs {
    /// Show only nodes of this user
    #[arg(short, long)]
    user: Option<String>,
    /// As --user, with the table of the headscale versions that had namespaces
    #[arg(short, long, hide = true, conflicts_with = "user")]
    namespace: Option<String>,
    /// Show only nodes that wait for device approval
    #[arg(long)]
    waiting: bool,
    /// Print the table of headscale 0.22 with its three columns of tags
    #[arg(short, long, hide = true)]
    tags: bool,
}

/// Header of a column, and the function that returns its cell for a node.
type Column = (&'static str, fn(&Value) -> Cell);

const ID: Column = ("ID", |node| node.text("id").into());
const HOSTNAME: Column = ("Hostname", |node| node.text("name").into());
const NAME: Column = ("Name", |node| node.text("givenName").into());
const MACHINE_KEY: Column = ("MachineKey", |node| {
    let key = node.text("machineKey").parse::<MachineKey>();
    key.map(|key| key.short()).unwrap_or_default().into()
});
const NODE_KEY: Column = ("NodeKey", |node| {
    let key = node.text("nodeKey").parse::<NodeKey>();
    key.map(|key| key.short()).unwrap_or_default().into()
});
const EPHEMERAL: Column = ("Ephemeral", |node| {
    node.get("preAuthKey").flag("ephemeral").into()
});
const LAST_SEEN: Column = ("Last seen", |node| time::shown(node, "lastSeen").into());
const EXPIRATION: Column = ("Expiration", |node| time::expiry(node, "expiry", "N/A"));
const EXPIRED: Column = ("Expired", |node| {
    let expired = time::of(node, "expiry").is_some_and(|at| at <= time::now());
    Cell::status(if expired { "yes" } else { "no" }, !expired)
});

const TODAY: &[Column] = &[
    ID,
    HOSTNAME,
    NAME,
    MACHINE_KEY,
    NODE_KEY,
    ("User", |node| node.get("user").text("name").into()),
    ("Tags", |node| node.texts("tags").join("\n").into()),
    ("IP addresses", |node| {
        node.texts("ipAddresses").join("\n").into()
    }),
    EPHEMERAL,
    LAST_SEEN,
    EXPIRATION,
    ("Connected", online),
    EXPIRED,
];

const VERSION_22: &[Column] = &[
    ID,
    HOSTNAME,
    NAME,
    MACHINE_KEY,
    NODE_KEY,
    ("User", |node| old_owner(node).text("name").into()),
    ("IP addresses", address_pair),
    EPHEMERAL,
    LAST_SEEN,
    EXPIRATION,
    ("Online", online),
    EXPIRED,
];

const WITH_NAMESPACES: &[Column] = &[
    ID,
    HOSTNAME,
    NAME,
    NODE_KEY,
    ("Namespace", |node| old_owner(node).text("name").into()),
    ("IP addresses", address_pair),
    EPHEMERAL,
    LAST_SEEN,
    ("Online", online),
    EXPIRED,
];

/// Columns of `--tags`. A node has only tags that were granted, so all of them count as forced.
const OLD_TAGS: &[Column] = &[
    ("ForcedTags", |node| node.texts("tags").join(",").into()),
    ("InvalidTags", |_| "".into()),
    ("ValidTags", |_| "".into()),
];

pub(super) async fn run(
    args: ListArgs,
    spelling: Spelling,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let old_columns = match (&args.namespace, args.tags, spelling) {
        (Some(_), _, _) => Some(WITH_NAMESPACES),
        (None, true, _) | (None, false, Spelling::Old) => Some(VERSION_22),
        (None, false, Spelling::Current) => None,
    };
    let user = args.namespace.or(args.user).filter(|it| !it.is_empty());
    let nodes = match (user.as_deref(), old_columns) {
        (Some(name), Some(_)) => {
            let id = users::find(context.api()?, None, Some(name))
                .await?
                .text("id");
            let mut nodes = fetch(None, args.waiting, context).await?;
            nodes.retain(|node| old_owner(node).text("id") == id);
            nodes
        }
        (user, _) => fetch(user, args.waiting, context).await?,
    };
    let tags = if args.tags { OLD_TAGS } else { &[] };
    let columns = [old_columns.unwrap_or(TODAY), tags].concat();
    let mut table = Table::new(&Vec::from_iter(columns.iter().map(|(header, _)| *header)));
    for node in &nodes {
        table.row(columns.iter().map(|(_, cell)| cell(node)));
    }
    table.optional_column("No access", &nodes, no_access_reason);
    context.out.list(&table, &Value::List(nodes))
}

async fn fetch(
    user: Option<&str>,
    waiting: bool,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<Vec<Value>> {
    let user = user.map(|user| format!("user={}", escape(user)));
    let waiting = waiting.then(|| "waiting=true".to_owned());
    let query = Vec::from_iter(user.into_iter().chain(waiting)).join("&");
    let answer = context.api()?.get(&format!("/node?{query}")).await?;
    Ok(answer.get("nodes").items().to_vec())
}

/// Returns the user under which older versions list a node. A tagged node kept its user there; here
/// only its pre-auth key names one.
fn old_owner(node: &Value) -> &Value {
    let key_owner = node.get("preAuthKey").get("user");
    if node.texts("tags").is_empty() || *key_owner == Value::Null {
        node.get("user")
    } else {
        key_owner
    }
}

/// Returns `IPv4, IPv6`. The comma is there even if one address is missing.
fn address_pair(node: &Value) -> Cell {
    let addresses = node.texts("ipAddresses");
    let of_family = |is_ipv6: bool| {
        let found = addresses.iter().find(|it| it.contains(':') == is_ipv6);
        found.map_or("", String::as_str)
    };
    format!("{}, {}", of_family(false), of_family(true)).into()
}

fn online(node: &Value) -> Cell {
    let online = node.flag("online");
    Cell::status(if online { "online" } else { "offline" }, online)
}

fn no_access_reason(node: &Value) -> String {
    let reason = node.get("user").text("suspensionReason");
    if !reason.is_empty() {
        format!("user suspended: {reason}")
    } else if node.flag("awaitsApproval") {
        "waits for approval".to_owned()
    } else {
        String::new()
    }
}

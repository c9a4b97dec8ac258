//! The `nodes list` command, with a narrow table, and the tables of headscale's versions.

use clap::{Args, ValueEnum};
use hydrascale_api_types::nodes::LIST_NODES;
use hydrascale_api_types::session::GET_SESSION;
use hydrascale_api_types::v2::devices::DeviceJson;
use hydrascale_api_types::{NodeJson, UserJson};
use hydrascale_net::clock;

use super::filter::Filter;
use crate::args::Spelling;
use crate::commands::users;
use crate::context::Context;
use crate::table::{Cell, Table, or_empty};
use crate::time;

/// Arguments of `nodes list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// Only nodes of the user with this name, email address or ID
    #[arg(short, long)]
    user: Option<String>,
    /// As --user, with the table of the headscale versions that had namespaces
    #[arg(short, long, hide = true, conflicts_with = "user")]
    namespace: Option<String>,
    /// Only nodes that are waiting for device approval
    #[arg(long)]
    waiting: bool,
    #[command(flatten)]
    filter: Filter,
    /// Print these columns, separated by commas
    #[arg(long, value_delimiter = ',', conflicts_with_all = ["wide", "tags", "namespace"])]
    columns: Vec<ColumnName>,
    /// Print headscale's table, which adds host names, keys and IPv6 addresses
    #[arg(short, long)]
    wide: bool,
    /// Print the table of headscale 0.22 with its three columns of tags
    #[arg(short, long, hide = true)]
    tags: bool,
}

/// Header of a column, and the function that returns its cell for a node.
type Column = (&'static str, fn(&NodeJson) -> Cell);

const ID: Column = ("ID", |node| node.id.to_string().into());
const HOSTNAME: Column = ("Hostname", |node| node.name.as_str().into());
const NAME: Column = ("Name", |node| node.given_name.as_str().into());
const MACHINE_KEY: Column = ("MachineKey", |node| node.machine_key.short().into());
const NODE_KEY: Column = ("NodeKey", |node| node.node_key.short().into());
const EPHEMERAL: Column = ("Ephemeral", |node| {
    let key = node.pre_auth_key.as_ref();
    key.is_some_and(|key| key.ephemeral).into()
});
const LAST_SEEN: Column = ("Last seen", |node| time::shown(node.last_seen).into());
const EXPIRATION: Column = ("Expiration", |node| time::expiry(node.expiry, "N/A"));
const EXPIRED: Column = ("Expired", |node| {
    let expired = is_expired(node);
    Cell::status(if expired { "yes" } else { "no" }, !expired)
});

const OWNER: Column = ("Owner", |node| match node.tags.as_slice() {
    [] => user_name(node.user.as_ref()),
    tags => tags.join("\n").into(),
});
const ADDRESS: Column = ("Address", |node| or_empty(node.ip_addresses.first()).into());
const ADDRESSES: Column = ("IP addresses", |node| node.ip_addresses.join("\n").into());
const STATUS: Column = ("Status", status);
const TAGS: Column = ("Tags", |node| node.tags.join("\n").into());
const EXPIRY_DAY: Column = ("Expiration", |node| {
    let time = time::shown(node.expiry);
    time.split_once(' ').map_or("never", |(day, _)| day).into()
});

const NARROW: &[Column] = &[ID, NAME, OWNER, ADDRESS, STATUS, LAST_SEEN, EXPIRY_DAY];

const OUTDATED: &[ColumnName] = {
    use ColumnName::{Id, Name, Os, Owner, Status, Version};
    &[Id, Name, Owner, Os, Version, Status]
};

/// Column that `--columns` can name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum ColumnName {
    Id,
    Name,
    Hostname,
    Owner,
    Tags,
    Address,
    Addresses,
    Status,
    LastSeen,
    Expiration,
    Created,
    Routes,
    Os,
    Version,
}

impl ColumnName {
    const fn needs_device(self) -> bool {
        matches!(self, Self::Os | Self::Version)
    }

    /// Returns the column; its cells are empty if they come from the device.
    fn column(self) -> Column {
        match self {
            Self::Id => ID,
            Self::Name => NAME,
            Self::Hostname => HOSTNAME,
            Self::Owner => OWNER,
            Self::Tags => TAGS,
            Self::Address => ADDRESS,
            Self::Addresses => ADDRESSES,
            Self::Status => STATUS,
            Self::LastSeen => LAST_SEEN,
            Self::Expiration => EXPIRY_DAY,
            Self::Created => ("Created", |node| time::shown(node.created_at).into()),
            Self::Routes => ("Approved routes", |node| node.approved_routes.join("\n").into()),
            Self::Os => ("OS", |_| "".into()),
            Self::Version => ("Version", |_| "".into()),
        }
    }

    fn cell(self, node: &NodeJson, device: Option<&DeviceJson>) -> Cell {
        match (self, device) {
            (Self::Os, Some(device)) => device.os.as_str().into(),
            (Self::Version, Some(device)) => device.client_version.as_str().into(),
            _ => self.column().1(node),
        }
    }
}

const TODAY: &[Column] = &[
    ID,
    HOSTNAME,
    NAME,
    MACHINE_KEY,
    NODE_KEY,
    ("User", |node| user_name(node.user.as_ref())),
    TAGS,
    ADDRESSES,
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
    ("User", |node| user_name(old_owner(node))),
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
    ("Namespace", |node| user_name(old_owner(node))),
    ("IP addresses", address_pair),
    EPHEMERAL,
    LAST_SEEN,
    ("Online", online),
    EXPIRED,
];

/// Columns of `--tags`. A node has only tags that were granted, so all of them count as forced.
const OLD_TAGS: &[Column] = &[
    ("ForcedTags", |node| node.tags.join(",").into()),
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
    let user = args.namespace.or(args.user).filter(|name| !name.is_empty());
    let nodes = match (user.as_deref(), old_columns) {
        (Some(name), Some(_)) => {
            let id = users::find_any(context.api()?, name).await?.id;
            let mut nodes = fetch(None, args.waiting, context).await?;
            nodes.retain(|node| old_owner(node).is_some_and(|user| user.id == id));
            nodes
        }
        (Some(text), None) => match users::find_if_allowed(context.api()?, text).await? {
            // The API filters by name, which a user may lack or share.
            Some(user) if user.name != text || text.contains('@') => {
                let mut nodes = fetch(None, args.waiting, context).await?;
                nodes.retain(|node| {
                    node.tags.is_empty() && node.user.as_ref().is_some_and(|own| own.id == user.id)
                });
                nodes
            }
            Some(_) | None => fetch(Some(text), args.waiting, context).await?,
        },
        (None, _) => fetch(None, args.waiting, context).await?,
    };
    let is_narrow = old_columns.is_none() && !args.wide && !context.is_headscale();
    let columns = match args.columns.as_slice() {
        [] if is_narrow && args.filter.outdated && reads_devices(context).await? => OUTDATED,
        columns => columns,
    };
    let needs_devices = columns.iter().any(|column| column.needs_device());
    let (nodes, devices) = args.filter.apply(nodes, needs_devices, context).await?;
    let device = |node: &NodeJson| devices.get(&node.id.to_string());
    if !columns.is_empty() {
        context.out.widen_tables();
        let mut table = Table::new(&Vec::from_iter(columns.iter().map(|column| column.column().0)));
        for node in &nodes {
            table.row(columns.iter().map(|column| column.cell(node, device(node))));
        }
        return context.out.list(&table, &nodes);
    }
    if is_narrow {
        return context.out.list(&narrow_table(&nodes), &nodes);
    }
    context.out.widen_tables();
    let tags = if args.tags { OLD_TAGS } else { &[] };
    let mut table = table(&[old_columns.unwrap_or(TODAY), tags].concat(), &nodes);
    table.optional_column("No access", &nodes, no_access_reason);
    context.out.list(&table, &nodes)
}

/// Returns false for a key that is limited to users or tags, which cannot read the devices of API v2.
async fn reads_devices(context: &mut Context<'_, '_>) -> anyhow::Result<bool> {
    Ok(context.api()?.call(GET_SESSION.call([])).await?.limited_to.is_empty())
}

fn table(columns: &[Column], nodes: &[NodeJson]) -> Table {
    let mut table = Table::new(&Vec::from_iter(columns.iter().map(|(header, _)| *header)));
    for node in nodes {
        table.row(columns.iter().map(|(_, cell)| cell(node)));
    }
    table
}

pub(super) fn narrow_table(nodes: &[NodeJson]) -> Table {
    table(NARROW, nodes)
}

pub(super) async fn fetch(
    user: Option<&str>,
    waiting: bool,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<Vec<NodeJson>> {
    let call = LIST_NODES
        .call([])
        .optional_query("user", user)
        .optional_query("waiting", waiting.then_some(true));
    Ok(context.api()?.call(call).await?.nodes)
}

fn user_name(user: Option<&UserJson>) -> Cell {
    user.map_or("", |user| &user.name).into()
}

/// Returns the user under which older versions list a node. A tagged node kept its user there; here
/// only its pre-auth key names one.
fn old_owner(node: &NodeJson) -> Option<&UserJson> {
    let key = node.pre_auth_key.as_ref().filter(|_| !node.tags.is_empty());
    key.and_then(|key| key.user.as_ref()).or(node.user.as_ref())
}

/// Returns `IPv4, IPv6`. The comma is there even if one address is missing.
fn address_pair(node: &NodeJson) -> Cell {
    let addresses = &node.ip_addresses;
    let of_family = |is_ipv6: bool| {
        let found = addresses.iter().find(|address| address.contains(':') == is_ipv6);
        found.map_or("", String::as_str)
    };
    format!("{}, {}", of_family(false), of_family(true)).into()
}

fn online(node: &NodeJson) -> Cell {
    let online = node.online;
    Cell::status(if online { "online" } else { "offline" }, online)
}

pub(crate) fn is_expired(node: &NodeJson) -> bool {
    node.expiry.is_some_and(|at| !at.is_go_zero() && at <= clock::now())
}

/// Returns whether the node is connected, followed by the reasons for which it has no access.
pub(super) fn states(node: &NodeJson) -> Vec<String> {
    let mut states = vec![if node.online { "online" } else { "offline" }.to_owned()];
    states.extend(is_expired(node).then(|| "expired".to_owned()));
    states.extend(Some(no_access_reason(node)).filter(|reason| !reason.is_empty()));
    states
}

fn status(node: &NodeJson) -> Cell {
    let states = states(node);
    Cell::status(states.join("\n"), states == ["online"])
}

/// Returns the reason for which the node's user is suspended.
pub(super) fn suspension(node: &NodeJson) -> Option<&String> {
    node.user.as_ref()?.suspension_reason.as_ref()
}

fn no_access_reason(node: &NodeJson) -> String {
    if let Some(reason) = suspension(node) {
        format!("user suspended: {reason}")
    } else if node.awaits_approval {
        "waiting for approval".to_owned()
    } else {
        String::new()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::table::TableStyle;

    fn node(name: &str, tag: &str, address: &str) -> NodeJson {
        let key = |kind: &str| format!("{kind}:{}", "1".repeat(64));
        let time = "2020-01-31T12:00:00Z";
        let node = json!({
            "id": "100000", "name": name, "givenName": name, "tags": [tag],
            "machineKey": key("mkey"), "nodeKey": key("nodekey"), "discoKey": key("discokey"),
            "ipAddresses": [address], "lastSeen": time, "expiry": time, "createdAt": time,
            "registerMethod": "REGISTER_METHOD_CLI", "online": false,
            "approvedRoutes": [], "availableRoutes": [], "subnetRoutes": [],
        });
        serde_json::from_value(node).unwrap()
    }

    #[test]
    fn the_narrow_table_fits_120_columns_even_with_long_names() {
        let usual = node("ip-10-120-130-140-eu-west", "tag:production", "100.100.200.200");
        assert_eq!(
            narrow_table(&[usual]).render(TableStyle::default()).lines().nth(1).unwrap(),
            "100000 | ip-10-120-130-140-eu-west | tag:production | 100.100.200.200 | offline | \
             2020-01-31 12:00:00 UTC | 2020-01-31"
        );
        let address = "fd7a:115c:a1e0:1111:2222:3333:4444:5555";
        let mut long = node(&"n".repeat(63), &"t".repeat(100), address);
        long.awaits_approval = true;
        let text = narrow_table(&[long]).render(TableStyle::default());
        assert!(text.lines().all(|line| line.len() <= 120), "{text}");
        assert!(text.contains(address), "{text}");
    }
}

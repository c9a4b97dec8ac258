//! The `routes` commands of headscale up to 0.25, in which each route of a node has an id.
//!
//! Routes are stored as two lists in their node, so an id is an encoding of the node's id and the
//! prefix.

use anyhow::Context as _;
use clap::{Args, Subcommand};
use ipnet::IpNet;
use serde_json::json;

use super::context::Context;
use super::table::Table;
use super::value::Value;

/// Ids from this number on are rounded by programs that read JSON numbers as floating point.
const EXACT_NUMBERS_END: u128 = 1 << 53;
/// Factor of the node's id in a short route id: ten digits are left for the prefix.
const NODE_FACTOR: u128 = 10_000_000_000;

#[derive(Debug, Subcommand)]
pub(super) enum RoutesCommand {
    /// List advertised and approved routes with their ids
    #[command(visible_aliases = ["ls", "show"])]
    List {
        /// Show only routes of the node with this id
        #[arg(short, long)]
        identifier: Option<u64>,
    },
    /// Approve a route; the two routes of an exit node are approved together
    Enable(RouteArgs),
    /// Withdraw the approval of a route
    Disable(RouteArgs),
    /// Withdraw the approval of a route; it stays listed while its node advertises it
    Delete(RouteArgs),
}

#[derive(Debug, Args)]
pub(super) struct RouteArgs {
    /// Id of the route, as shown by `routes list`
    #[arg(short, long, value_name = "ID")]
    route: String,
}

/// Prefix that a node advertises, or that is approved for it.
struct Route<'a> {
    id: String,
    node: &'a Value,
    prefix: IpNet,
}

pub(super) async fn run(
    command: RoutesCommand,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let answer = context.api()?.get("/node").await?;
    let routes = answer.get("nodes").items().iter().flat_map(Route::of);
    let routes: Vec<Route<'_>> = routes.collect();
    match command {
        RoutesCommand::List { identifier } => list(routes, identifier, context).await,
        RoutesCommand::Enable(args) => set_approved(find(&routes, &args)?, true, context).await,
        RoutesCommand::Disable(args) => set_approved(find(&routes, &args)?, false, context).await,
        RoutesCommand::Delete(args) => {
            let route = find(&routes, &args)?;
            set_approved(route, false, context).await?;
            if route.is_in("availableRoutes") {
                context.out.note(&format!(
                    "notice: {} is not approved, but stays listed while node {} advertises it",
                    route.prefix,
                    route.node.text("givenName")
                ));
            }
            Ok(())
        }
    }
}

async fn list(
    mut routes: Vec<Route<'_>>,
    node: Option<u64>,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    if let Some(id) = node.filter(|id| *id != 0) {
        // An unknown node is an error, unlike a node without routes.
        context.api()?.get(&format!("/node/{id}")).await?;
        routes.retain(|route| route.node.text("id") == id.to_string());
    }
    let mut table = Table::new(&[
        "ID",
        "Machine",
        "Prefix",
        "Advertised",
        "Enabled",
        "Primary",
    ]);
    for route in &routes {
        table.row([
            route.id.as_str().into(),
            route.node.text("givenName").into(),
            route.prefix.to_string().into(),
            route.is_in("availableRoutes").into(),
            route.is_in("approvedRoutes").into(),
            match is_exit(route.prefix) {
                true => "-".into(),
                false => route.is_primary().into(),
            },
        ]);
    }
    let values = routes.iter().map(Route::to_value).collect();
    context.out.list(&table, &Value::List(values))
}

fn find<'a, 'b>(routes: &'a [Route<'b>], args: &RouteArgs) -> anyhow::Result<&'a Route<'b>> {
    let id = &args.route;
    let unknown = || {
        format!("there is no route {id:?}: see `routes list`; ids differ from those of headscale")
    };
    let found = routes.iter().find(|route| route.id == *id);
    found.with_context(unknown)
}

/// Replaces the approved routes of the route's node. Prints nothing as text, as headscale does.
async fn set_approved(
    route: &Route<'_>,
    is_approved: bool,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let mut approved = prefixes(route.node, "approvedRoutes");
    // The API approves both exit routes if the list has one of them.
    approved.retain(|other| *other != route.prefix && !(is_exit(*other) && is_exit(route.prefix)));
    approved.extend(is_approved.then_some(route.prefix));
    let path = format!("/node/{}/approve_routes", route.node.text("id"));
    let body = json!({ "routes": approved });
    context.api()?.post(&path, body).await?;
    context.out.text_or("", &Value::object(&[]))
}

impl<'a> Route<'a> {
    /// Returns the routes of a node, ordered by prefix.
    fn of(node: &'a Value) -> Vec<Self> {
        let Ok(node_id) = node.text("id").parse() else {
            return Vec::new();
        };
        let mut all = prefixes(node, "availableRoutes");
        all.extend(prefixes(node, "approvedRoutes"));
        all.sort();
        all.dedup();
        let route = |prefix| Self {
            id: route_id(node_id, prefix),
            node,
            prefix,
        };
        all.into_iter().map(route).collect()
    }

    fn is_in(&self, list: &str) -> bool {
        prefixes(self.node, list).contains(&self.prefix)
    }

    fn is_primary(&self) -> bool {
        !is_exit(self.prefix) && self.is_in("subnetRoutes")
    }

    /// Returns the route as headscale prints it. The node is `machine` in 0.22 and `node` later.
    fn to_value(&self) -> Value {
        let members = [
            ("id", Value::String(self.id.clone())),
            ("machine", self.node.clone()),
            ("node", self.node.clone()),
            ("prefix", Value::String(self.prefix.to_string())),
            ("advertised", Value::Bool(self.is_in("availableRoutes"))),
            ("enabled", Value::Bool(self.is_in("approvedRoutes"))),
            ("isPrimary", Value::Bool(self.is_primary())),
        ];
        Value::Map(members.map(|(name, it)| (name.to_owned(), it)).into())
    }
}

fn prefixes(node: &Value, list: &str) -> Vec<IpNet> {
    let texts = node.texts(list);
    texts.iter().filter_map(|text| text.parse().ok()).collect()
}

fn is_exit(prefix: IpNet) -> bool {
    prefix.prefix_len() == 0
}

/// Returns the decimal id of a route. No two routes have the same one.
///
/// The short form is the node's id and ten digits: a one followed by the network bits of an IPv4
/// prefix, or zero for `::/0`. Other routes have the long form, with 43 digits for the prefix. It
/// exceeds 64 bits, so JSON has it as a string.
fn route_id(node: u64, prefix: IpNet) -> String {
    let length = prefix.prefix_len();
    let (family, address, code) = match prefix.trunc() {
        IpNet::V4(net) => {
            let address = u128::from(net.addr().to_bits());
            (4, address, Some(((1 << 32) | address) >> (32 - length)))
        }
        IpNet::V6(net) => (6, net.addr().to_bits(), (length == 0).then_some(0)),
    };
    match code.map(|code| u128::from(node) * NODE_FACTOR + code) {
        Some(short) if short < EXACT_NUMBERS_END => short.to_string(),
        Some(_) | None => format!("{node}{family}{address:039}{length:03}"),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn ids_never_change() {
        for (node, prefix, id) in [
            (3, "::/0", "30000000000"),
            (3, "0.0.0.0/0", "30000000001"),
            (3, "10.9.0.0/16", "30000068105"),
            (3, "255.255.255.255/32", "38589934591"),
            (3, "::1/128", "36000000000000000000000000000000000000001128"),
            (
                900_720,
                "0.0.0.0/0",
                "9007204000000000000000000000000000000000000000000",
            ),
        ] {
            assert_eq!(route_id(node, prefix.parse().unwrap()), id, "{prefix}");
        }
    }

    #[test]
    fn no_two_routes_have_the_same_id() {
        let mut seen = BTreeMap::new();
        for node in [1, 2, 10, 14, 16, 900_719, 900_720, u64::MAX] {
            for address in ["0.0.0.0", "255.255.255.255", "::", "::ffff:ffff", "fd00::1"] {
                let lengths = 0..=128;
                for prefix in lengths.flat_map(|it| IpNet::new(address.parse().unwrap(), it)) {
                    let route = (node, prefix.trunc());
                    let first = seen.entry(route_id(node, prefix)).or_insert(route);
                    assert_eq!(*first, route);
                }
            }
        }
    }
}

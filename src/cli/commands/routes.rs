//! The `routes` commands of headscale up to 0.25, in which each route of a node has an id.
//!
//! Routes are stored as two lists in their node, so an id is an encoding of the node's id and the
//! prefix.

use std::collections::BTreeSet;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use hydrascale_api_types::NodeJson;
use hydrascale_api_types::nodes::{GET_NODE, LIST_NODES, RoutesRequest, SET_APPROVED_ROUTES};
use ipnet::IpNet;
use serde::Serialize;

use super::nodes;
use crate::context::Context;
use crate::table::Table;
use crate::value::Value;

/// Ids from this number on are rounded by programs that read JSON numbers as floating point.
const EXACT_NUMBERS_END: u128 = 1 << 53;
/// Factor of the node's id in a short route id: ten digits are left for the prefix.
const NODE_FACTOR: u128 = 10_000_000_000;

/// The `routes` commands.
#[derive(Debug, Subcommand)]
pub enum RoutesCommand {
    /// List advertised and approved routes with their ids
    #[command(visible_aliases = ["ls", "show"])]
    List {
        /// Show only routes of the node with this name, address or id
        #[arg(short, long, value_name = "NODE")]
        identifier: Option<String>,
    },
    /// Approve a route; the two routes of an exit node are approved together
    Enable(RouteArgs),
    /// Withdraw the approval of a route
    Disable(RouteArgs),
    /// Withdraw the approval of a route; it stays listed while its node advertises it
    Delete(RouteArgs),
}

/// Selection of a route.
#[derive(Debug, Args)]
pub struct RouteArgs {
    /// Id of the route, as shown by `routes list`
    #[arg(short, long, value_name = "ID")]
    route: String,
}

/// Prefix that a node advertises, or that is approved for it, as headscale prints it.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Route<'a> {
    id: String,
    /// The node, under its name in headscale 0.22.
    machine: &'a NodeJson,
    node: &'a NodeJson,
    prefix: IpNet,
    advertised: bool,
    enabled: bool,
    is_primary: bool,
}

/// Runs a command of this group.
pub async fn run(command: RoutesCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let answer = context.api()?.call(LIST_NODES.call([])).await?;
    let routes: Vec<Route<'_>> = answer.nodes.iter().flat_map(Route::of).collect();
    match command {
        RoutesCommand::List { identifier } => list(routes, identifier, context).await,
        RoutesCommand::Enable(args) => set_approved(find(&routes, &args)?, true, context).await,
        RoutesCommand::Disable(args) => set_approved(find(&routes, &args)?, false, context).await,
        RoutesCommand::Delete(args) => {
            let route = find(&routes, &args)?;
            set_approved(route, false, context).await?;
            if route.advertised {
                context.out.note(&format!(
                    "notice: {} is not approved, but stays listed while node {} advertises it",
                    route.prefix, route.node.given_name
                ));
            }
            Ok(())
        }
    }
}

async fn list(
    mut routes: Vec<Route<'_>>,
    node: Option<String>,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    if let Some(id) = nodes::find_filter(context.api()?, node.as_deref()).await? {
        // An unknown node is an error, unlike a node without routes.
        context.api()?.call(GET_NODE.call([&id])).await?;
        routes.retain(|route| route.node.id == id);
    }
    let mut table = Table::new(&["ID", "Machine", "Prefix", "Advertised", "Enabled", "Primary"]);
    for route in &routes {
        table.row([
            route.id.as_str().into(),
            route.node.given_name.as_str().into(),
            route.prefix.to_string().into(),
            route.advertised.into(),
            route.enabled.into(),
            match is_exit(route.prefix) {
                true => "-".into(),
                false => route.is_primary.into(),
            },
        ]);
    }
    context.out.list(&table, &routes)
}

fn find<'a, 'b>(routes: &'a [Route<'b>], args: &RouteArgs) -> anyhow::Result<&'a Route<'b>> {
    let id = &args.route;
    let unknown = || {
        format!("there is no route {id:?}: see `routes list`; headscale's ids are not valid here")
    };
    let found = routes.iter().find(|route| route.id == *id);
    found.with_context(unknown)
}

/// Approves or withdraws one route. Prints nothing as text, as headscale does.
async fn set_approved(
    route: &Route<'_>,
    is_approved: bool,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let mut body = RoutesRequest::default();
    match is_approved {
        true => body.add.push(route.prefix.to_string()),
        false => body.remove.push(route.prefix.to_string()),
    }
    let call = SET_APPROVED_ROUTES.call([&route.node.id]);
    context.api()?.send(call, &body).await?;
    context.out.text_or("", &Value::object(&[]))
}

impl<'a> Route<'a> {
    /// Returns the routes of a node, ordered by prefix.
    fn of(node: &'a NodeJson) -> Vec<Self> {
        let advertised = prefixes(&node.available_routes);
        let approved = prefixes(&node.approved_routes);
        let served = prefixes(&node.subnet_routes);
        let all: BTreeSet<&IpNet> = advertised.iter().chain(&approved).collect();
        let route = |prefix: &IpNet| Self {
            id: route_id(node.id, *prefix),
            machine: node,
            node,
            prefix: *prefix,
            advertised: advertised.contains(prefix),
            enabled: approved.contains(prefix),
            is_primary: !is_exit(*prefix) && served.contains(prefix),
        };
        all.into_iter().map(route).collect()
    }
}

fn prefixes(texts: &[String]) -> Vec<IpNet> {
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
            (900_720, "0.0.0.0/0", "9007204000000000000000000000000000000000000000000"),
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
                for prefix in
                    lengths.flat_map(|length| IpNet::new(address.parse().unwrap(), length))
                {
                    let route = (node, prefix.trunc());
                    let first = seen.entry(route_id(node, prefix)).or_insert(route);
                    assert_eq!(*first, route);
                }
            }
        }
    }
}

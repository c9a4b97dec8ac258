//! The `routes` commands. As in headscale up to 0.25, each route of a node also has an ID.
//!
//! Routes are stored as two lists in their node, so an id is an encoding of the node's id and the
//! prefix.

use std::collections::BTreeSet;

use anyhow::{Context as _, bail};
use clap::{Args, Subcommand};
use hydrascale_api_types::NodeJson;
use hydrascale_api_types::nodes::{LIST_NODES, RoutesRequest, SET_APPROVED_ROUTES};
use ipnet::IpNet;
use serde::Serialize;

use super::nodes;
use crate::client::ApiClient;
use crate::context::Context;
use crate::table::Table;
use crate::targets::{Target, for_each};
use crate::value::Value;

/// Ids from this number on are rounded by programs that read JSON numbers as floating point.
const EXACT_NUMBERS_END: u128 = 1 << 53;
/// Factor of the node's id in a short route id: ten digits are left for the prefix.
const NODE_FACTOR: u128 = 10_000_000_000;

/// The `routes` commands.
#[derive(Debug, Subcommand)]
pub enum RoutesCommand {
    /// List advertised and approved routes
    List {
        /// Show only routes of the node with this name, address or ID
        node: Option<String>,
        /// The node, as an alternative to the argument
        #[arg(short, long, value_name = "NODE", value_parser = crate::targets::parse_identifier, conflicts_with = "node")]
        identifier: Option<String>,
    },
    /// Approve subnet routes or an exit node
    Approve(RouteArgs),
    /// Revoke the approval of subnet routes or an exit node
    Revoke(RouteArgs),
    /// Same as `revoke`; a route is still listed while its node advertises it
    Delete(RouteArgs),
}

/// Selection of routes.
#[derive(Debug, Args)]
pub struct RouteArgs {
    /// A node followed by its prefixes, or route IDs from `routes list --wide`
    #[arg(value_name = "ROUTE", required_unless_present_any = ["route", "node"])]
    words: Vec<String>,
    /// Select the node's exit routes, 0.0.0.0/0 and ::/0
    #[arg(long)]
    exit_node: bool,
    /// The node, as an alternative to the argument
    #[arg(long)]
    node: Option<String>,
    /// A prefix or a route ID, as an alternative to the argument
    #[arg(short, long)]
    route: Option<String>,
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

impl Target for &Route<'_> {
    fn error_label(&self) -> String {
        format!("{} on {}", self.prefix, self.node.given_name)
    }
}

/// Runs a command of this group.
pub async fn run(command: RoutesCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let answer = context.api()?.call(LIST_NODES.call([]).query("routes", true)).await?;
    let routes: Vec<Route<'_>> = answer.nodes.iter().flat_map(Route::of).collect();
    let (args, is_approved, is_deletion) = match command {
        RoutesCommand::List { node, identifier } => {
            return list(routes, node.or(identifier), context).await;
        }
        RoutesCommand::Approve(args) => (args, true, false),
        RoutesCommand::Revoke(args) => (args, false, false),
        RoutesCommand::Delete(args) => (args, false, true),
    };
    let selected = select(&routes, args, context.api()?).await?;
    for_each(selected, context, async |route, context| {
        set_approved(route, is_approved, context).await?;
        if is_deletion && route.advertised {
            context.out.note(&format!(
                "notice: {} is not approved, but stays listed while node {} advertises it",
                route.prefix, route.node.given_name
            ));
        }
        Ok(())
    })
    .await
}

async fn list(
    mut routes: Vec<Route<'_>>,
    node: Option<String>,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    if let Some(id) = nodes::find_filter(context.api()?, node.as_deref()).await? {
        routes.retain(|route| route.node.id == id);
    }
    let (owner, approved) =
        if context.is_headscale() { ("Machine", "Enabled") } else { ("Node", "Approved") };
    let mut table = Table::new(&["ID", owner, "Prefix", "Advertised", approved, "Primary"]);
    if !context.is_headscale() {
        table.wide_only(&["ID"]);
    }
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

/// Returns the routes that the arguments name. A prefix needs its node: any node can advertise it.
async fn select<'a, 'b>(
    routes: &'a [Route<'b>],
    args: RouteArgs,
    api: &ApiClient,
) -> anyhow::Result<Vec<&'a Route<'b>>> {
    let words =
        args.words.iter().chain(&args.route).flat_map(|word| word.split(',')).map(str::trim);
    let (mut wanted, mut others): (Vec<&str>, Vec<&str>) =
        words.partition(|word| word.contains('/'));
    wanted.extend(args.exit_node.then_some("0.0.0.0/0"));
    if wanted.is_empty() && args.node.is_none() {
        return others.into_iter().map(|id| find(routes, id)).collect();
    }
    others.extend(args.node.as_deref());
    let ([node], [_, ..]) = (others.as_slice(), wanted.as_slice()) else {
        bail!("name one node and its routes, such as `router 10.0.0.0/24` or `router --exit-node`");
    };
    let id = nodes::find_id(api, node).await?;
    let mut selected = Vec::new();
    for text in wanted {
        let prefix = text.parse::<IpNet>().ok();
        let found = routes.iter().find(|route| route.node.id == id && Some(route.prefix) == prefix);
        let unknown = || match prefix.is_some_and(is_exit) {
            true => format!(
                "node {node} does not advertise an exit node: run \
                 `tailscale set --advertise-exit-node` on it"
            ),
            false => format!("node {node} does not advertise {text}: see `routes list {node}`"),
        };
        selected.push(found.with_context(unknown)?);
    }
    Ok(selected)
}

fn find<'a, 'b>(routes: &'a [Route<'b>], id: &str) -> anyhow::Result<&'a Route<'b>> {
    routes.iter().find(|route| route.id == id).with_context(|| {
        let choices: BTreeSet<String> = routes
            .iter()
            .filter(|route| route.node.given_name == id)
            .map(|route| match is_exit(route.prefix) {
                true => "--exit-node".to_owned(),
                false => route.prefix.to_string(),
            })
            .collect();
        if !choices.is_empty() {
            let list = Vec::from_iter(choices).join(" ");
            return format!("no route given for node {id}: add one or more of {list}");
        }
        format!(
            "there is no route {id:?}: name a node and a prefix, or use an ID from \
             `routes list --wide`; IDs from headscale are not valid here"
        )
    })
}

/// Approves or revokes one route. headscale prints no text for this.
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
    let verb = if is_approved { "Approved" } else { "Revoked" };
    let node = &route.node.given_name;
    let text = match is_exit(route.prefix) {
        true => format!("{verb} exit node {node}\n"),
        false => format!("{verb} route {} on node {node}\n", route.prefix),
    };
    let text = context.wording(text, "");
    context.out.text_or(&text, &Value::object(&[]))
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

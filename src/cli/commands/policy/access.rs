//! The commands `policy access` and `policy preview`.

use std::collections::BTreeMap;

use hydrascale_api_types::nodes::LIST_NODES;
use hydrascale_api_types::policy::{LIST_ACCESS, PREVIEW_POLICY, PolicyRequest};
use hydrascale_policy::explain::{AccessEnd, AccessEntry, AccessList, Owners};
use hydrascale_state::POLICY_BYTES_MAX;

use super::check_time;
use crate::client::ApiClient;
use crate::context::Context;
use crate::effects;
use crate::table::Table;

/// Maximum number of hosts that a cell names: a selector can have thousands.
const HOSTS_MAX: usize = 3;

const INCOMPLETE: &str = "warning: the policy is too large to evaluate; the result is not reliable";

/// Names of nodes by their ids.
type Names = BTreeMap<String, String>;

pub(super) async fn list(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let api = evaluating_client(context)?;
    let list = api.call(LIST_ACCESS.call([])).await?.0;
    if !list.complete {
        context.out.note(INCOMPLETE);
    }
    let text = table(&list, &names(&api).await).render(context.out.table_style());
    context.out.result(&text, &list)
}

pub(super) async fn preview(policy: String, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let body = PolicyRequest { policy, ..PolicyRequest::default() };
    let api = evaluating_client(context)?;
    let preview = api.send(PREVIEW_POLICY.call([]), &body).await?;
    let text = effects::render(&preview.dry_run);
    context.warn(&preview.warnings);
    context.out.result(&text, &preview)
}

/// Returns a client that waits for the evaluation of the current policy, whose size is unknown.
fn evaluating_client(context: &mut Context<'_, '_>) -> anyhow::Result<ApiClient> {
    Ok(context.api()?.waiting_longer(check_time(POLICY_BYTES_MAX)))
}

/// Returns no names if the nodes cannot be listed, as with a key for the policy alone.
async fn names(api: &ApiClient) -> Names {
    let answer = api.call(LIST_NODES.call([])).await;
    let nodes = answer.into_iter().flat_map(|response| response.nodes);
    nodes.map(|node| (node.id.to_string(), node.given_name)).collect()
}

fn table(list: &AccessList, names: &Names) -> Table {
    let mut table = Table::new(&["From", "To", "Ports", "Rule"]);
    for entry in &list.entries {
        let rule = match entry.line {
            0 => "default".to_owned(),
            line => format!("line {line}"),
        };
        table.row([
            describe(&entry.src, list, names).into(),
            describe(&entry.dst, list, names).into(),
            entry.services.join(", ").into(),
            rule.into(),
        ]);
    }
    table.optional_column("Condition", &list.entries, condition);
    table
}

fn condition(entry: &AccessEntry) -> String {
    let owners = match entry.owners {
        Owners::Any => None,
        Owners::Same => Some("only nodes of the same user".to_owned()),
        Owners::Other => Some("except nodes of the same user".to_owned()),
    };
    let postures = Some(entry.postures.join(" or "))
        .filter(|names| !names.is_empty())
        .map(|names| format!("only sources that meet {names}"));
    Vec::from_iter(postures.into_iter().chain(owners)).join("; ")
}

/// Returns the selector with its first nodes and networks.
fn describe(end: &AccessEnd, list: &AccessList, names: &Names) -> String {
    let Some(hosts) = list.hosts.get(end.hosts) else {
        return end.selector.clone();
    };
    let name = |id: &String| names.get(id).map_or_else(|| format!("node {id}"), String::clone);
    let networks = hosts.networks.iter().cloned();
    let all = hosts.nodes.iter().map(name).chain(networks);
    let first = all.take(HOSTS_MAX).collect::<Vec<_>>().join(", ");
    match (hosts.nodes.len() + hosts.networks.len()).saturating_sub(HOSTS_MAX) {
        0 => format!("{} ({first})", end.selector),
        more => format!("{} ({first} and {more} more)", end.selector),
    }
}

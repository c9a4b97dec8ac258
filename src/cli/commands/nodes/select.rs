//! Selection of a node by its name, an address or its id.

use std::collections::BTreeSet;

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use hydrascale_api_types::NodeJson;
use hydrascale_api_types::nodes::{GET_NODE, LIST_NODES};
use hydrascale_api_types::undo::LIST_DELETED_NODES;

use crate::client::ApiClient;
use crate::commands::undo::deleted::{node_ids, only_id};
use crate::targets::{Reference, named_by};

/// Selection of a node.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct NodeArgs {
    /// Name, address or ID of the node
    node: Option<String>,
    /// The node, as an alternative to the argument
    #[arg(short, long, value_name = "NODE", value_parser = crate::targets::parse_identifier)]
    identifier: Option<String>,
}

impl NodeArgs {
    pub(crate) fn text(&self) -> &str {
        self.node.as_deref().or(self.identifier.as_deref()).unwrap_or_default()
    }
}

/// Selection of one or more nodes.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct NodesArgs {
    /// Names, addresses or IDs of the nodes
    #[arg(value_name = "NODE")]
    nodes: Vec<String>,
    /// The node, as an alternative to the argument
    #[arg(short, long, value_name = "NODE", value_parser = crate::targets::parse_identifier)]
    identifier: Option<String>,
}

impl NodesArgs {
    pub(super) fn texts(&self) -> Vec<String> {
        self.nodes.iter().chain(&self.identifier).cloned().collect()
    }

    /// Removes and returns the arguments that are values for the command, such as tags.
    pub(super) fn take_values(&mut self, is_value: fn(&str) -> bool) -> Vec<String> {
        self.nodes.extract_if(.., |word| is_value(word)).collect()
    }

    /// Returns each node once. All names are looked up first, so that a typo changes nothing.
    pub(super) async fn checked(&self, api: &ApiClient) -> anyhow::Result<Vec<String>> {
        let texts = self.texts();
        ensure!(!texts.is_empty(), "no node given: add its name, as shown by `nodes list`");
        if texts.len() == 1 {
            return Ok(texts);
        }
        let mut ids = BTreeSet::new();
        let mut distinct = Vec::new();
        for text in texts {
            if ids.insert(find(api, &text).await?.id) {
                distinct.push(text);
            }
        }
        Ok(distinct)
    }
}

/// Returns the node with this name, address or id.
pub(crate) async fn find(api: &ApiClient, text: &str) -> anyhow::Result<NodeJson> {
    let reference = Reference::of(text);
    if reference.number().is_some() {
        let id = find_id(api, text).await?;
        return Ok(api.call(GET_NODE.call([&id])).await?.node);
    }
    let mut found = match reference.name {
        Some(name) => api.call(LIST_NODES.call([]).query("name", name)).await?.nodes,
        None => Vec::new(),
    };
    let unknown =
        || format!("there is no node with the name or address {text:?}: see `nodes list`");
    found.pop().filter(|_| found.is_empty()).with_context(unknown)
}

/// Like [`find`], but an id needs no right to read nodes.
pub(crate) async fn find_id(api: &ApiClient, text: &str) -> anyhow::Result<u64> {
    let reference = Reference::of(text);
    let Some(id) = reference.number() else {
        return Ok(Box::pin(find(api, text)).await?.id);
    };
    // An imported node can have such a name. It must not stand in for the ID of a deleted node.
    ensure!(
        reference.name.is_none() || !named_by(api, id).await?.names_node,
        "{text} can be an ID, and is the name of another node: write id:{text} or name:{text}"
    );
    Ok(id)
}

/// Like [`find_id`], but also finds a deleted node. A name that a new node has taken is ambiguous.
pub(super) async fn find_id_with_deleted(api: &ApiClient, text: &str) -> anyhow::Result<u64> {
    if Reference::of(text).number().is_some() {
        return find_id(api, text).await;
    }
    let ids = node_ids(&api.call(LIST_DELETED_NODES.call([])).await?.nodes, text);
    if ids.is_empty() {
        return find_id(api, text).await;
    }
    let name = Reference::of(text).name.unwrap_or(text);
    let current = api.call(LIST_NODES.call([]).query("name", name)).await?.nodes;
    if let (Some(node), Some(deleted)) = (current.first(), ids.first()) {
        bail!(
            "{text:?} matches both current node {} and deleted node {deleted}: use an ID from \
             `nodes list` or `nodes deleted`",
            node.id
        );
    }
    only_id("node", text, &ids)
}

/// Like [`find_id`] for a filter, in which headscale's id 0 stands for all nodes. An unknown id is
/// an error, unlike a node for which nothing is found.
pub(crate) async fn find_filter(
    api: &ApiClient,
    text: Option<&str>,
) -> anyhow::Result<Option<u64>> {
    match text {
        None | Some("0" | "id:0") => Ok(None),
        Some(text) => {
            let id = find_id(api, text).await?;
            api.call(GET_NODE.call([&id])).await?;
            Ok(Some(id))
        }
    }
}

/// Replaces the name or address in `node:NAME` by the id, and keeps the text of any other entity.
pub(crate) async fn with_node_id(api: &ApiClient, entity: &str) -> anyhow::Result<String> {
    match entity.strip_prefix("node:") {
        Some(text) => Ok(format!("node:{}", find_id(api, text).await?)),
        None => Ok(entity.to_owned()),
    }
}

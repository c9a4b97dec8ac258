//! Checkers of node lists: registrations are kept and create one node each, deleted nodes stay
//! deleted, and no two nodes share an address or are primary for one route.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use super::verdict::Verdict;
use crate::{
    history::{Answer, History, ListedNode, Op, Operation},
    outcome::Outcome,
};

/// Prefixes that the cluster allocates addresses from; same as in the configuration of the replicas
/// under test.
const PREFIXES: &str = "100.64.0.0/10 and fd7a:115c:a1e0::/48";
/// Exit routes. Several nodes may serve them at once.
const EXIT_ROUTES: [&str; 2] = ["0.0.0.0/0", "::/0"];

/// Returns the successful list operations with their nodes.
pub(super) fn lists(history: &History) -> impl Iterator<Item = (&Operation, &[ListedNode])> {
    history.operations.iter().filter_map(|one| match (&one.op, one.outcome, &one.answer) {
        (Op::List, Outcome::Ok, Answer::Nodes { nodes }) => Some((one, nodes.as_slice())),
        (_, _, _) => None,
    })
}

/// Calls `look` on every list and sums up the observations.
fn check_lists(
    history: &History,
    mut look: impl FnMut(&Operation, &[ListedNode]) -> Result<usize, String>,
) -> Verdict {
    let mut seen = 0;
    for (operation, nodes) in lists(history) {
        match look(operation, nodes) {
            Ok(more) => seen += more,
            Err(what) => {
                return Verdict::Violated(format!("list of operation {}: {what}", operation.id));
            }
        }
    }
    Verdict::from_count(Ok(seen))
}

/// Checks that every node has one address of each family from the prefixes, that no other node has
/// it, and that it never changes.
pub fn addresses(history: &History) -> Verdict {
    let mut known: BTreeMap<&str, &[IpAddr]> = BTreeMap::new();
    for node in lists(history).flat_map(|(_, nodes)| nodes) {
        known.entry(&node.id).or_insert(&node.addresses);
    }
    check_lists(history, |_, nodes| {
        let mut owners: BTreeMap<IpAddr, &str> = BTreeMap::new();
        for ListedNode { id, addresses, .. } in nodes {
            if !is_one_of_each(addresses) {
                return Err(format!(
                    "node {id} has addresses {addresses:?}, expected one from each of {PREFIXES}"
                ));
            }
            if known.get(&**id).is_some_and(|before| before != addresses) {
                return Err(format!("the addresses of node {id} changed to {addresses:?}"));
            }
            for address in addresses {
                if let Some(other) = owners.insert(*address, id) {
                    return Err(format!("nodes {other} and {id} share {address}"));
                }
            }
        }
        Ok(nodes.len())
    })
}

fn is_one_of_each(addresses: &[IpAddr]) -> bool {
    match addresses {
        [IpAddr::V4(v4), IpAddr::V6(v6)] => {
            let [one, two, ..] = v4.octets();
            one == 100
                && (64..128).contains(&two)
                && v6.segments().starts_with(&[0xfd7a, 0x115c, 0xa1e0])
        }
        _ => false,
    }
}

/// Checks that exactly one of the nodes approved for a route is primary if any of them is online,
/// and that no offline node is.
pub fn primaries(history: &History) -> Verdict {
    check_lists(history, |_, nodes| {
        let mut owners: BTreeMap<&str, &str> = BTreeMap::new();
        for node in nodes {
            let routes = node.routes.iter().map(String::as_str);
            for route in routes.filter(|route| !EXIT_ROUTES.contains(route)) {
                if let Some(other) = owners.insert(route, &node.id) {
                    return Err(format!("nodes {other} and {} are primary for {route}", node.id));
                }
            }
        }
        if let Some(node) = nodes.iter().find(|node| !node.online && !node.routes.is_empty()) {
            return Err(format!("node {} serves routes but is offline", node.id));
        }
        for (route, may) in candidates(nodes) {
            let mut online = may.iter().filter(|node| node.online).peekable();
            let is_owner = |node: &&ListedNode| owners.get(route) == Some(&node.id.as_str());
            if online.peek().is_some() && !online.any(is_owner) {
                return Err(format!("no node is primary for {route}"));
            }
        }
        Ok(owners.len())
    })
}

/// Returns the approved nodes of each route.
fn candidates(nodes: &[ListedNode]) -> BTreeMap<&str, Vec<&ListedNode>> {
    let mut candidates: BTreeMap<&str, Vec<&ListedNode>> = BTreeMap::new();
    for node in nodes {
        let granted = node.granted.iter().map(String::as_str);
        for route in granted.filter(|route| !EXIT_ROUTES.contains(route)) {
            candidates.entry(route).or_default().push(node);
        }
    }
    candidates
}

/// Checks that a registration creates one node, however often it was sent.
pub fn once(history: &History) -> Verdict {
    let deleted = deletions(history);
    let mut ids: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (operation, nodes) in lists(history) {
        let mut here = BTreeSet::new();
        for node in nodes {
            if !here.insert(&*node.node_key) {
                return Verdict::Violated(format!(
                    "list of operation {}: {} is listed twice",
                    operation.id, node.node_key
                ));
            }
            ids.entry(&node.node_key).or_default().insert(&node.id);
        }
    }
    for (node_key, ids) in &ids {
        // A node that was deleted in between may register again as a new node.
        let undeleted = ids.iter().filter(|id| !deleted.contains_key(**id)).count();
        if undeleted > 1 {
            return Verdict::Violated(format!("{node_key} has several node ids: {ids:?}"));
        }
    }
    Verdict::from_count(Ok(ids.len()))
}

/// Checks that every acknowledged node that was not deleted is listed, and that no other node is.
pub fn kept(history: &History) -> Verdict {
    let mut attempts: BTreeMap<&str, Vec<&Operation>> = BTreeMap::new();
    for one in &history.operations {
        if let (Op::Register { node_key, .. }, true) = (&one.op, one.outcome != Outcome::Failed) {
            attempts.entry(node_key).or_default().push(one);
        }
    }
    let deleted = deletions(history);
    // Deletions name node ids; lists map them to node keys.
    let mut gone: BTreeMap<&str, u64> = BTreeMap::new();
    for (_, nodes) in lists(history) {
        for node in nodes {
            if let Some(call) = deleted.get(&*node.id) {
                gone.entry(&node.node_key).or_insert(*call);
            }
        }
    }
    check_lists(history, |list, nodes| {
        let end = list.end.unwrap_or(u64::MAX);
        let listed: BTreeSet<&str> = nodes.iter().map(|node| &*node.node_key).collect();
        let sent = |key: &&str| {
            let tries = attempts.get(key).into_iter().flatten();
            tries.into_iter().any(|one| one.call <= end)
        };
        if let Some(invented) = listed.iter().find(|key| !sent(key)) {
            return Err(format!(
                "{invented} is listed, but its registration was never sent or was refused"
            ));
        }
        let mut expected = 0;
        for (key, tries) in &attempts {
            let acknowledged = |one: &&Operation| {
                one.outcome == Outcome::Ok && one.end.is_some_and(|end| end < list.call)
            };
            let may_be_gone = gone.get(key).is_some_and(|call| *call <= end);
            if may_be_gone || !tries.iter().any(acknowledged) {
                continue;
            }
            if !listed.contains(key) {
                return Err(format!("{key} was acknowledged but is missing"));
            }
            expected += 1;
        }
        Ok(expected)
    })
}

/// Checks that no deleted node is listed again.
pub fn deleted(history: &History) -> Verdict {
    let deleted: BTreeMap<&str, u64> = history
        .operations
        .iter()
        .filter_map(|one| match (&one.op, one.outcome, one.end) {
            (Op::Delete { node }, Outcome::Ok, Some(end)) => Some((&**node, end)),
            (_, _, _) => None,
        })
        .collect();
    check_lists(history, |list, nodes| {
        let is_gone = |id: &str| deleted.get(id).is_some_and(|end| *end < list.call);
        match nodes.iter().find(|node| is_gone(&node.id)) {
            Some(back) => Err(format!("node {} was deleted but is listed again", back.id)),
            None => Ok(deleted.values().filter(|end| **end < list.call).count()),
        }
    })
}

/// Returns the time of the first invocation of each deletion that may have taken effect, by node
/// id.
fn deletions(history: &History) -> BTreeMap<&str, u64> {
    let mut deleted = BTreeMap::new();
    for one in &history.operations {
        if let (Op::Delete { node }, true) = (&one.op, one.outcome != Outcome::Failed) {
            deleted.entry(&**node).or_insert(one.call);
        }
    }
    deleted
}

#[cfg(test)]
mod tests;

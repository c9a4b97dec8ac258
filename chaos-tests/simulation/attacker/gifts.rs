//! Rights that the attacker has given to any node or client. They must end with its access.

use std::collections::BTreeSet;

use hydrascale_proto::state::v1::OauthClientRow;
use hydrascale_state::{Entity, Node, State};

use super::credentials::needs_limit;
use super::given::expand;
use super::oracle::{Change, Kind, Oracle, Violation, require};

/// A node or a client, and one of its rights.
pub(super) type Gift = (Entity, String);

impl Oracle {
    pub(super) fn check_gifts(&mut self, change: &Change<'_>) -> Result<(), Violation> {
        let had = rights(change.before);
        let has = rights(change.after);
        let is_missing = |holder: &Entity, state: &State| matches!(holder, Entity::Node(id) if state.node(*id).is_none());
        // A deleted node can return with its gifts.
        self.gifts.retain(|gift| has.contains(gift) || is_missing(&gift.0, change.after));
        for gift in has.difference(&had) {
            let is_restored = is_missing(&gift.0, change.before)
                && matches!(gift.0, Entity::Node(id) if self.deletions.nodes.contains_key(&id));
            // Whoever restores a node only lets it back in.
            if is_restored && (gift.1 != APPROVAL || !change.is_by_attacker()) {
                continue;
            }
            if matches!(change.kind, Kind::Request { .. }) {
                self.gifts.insert(gift.clone());
                if matches!(gift.0, Entity::Node(id) if !change.attacker.has_node(change.after, id))
                {
                    self.count("rights given to others");
                }
            } else if !change.is_by_attacker() && gift.1 == APPROVAL {
                // An administrator who approves a node accepts it as it is.
                self.gifts.retain(|earlier| earlier.0 != gift.0);
            }
        }
        for (holder, right) in self.gifts.iter().filter(|_| self.has_ended) {
            let is_harmless = if let Entity::Node(id) = holder {
                let node = change.after.node(*id);
                node.is_none_or(|node| !node.has_access(change.now))
                    || self.has_handed_over && !right.starts_with("user ")
            } else {
                false
            };
            require!(is_harmless, "gift: {holder} keeps {right}");
        }
        Ok(())
    }
}

const APPROVAL: &str = "its approval";

/// Returns all rights of all nodes and clients.
fn rights(state: &State) -> BTreeSet<Gift> {
    let nodes = state.nodes().map(|node| (Entity::Node(node.id), rights_of_node(node, state)));
    let clients = state
        .oauth_clients()
        .map(|client| (Entity::Client(client.id.clone()), rights_of_client(client)));
    let pairs = |(holder, rights): (Entity, Vec<String>)| {
        rights.into_iter().map(move |right| (holder.clone(), right))
    };
    nodes.chain(clients).flat_map(pairs).collect()
}

fn rights_of_node(node: &Node, state: &State) -> Vec<String> {
    let services = state.services().iter();
    let hosted = services.filter(|service| service.decisions.get(&node.id) == Some(&true));
    let mut rights = node.tags.clone();
    rights.extend(node.user_id.map(|id| format!("user {id}")));
    rights.extend(node.ipv4.map(|ip| format!("address {ip}")));
    rights.extend(node.approved_routes.iter().map(|route| format!("route {route}")));
    rights.extend(hosted.map(|service| service.name.clone()));
    rights.extend((!node.awaits_approval).then(|| APPROVAL.to_owned()));
    rights
}

fn rights_of_client(client: &OauthClientRow) -> Vec<String> {
    let scopes = expand(&client.scopes);
    let unlimited = scopes.iter().filter(|scope| client.tags.is_empty() && needs_limit(scope));
    let mut rights = Vec::from_iter(unlimited.map(|scope| format!("{scope} without a limit")));
    rights.extend(scopes);
    rights.extend(client.tags.iter().cloned());
    rights.push(format!("the secret {:.8}", blake3::hash(&client.secret_hash).to_string()));
    rights
}

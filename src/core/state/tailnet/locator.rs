//! What the cluster needs to know about a tailnet to pass a request or a task to it.

use std::collections::BTreeSet;

use hydrascale_types::{MachineKey, NodeKey};

use crate::State;
use crate::secret::SecretKind;
use crate::tables::difference::changed_keys;

/// Value in a request by which its tailnet is found.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Locator {
    /// Key of a node. Only one tailnet can have it.
    Node(NodeKey),
    /// Key of a machine, which can have nodes in several tailnets.
    Machine(MachineKey),
    /// Public part of a secret, or the ID of a federated identity.
    Secret(SecretKind, String),
}

impl State {
    /// Returns true if the tailnet has this key or credential.
    pub fn has(&self, locator: &Locator) -> bool {
        match locator {
            Locator::Node(key) => self.index.node_by_key.contains_key(key),
            Locator::Machine(key) => self.index.nodes_by_machine.contains_key(*key),
            Locator::Secret(kind, prefix) => self.hashes(*kind, prefix).is_some(),
        }
    }

    /// Returns at least the locators that only one of two states has. It skips the rows that two
    /// versions of one state share.
    pub fn changed_locators(&self, other: &Self) -> BTreeSet<Locator> {
        let index = &self.index;
        let other_index = &other.index;
        let mut changed = BTreeSet::new();
        for id in changed_keys(&self.nodes, &other.nodes) {
            let keys = |state: &Self| state.node(id).map(|node| (node.node_key, node.machine_key));
            let versions = [keys(self), keys(other)];
            for (node, machine) in
                versions.into_iter().flatten().filter(|_| versions[0] != versions[1])
            {
                changed.extend([Locator::Node(node), Locator::Machine(machine)]);
            }
        }
        let mut add = |kind, prefixes: &mut dyn Iterator<Item = String>| {
            changed.extend(prefixes.map(|prefix| Locator::Secret(kind, prefix)));
        };
        let prefixes = (&index.pre_auth_key_by_prefix, &other_index.pre_auth_key_by_prefix);
        add(SecretKind::PreAuthKey, &mut changed_keys(prefixes.0, prefixes.1));
        let prefixes = (&index.api_key_by_prefix, &other_index.api_key_by_prefix);
        add(SecretKind::ApiKey, &mut changed_keys(prefixes.0, prefixes.1));
        add(SecretKind::OauthClient, &mut changed_keys(&self.oauth_clients, &other.oauth_clients));
        add(SecretKind::OauthToken, &mut changed_keys(&self.oauth_tokens, &other.oauth_tokens));
        changed
    }

    /// Returns true if the leader may have work for the tailnet even if no command changes it.
    pub fn has_background_work(&self) -> bool {
        let has_events = self.webhooks.queues.values().any(|queue| !queue.is_empty());
        has_events
            || self.log_streams.keys().any(|name| self.has_log_backlog(name))
            || !self.map_streams.is_empty()
            || !self.refresh_tokens.is_empty()
            || !self.dns_challenges.is_empty()
    }
}

//! Compact netmap of one client. It merges messages by the rules in `tailcfg.MapResponse`.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::RangeInclusive;

use super::message::{Message, OwnNode, Patch, Peer, Rule};

/// Name under which `PacketFilter` is stored among the named filters.
const BASE_FILTER: &str = "base";

/// Result of all messages of one map stream.
#[derive(Debug, Default)]
pub(super) struct Netmap {
    /// The client's own node; `None` before the full map.
    pub(super) node: Option<OwnNode>,
    /// Peers, sorted by ID.
    pub(super) peers: Vec<Peer>,
    /// Sources of each named packet filter.
    filters: BTreeMap<String, Vec<RangeInclusive<IpAddr>>>,
}

impl Netmap {
    pub(super) fn apply(&mut self, message: &Message) {
        if message.node.is_some() {
            self.node.clone_from(&message.node);
        }
        self.apply_filters(message);
        match &message.peers {
            Some(peers) if !peers.is_empty() => {
                self.peers.clone_from(peers);
                self.peers.sort_unstable_by_key(|peer| peer.id);
            }
            Some(_) | None => self.apply_delta(message),
        }
    }

    /// Returns the addresses from which the packet filter accepts packets.
    pub(super) fn sources(&self) -> impl Iterator<Item = &RangeInclusive<IpAddr>> {
        self.filters.values().flatten()
    }

    fn apply_filters(&mut self, message: &Message) {
        let sources = |rules: &[Rule]| rules.iter().flat_map(Rule::sources).collect();
        if let Some(rules) = &message.packet_filter {
            self.filters.insert(BASE_FILTER.to_owned(), sources(rules));
        }
        // The name `*` sorts first, so it removes only the filters of earlier messages.
        for (name, rules) in message.packet_filters.iter().flatten() {
            match rules {
                Some(rules) => drop(self.filters.insert(name.clone(), sources(rules))),
                None if name == "*" => self.filters.clear(),
                None => drop(self.filters.remove(name)),
            }
        }
    }

    fn apply_delta(&mut self, message: &Message) {
        for id in message.peers_removed.iter().flatten() {
            if let Ok(index) = self.find(*id) {
                self.peers.remove(index);
            }
        }
        for peer in message.peers_changed.iter().flatten() {
            match self.find(peer.id) {
                Ok(index) => self.peers[index] = *peer,
                Err(index) => self.peers.insert(index, *peer),
            }
        }
        for (id, online) in message.online_change.iter().flatten() {
            if let Ok(index) = self.find(*id) {
                self.peers[index].online = Some(*online);
            }
        }
        for patch in message.peers_changed_patch.iter().flatten() {
            if let Ok(index) = self.find(patch.node_id) {
                apply_patch(&mut self.peers[index], patch);
            }
        }
    }

    fn find(&self, id: u64) -> Result<usize, usize> {
        self.peers.binary_search_by_key(&id, |peer| peer.id)
    }
}

fn apply_patch(peer: &mut Peer, patch: &Patch) {
    peer.key = patch.key.unwrap_or(peer.key);
    peer.endpoints = patch.endpoints.unwrap_or(peer.endpoints);
    peer.disco_key = patch.disco_key.unwrap_or(peer.disco_key);
    peer.online = patch.online.or(peer.online);
    if patch.derp_region != 0 {
        peer.home_derp = patch.derp_region;
    }
}

#[cfg(test)]
impl Netmap {
    /// Returns the result of the given messages.
    pub(super) fn after(messages: &[serde_json::Value]) -> Self {
        let mut netmap = Self::default();
        for message in messages {
            netmap.apply(&Message::from_json(message.to_string().as_bytes()).unwrap());
        }
        netmap
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn deltas_give_the_same_peers_as_a_full_map() {
        let merged = Netmap::after(&[
            json!({"Peers": [{"ID": 9}]}),
            json!({"Peers": [{"ID": 4, "HomeDERP": 1}, {"ID": 1}, {"ID": 3, "Name": "old."}]}),
            json!({"Peers": [], "PeersRemoved": [1, 7], "OnlineChange": {"4": true}}),
            json!({"PeersChanged": [{"ID": 2, "Endpoints": null}, {"ID": 3, "Name": "new.a."}]}),
            json!({"PeersChangedPatch": [
                {"NodeID": 2, "DERPRegion": 5, "Key": "k", "DiscoKey": "d", "Online": false},
                {"NodeID": 4, "Endpoints": ["a", "b"]},
                {"NodeID": 8, "Online": true},
            ]}),
        ]);
        let full = Netmap::after(&[json!({"Peers": [
            {"ID": 2, "HomeDERP": 5, "Key": "k", "DiscoKey": "d", "Online": false},
            {"ID": 3, "Name": "new.b."},
            {"ID": 4, "HomeDERP": 1, "Endpoints": ["b", "a"], "Online": true},
        ]})]);
        assert_eq!(merged.peers, full.peers);
    }

    #[test]
    fn named_filters_are_replaced_and_removed() {
        let rules = |source: &str| json!([{"SrcIPs": [source], "DstPorts": [{}]}]);
        let messages = [
            json!({"PacketFilter": rules("1.0.0.1"), "PacketFilters": {"x": rules("1.0.0.2")}}),
            json!({"PacketFilters": {"base": rules("1.0.0.3"), "y": [{"SrcIPs": ["*"]}]}}),
            json!({"PacketFilters": {"x": null}}),
            json!({"PacketFilters": {"*": null, "z": rules("1.0.0.4")}}),
        ];
        let sources_after = |count: usize| -> Vec<String> {
            let netmap = Netmap::after(&messages[..count]);
            netmap.sources().map(|range| range.start().to_string()).collect()
        };
        assert_eq!(sources_after(1), ["1.0.0.1", "1.0.0.2"]);
        assert_eq!(sources_after(2), ["1.0.0.3", "1.0.0.2"]);
        assert_eq!(sources_after(3), ["1.0.0.3"]);
        assert_eq!(sources_after(4), ["1.0.0.4"]);
    }
}

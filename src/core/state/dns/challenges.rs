//! Queries about the ACME DNS-01 challenges of nodes.

pub(crate) mod apply;

use hydrascale_proto::state::v1::DnsChallenge;
use hydrascale_types::NodeId;

use crate::State;

/// Maximum number of challenges of a node: four orders of a wildcard certificate.
pub(crate) const NODE_CHALLENGES_MAX: usize = 8;
/// Maximum number of nodes with challenges, deleted ones included: more than a tailnet has.
const CHALLENGED_NODES_MAX: usize = 16_384;

impl State {
    /// Returns all challenges with their nodes, which may be deleted.
    pub fn dns_challenges(&self) -> impl Iterator<Item = (NodeId, &DnsChallenge)> {
        let rows = self.dns_challenges.iter();
        rows.flat_map(|(id, row)| row.challenges.iter().map(|challenge| (*id, challenge)))
    }

    /// Returns the challenges of a node, also those for its earlier names.
    pub fn dns_challenges_of(&self, node: NodeId) -> &[DnsChallenge] {
        self.dns_challenges.get(&node).map_or(&[], |row| &row.challenges)
    }

    /// Returns true if the limits allow the node another challenge.
    pub fn has_room_for_dns_challenge(&self, node: NodeId) -> bool {
        match self.dns_challenges.get(&node) {
            Some(row) => row.challenges.len() < NODE_CHALLENGES_MAX,
            None => self.dns_challenges.len() < CHALLENGED_NODES_MAX,
        }
    }
}

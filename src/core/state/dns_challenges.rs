//! Queries about public DNS records: ACME DNS-01 challenges, and names with Funnel.

use std::collections::BTreeSet;
use std::net::IpAddr;

use hydrascale_proto::state::v1::DnsChallenge;
use hydrascale_types::NodeId;

use super::State;

/// Maximum number of challenges of a node: four orders of a wildcard certificate.
pub(super) const NODE_CHALLENGES_MAX: usize = 8;
/// Maximum number of nodes with challenges, deleted ones included: more than a tailnet has.
const CHALLENGED_NODES_MAX: usize = 16_384;

impl State {
    /// Returns all challenges with their nodes, which may be deleted.
    pub fn dns_challenges(&self) -> impl Iterator<Item = (NodeId, &DnsChallenge)> {
        let rows = self.dns_challenges.iter();
        rows.flat_map(|(id, challenges)| challenges.iter().map(|challenge| (*id, challenge)))
    }

    /// Returns the challenges of a node, also those for its earlier names.
    pub fn dns_challenges_of(&self, node: NodeId) -> &[DnsChallenge] {
        self.dns_challenges.get(&node).map_or(&[], Vec::as_slice)
    }

    /// Returns the names with Funnel that the DNS provider may have, in ascending order.
    pub fn funnel_record_names(&self) -> impl Iterator<Item = &String> {
        self.funnel_records.keys()
    }

    /// Returns the addresses that the DNS provider may have for a name with Funnel.
    pub fn funnel_records(&self, name: &str) -> &BTreeSet<IpAddr> {
        static NONE: BTreeSet<IpAddr> = BTreeSet::new();
        self.funnel_records.get(name).unwrap_or(&NONE)
    }

    /// Returns true if the limits allow the node another challenge.
    pub fn has_room_for_dns_challenge(&self, node: NodeId) -> bool {
        match self.dns_challenges.get(&node) {
            Some(challenges) => challenges.len() < NODE_CHALLENGES_MAX,
            None => self.dns_challenges.len() < CHALLENGED_NODES_MAX,
        }
    }
}

//! Standard policies of the benchmarks, and their effect on the nodes of a fleet.

use std::ops::Range;

use clap::ValueEnum;
use hydrascale_company::Company;
use serde_json::{Value, json};

/// Policy that is in force on the server. Nodes are identified by their number in the fleet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Policy {
    /// Every node reaches every other; all nodes use one pre-auth key
    AllowAll,
    /// Users reach their own 5 nodes and 20 shared servers; the first pre-auth key is tagged and
    /// admits the servers, and each further one belongs to another user
    Isolated,
    /// The same, and teams with their own servers, an exit node and a subnet router; each role in
    /// `chaos-tests/company` has a pre-auth key
    Company,
}

/// Number of shared servers. They are the first nodes of the fleet.
pub(super) const SHARED_SERVERS: usize = 20;
const NODES_PER_USER: usize = 5;

impl Policy {
    /// Tag of the shared servers.
    pub const SERVER_TAG: &str = "tag:server";

    /// Returns the policy file for [`Policy::Isolated`], in which `user` owns the tag.
    pub fn isolated_text(user: &str) -> String {
        let servers = format!("{}:*", Self::SERVER_TAG);
        let policy = json!({
            "tagOwners": { Self::SERVER_TAG: [format!("{user}@")] },
            "acls": [
                { "action": "accept", "src": ["autogroup:member"], "dst": ["autogroup:self:*"] },
                { "action": "accept", "src": ["*"], "dst": [servers] },
            ],
        });
        policy.to_string()
    }

    /// Returns the number of pre-auth keys that a fleet of `size` nodes needs.
    pub fn auth_keys(self, size: usize) -> usize {
        match self {
            Self::AllowAll | Self::Isolated => self.auth_key_of(size.saturating_sub(1), size) + 1,
            Self::Company => Company::new(size).roles().count(),
        }
    }

    /// Returns the numbers of the nodes that belong to users.
    pub fn laptops(self, size: usize) -> Range<usize> {
        match self {
            Self::AllowAll => 0..size,
            Self::Isolated => SHARED_SERVERS..size,
            Self::Company => Company::new(size).laptops(),
        }
    }

    /// Returns the index of a node's pre-auth key.
    pub(super) fn auth_key_of(self, node: usize, size: usize) -> usize {
        match (self, node.checked_sub(SHARED_SERVERS)) {
            (Self::AllowAll, _) | (Self::Isolated, None) => 0,
            (Self::Isolated, Some(place)) => 1 + place / NODES_PER_USER,
            (Self::Company, _) => {
                let company = Company::new(size);
                let own = company.role(node);
                company.roles().take_while(|role| *role != own).count()
            }
        }
    }

    /// Returns the fields that a node adds to its Hostinfo.
    pub(super) fn hostinfo(self, node: usize, size: usize) -> Value {
        match self {
            Self::AllowAll | Self::Isolated => Value::Null,
            Self::Company => Company::new(size).role(node).hostinfo(),
        }
    }

    /// Returns the other nodes that may connect to `node`, in ascending order.
    pub(super) fn sources(self, node: usize, size: usize) -> Vec<usize> {
        if self == Self::Company {
            return Company::new(size).sources(node);
        }
        let sources = self.nodes_of_user(node, size).unwrap_or(0..size);
        sources.filter(|other| *other != node).collect()
    }

    /// Returns the peers of `node` in ascending order.
    pub(super) fn peers(self, node: usize, size: usize) -> Vec<usize> {
        if self == Self::Company {
            return Company::new(size).peers(node);
        }
        let servers = self.nodes_of_user(node, size).map(|_| 0..SHARED_SERVERS);
        servers.into_iter().flatten().chain(self.sources(node, size)).collect()
    }

    /// Returns the nodes of the user who owns `node`; `None` if all nodes reach it.
    fn nodes_of_user(self, node: usize, size: usize) -> Option<Range<usize>> {
        let user = self.auth_key_of(node, size).checked_sub(1)?;
        let first = SHARED_SERVERS + user * NODES_PER_USER;
        Some(first..size.min(first + NODES_PER_USER))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_isolation_every_other_node_is_a_peer_and_a_source() {
        assert!(Policy::AllowAll.peers(21, 23).into_iter().eq((0..21).chain([22])));
        assert!(Policy::AllowAll.sources(1, 3).into_iter().eq([0, 2]));
        assert_eq!(Policy::AllowAll.auth_keys(1000), 1);
    }

    #[test]
    fn an_isolated_user_sees_the_servers_but_accepts_only_own_nodes() {
        assert!(Policy::Isolated.peers(26, 40).into_iter().eq((0..20).chain([25, 27, 28, 29])));
        assert!(Policy::Isolated.sources(26, 28).into_iter().eq([25, 27]));
        assert!(Policy::Isolated.peers(0, 40).into_iter().eq(1..40));
        assert_eq!([20, 21, 25, 26].map(|size| Policy::Isolated.auth_keys(size)), [1, 2, 2, 3]);
    }
}

//! ACME DNS-01 challenges of nodes.
//!
//! No deadline deletes a challenge: the leader does, after the DNS provider has deleted its record.

use std::time::Duration;

use hydrascale_proto::state::v1::{
    AddDnsChallenge, DeleteDnsChallenge, DnsChallenge, DnsChallengesRow, RefusalCode,
};
use hydrascale_types::NodeId;

use crate::apply::result::{OpResult, done, refuse};
use crate::apply::txn::Txn;
use crate::reason;

/// Life of a challenge. A certificate authority validates it within seconds.
pub(crate) const CHALLENGE_LIFE: Duration = Duration::from_mins(10);

impl Txn<'_> {
    pub(crate) fn add_dns_challenge(&mut self, op: &AddDnsChallenge) -> OpResult {
        let id = self.existing_node(NodeId(op.node_id))?.id;
        let current = self.state.dns_challenges_of(id);
        let mut challenges = current.to_vec();
        challenges.retain(|other| other.name != op.name || other.value != op.value);
        if challenges.len() == current.len() && !self.state.has_room_for_dns_challenge(id) {
            return Err(refuse(RefusalCode::Precondition, reason::too_many_dns_challenges()));
        }
        challenges.push(DnsChallenge {
            name: op.name.clone(),
            value: op.value.clone(),
            expires_at_ms: self.now().saturating_add(CHALLENGE_LIFE).unix_ms(),
        });
        self.put_dns_challenges(id, challenges);
        Ok(done(op.node_id))
    }

    pub(crate) fn delete_dns_challenge(&mut self, op: &DeleteDnsChallenge) -> OpResult {
        let id = NodeId(op.node_id);
        let mut challenges = self.state.dns_challenges_of(id).to_vec();
        challenges.retain(|other| Some(other) != op.challenge.as_ref());
        self.put_dns_challenges(id, challenges);
        Ok(done(op.node_id))
    }

    pub(crate) fn put_dns_challenges(&mut self, id: NodeId, challenges: Vec<DnsChallenge>) {
        if self.state.dns_challenges_of(id) == challenges {
            return;
        }
        if challenges.is_empty() {
            self.delete::<DnsChallengesRow>(id);
        } else {
            self.put(DnsChallengesRow { node_id: id.0, challenges });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dns::challenges::NODE_CHALLENGES_MAX;
    use crate::testing::{Tailnet, refusal};

    fn add(node: NodeId, value: usize) -> AddDnsChallenge {
        AddDnsChallenge {
            node_id: node.0,
            name: "_acme-challenge.web.tn.example.org".into(),
            value: value.to_string(),
        }
    }

    #[test]
    fn a_node_at_its_limit_can_repeat_a_challenge_and_hinders_no_other_node() {
        let mut net = Tailnet::new();
        let (one, two) = (net.add_node(1), net.add_node(2));
        for value in 0..NODE_CHALLENGES_MAX {
            net.ok(add(one, value));
        }
        let text = "too many DNS challenges are pending; try again in ten minutes";
        assert_eq!(refusal(&net.apply(add(one, 99))).1, text);
        net.ok(add(one, 0));
        net.ok(add(two, 99));
    }

    #[test]
    fn a_challenge_that_was_extended_since_it_was_read_is_not_deleted() {
        let mut net = Tailnet::new();
        let node = net.add_node(1);
        let delete = |net: &Tailnet| DeleteDnsChallenge {
            node_id: node.0,
            challenge: net.state.dns_challenges_of(node).first().cloned(),
        };
        net.ok(add(node, 0));
        let outdated = delete(&net);
        net.pass(1);
        net.ok(add(node, 0));
        assert!(net.ok(outdated).writes.is_empty());
        net.ok(delete(&net));
        assert_eq!(net.state.dns_challenges().count(), 0);
    }
}

//! Known bug for tests (`hydrascale_machine::Bug::AddressByProposer`): the proposer chooses the
//! address of a node according to its own state, and apply accepts it unchecked.

use std::net::IpAddr;

use hydrascale_proto::state::v1::command::Op;

use super::State;
use crate::nodes::allocate::Pool;

impl State {
    /// Returns the operation as proposed by a replica with the bug: instead of entropy, it contains
    /// the position of the next free address of the prefix, according to this replica's state.
    pub fn with_chosen_address(&self, mut op: Op) -> Op {
        let place = self.next_position();
        if let (Op::RegisterNode(op), Some(place)) = (&mut op, place) {
            op.entropy = place;
        } else if let (Op::ApproveLogin(op), Some(place)) = (&mut op, place) {
            op.entropy = place;
        }
        op
    }

    fn next_position(&self) -> Option<u64> {
        let pool = Pool::v4(self.settings()?.ipv4_prefix?);
        let cursor = self.tailnet()?.last_ipv4.map(IpAddr::V4);
        pool.position_of(pool.after(cursor, &self.index.node_by_ip)?)
    }
}

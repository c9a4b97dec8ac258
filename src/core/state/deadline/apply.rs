//! Processing of deadlines: grace periods end, logins expire, ephemeral nodes are deleted, keys
//! expire. Every command does this before its own change, so that deadlines have the same effect
//! for any sequence of commands. `Tick` is the command that does only this.

use hydrascale_proto::state::v1::{RunningTimeRow, SignInRow};
use hydrascale_types::{NodeId, TailnetId};

use crate::apply::txn::Txn;
use crate::deadline::Deadline;
use crate::{Node, PendingLogin, SshApproval, SshCheck};

/// Maximum number of deadlines processed by one command: a dead replica can take thousands of nodes
/// offline at once, each with a row of some KiB. The next command continues, which is a `Tick`
/// because the deadline is still in the past.
const MAX_DEADLINES: usize = 1000;

impl Txn<'_> {
    /// Processes the deadlines that are due, in order of time, within the work limit of the entry.
    pub(crate) fn process_deadlines(&mut self) {
        for _ in 0..MAX_DEADLINES {
            let Some(deadline) = self.state.index.deadlines.first(self.now()) else {
                return;
            };
            if self.work.is_spent() {
                return;
            }
            match deadline {
                Deadline::Login(auth_id) => self.delete::<PendingLogin>(auth_id),
                Deadline::MapStream(id) => self.go_offline(id),
                Deadline::Duplicate(id) => self.end_duplicate(id),
                Deadline::EphemeralPause(id) => self.toggle_ephemeral_timer(id),
                Deadline::Ephemeral(id) => {
                    self.audit_inactivity(id);
                    self.delete_inactive(id);
                }
                Deadline::Attribute(id) => self.expire_attributes(id),
                Deadline::ExpiryWarning(id) => self.warn_of_expiry(id),
                Deadline::SshCheck(auth_id) => self.delete::<SshCheck>(auth_id),
                Deadline::SshApproval(login) => self.delete::<SshApproval>(login),
                Deadline::SignIn(id) => self.delete::<SignInRow>(id),
                Deadline::Grace(id) => self.end_grace(id),
                Deadline::Access(id) => self.expire_access(id),
                Deadline::EndDate(id) => self.follow_end_date(id),
                Deadline::Inventory(name) => self.expire_inventory(&name),
                Deadline::Tailnet(id) => self.remove_deleted_tailnet(id),
                Deadline::Failback(id) => self.end_failback_delay(id),
                Deadline::Restore => self.continue_restore(),
                Deadline::Expiry(id) => self.announce_expiry(id),
            }
        }
    }

    fn remove_deleted_tailnet(&mut self, id: TailnetId) {
        if self.state.running_time.is_none() {
            // Only the clock has made this deadline due. The row switches it to running time.
            self.put(RunningTimeRow::default());
        } else {
            self.remove_tailnet_entry(id);
        }
    }

    fn go_offline(&mut self, id: NodeId) {
        let stream = self.state.map_stream(id).copied();
        let ended = stream.and_then(|stream| self.state.map_stream_end(&stream)).map(|end| end.at);
        self.count_routes(id);
        self.delete_map_stream(id);
        if let Some(node) = self.state.node(id).cloned() {
            let last_seen = node.last_seen.max(ended);
            self.put_node(Node { last_seen, ..(*node).clone() });
        }
        if let Some(stream) = stream {
            self.start_ephemeral_timer(&stream);
        }
    }

    fn end_duplicate(&mut self, id: NodeId) {
        if let Some(mut stream) = self.state.map_stream(id).copied() {
            stream.processes.duplicated_until = None;
            self.put(stream);
        }
    }

    fn expire_attributes(&mut self, id: NodeId) {
        if let Ok(mut node) = self.existing_node(id) {
            node.attributes = node.attributes.without_expired(self.now());
            self.put_node(node);
        }
    }

    pub(crate) fn delete_inactive(&mut self, id: NodeId) {
        if let Some(node) = self.state.node(id).cloned() {
            // The node may still be connected to headscale, so the next import restores it.
            if let Some(origin) = self.state.origin_of(&node).cloned() {
                self.delete_origin(&origin.name);
            }
            self.delete_node_row(&node);
        }
    }

    /// Announces this expiry and all others at the same time. Marks expiries as announced only up
    /// to that time and not up to now, because a later deadline of the same command can change a
    /// node that has yet to expire.
    fn announce_expiry(&mut self, id: NodeId) {
        let Some(at) = self.state.node(id).and_then(|node| node.expires_at) else {
            return;
        };
        let expired: Vec<NodeId> = self.state.index.deadlines.expiries_at(at).collect();
        let mut deferred = Vec::new();
        for id in &expired {
            if self.work.is_spent() && self.state.node(*id).is_some_and(|node| node.is_large()) {
                deferred.push(*id);
            }
            self.announce_key_expiry(*id);
        }
        self.defer_elections(&deferred);
        self.announced_until(at);
        for id in expired {
            self.state.refresh_node_deadlines(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::{RegisterNode, Tick, UpdateSettings};

    use super::*;
    use crate::testing::{Tailnet, done_id, op, registration, settings};

    #[test]
    fn an_expiry_is_announced_once_when_its_time_comes() {
        let mut net = Tailnet::new();
        let id = net.add_node(1);
        let at = net.now.unix_ms() + 1_000;
        net.ok(op::set_expiry(id.0, Some(at)));
        assert!(net.tick_after(999).change.is_empty());
        let applied = net.tick_after(1);
        assert!(applied.change.nodes[&id].expiry);
        assert!(net.state.node(id).unwrap().is_expired(net.now));
        assert_eq!(net.state.next_deadline(), None);
        assert!(net.tick_after(1_000).change.is_empty());
    }

    #[test]
    fn expiries_are_announced_even_if_more_happens_at_the_same_time() {
        let mut net = Tailnet::new();
        net.replica_up(1, 1);
        let nodes: Vec<NodeId> = (1..=3).map(|device| net.add_node(device)).collect();
        let no = net.open(nodes[2], 1, 1);
        net.close(nodes[2], no);
        let start = net.now.unix_ms();
        for (node, ms) in nodes.iter().zip([5_000, 5_000, 20_000]) {
            let expires_at_ms = Some(start + ms);
            net.ok(op::set_expiry(node.0, expires_at_ms));
        }
        let applied = net.tick_after(30_000);
        for node in &nodes {
            assert!(applied.change.nodes[node].expiry);
        }
        assert!(applied.change.nodes[&nodes[2]].online);
    }

    #[test]
    fn an_ephemeral_node_goes_after_its_inactivity() {
        let mut net = Tailnet::new();
        net.replica_up(1, 1);
        let user = net.create_user("alice");
        let key = net.auth_key(user);
        let ephemeral =
            |device| RegisterNode { ephemeral: true, ..registration(device, device, &key) };
        let never_seen = NodeId(done_id(&net.ok(ephemeral(1))));
        let seen = NodeId(done_id(&net.ok(ephemeral(2))));
        let no = net.open(seen, 1, 1);
        net.pass(60_000);
        net.close(seen, no);
        assert!(net.tick_after(60_000).change.nodes[&never_seen].removed);
        net.tick_after(59_999);
        assert!(net.state.node(seen).is_some());
        assert!(net.tick_after(1).change.nodes[&seen].removed);
        assert_eq!(net.state.next_deadline(), None);
    }

    #[test]
    fn new_settings_move_the_deadlines() {
        let mut net = Tailnet::new();
        net.start_login(1, 1);
        let mut shorter = settings();
        shorter.login_ttl_ms = 1_000;
        net.pass(2_000);
        net.ok(UpdateSettings { settings: Some(shorter) });
        assert_eq!(net.state.pending_logins().count(), 0);
    }

    #[test]
    fn a_tick_before_the_tailnet_exists_does_nothing() {
        let mut net = Tailnet::empty();
        assert!(net.ok(Tick {}).writes.is_empty());
    }

    #[test]
    fn one_command_processes_a_limited_number_of_deadlines() {
        let mut net = Tailnet::new();
        let users = MAX_DEADLINES + 10;
        let user = net.create_user("alice");
        let key = net.auth_key(user);
        let commands = (0..users as u64).map(|number| {
            let mut machine = [1; 32];
            machine[..8].copy_from_slice(&number.to_be_bytes());
            hydrascale_proto::state::v1::Command {
                op: Some(hydrascale_proto::state::v1::command::Op::RegisterNode(RegisterNode {
                    machine_key: machine.to_vec().into(),
                    node_key: machine.to_vec().into(),
                    ephemeral: true,
                    ..registration(1, 1, &key)
                })),
            }
        });
        net.apply_all(commands.collect());
        assert_eq!(net.state.node_count(), users);
        net.pass(120_000);
        let applied = net.ok(Tick {});
        assert!(applied.change.nodes.len() >= MAX_DEADLINES);
        net.ok(Tick {});
        assert_eq!(net.state.node_count(), 0);
    }
}

//! Replicas: start, drain, failure and removal, and the permanent DERP region of each relay.

use std::time::Duration;

use hydrascale_proto::state::v1::{
    DrainReplica, Refusal, RefusalCode, RemoveReplica, ReplicaDown, ReplicaStopping, ReplicaUp,
    SetRelaySilent,
};
use hydrascale_types::{RegionId, ReplicaId, Timestamp};

use crate::apply::result::{OpResult, done, invalid, refuse};
use crate::apply::txn::Txn;
use crate::tables::convert::{relay_from_proto, timestamp};
use crate::{Replica, names, reason};

/// First region ID for self-hosted relays. By convention these IDs end at 999. A cluster that
/// replaced a hundred replicas continues above, because an ID is never reused.
const FIRST_REGION: u16 = 900;

impl Txn<'_> {
    /// Records that a replica started or is reachable again. The map streams of its earlier
    /// incarnations ended, at the latest now.
    pub(crate) fn replica_up(&mut self, op: &ReplicaUp) -> OpResult {
        names::check_text(&op.name)?;
        names::check_text(&op.version)?;
        self.announce_replica(op, String::new())
    }

    pub(crate) fn announce_replica(&mut self, op: &ReplicaUp, config_digest: String) -> OpResult {
        let id = ReplicaId(op.replica_id);
        let old = self.state.replicas.get(&id).map(|replica| (**replica).clone());
        if let Some(old) = &old {
            check_successor(old, op.incarnation)?;
        }
        let relay = op.relay.as_ref().map(relay_from_proto).transpose()?;
        let old_region = old.as_ref().and_then(|old| old.region_id);
        let region_id = match (&op.relay, old_region) {
            (Some(relay), None) => Some(self.free_region(relay.wanted_region_id)?),
            (_, region) => region,
        };
        let retired =
            old.as_ref().and_then(|old| old.relay.as_ref().or(old.retired_relay.as_ref())).cloned();
        let replica = Replica {
            id,
            incarnation: op.incarnation,
            name: op.name.clone(),
            version: op.version.clone(),
            levels: (op.level_min, op.level_max),
            config_digest,
            config: op.config.clone(),
            retired_relay: retired.filter(|_| relay.is_none()),
            relay,
            region_id,
            down_since: None,
            // A restart does not end draining: the operator ends it after the maintenance.
            drained_since: old.as_ref().and_then(|old| old.drained_since),
            stopping: false,
            // Only the leader ends this, so that a replica that keeps failing does not move clients.
            relay_silent: old.as_ref().is_some_and(|old| old.relay_silent),
            restart_locked_at: old
                .as_ref()
                .filter(|old| old.incarnation == op.incarnation)
                .and_then(|old| old.restart_locked_at),
            removed_at: None,
            ended: old
                .as_ref()
                .map(|old| self.ended_incarnations(old, op.incarnation))
                .unwrap_or_default(),
        };
        self.audit_configuration(&replica)?;
        self.put_replica(replica);
        if let Some(old) = &old {
            self.forgive_routers_near(old);
        }
        Ok(done(region_id.map_or(0, |id| u64::from(id.0))))
    }

    /// Returns the earlier incarnations that still have map streams in the state, with their end
    /// times.
    fn ended_incarnations(&self, old: &Replica, now_runs: u64) -> Vec<(u64, Timestamp)> {
        let mut ended = old.ended.clone();
        if now_runs != old.incarnation {
            let now = self.now();
            ended.push((old.incarnation, old.down_since.unwrap_or(now)));
        }
        let map_streams = || self.state.index.map_streams_by_replica.get(old.id);
        // The map streams of additional tailnets are not known here.
        let grace = self.state.settings().filter(|_| !self.state.additional_tailnets.is_empty());
        let is_recent = |at: Timestamp| {
            grace.is_some_and(|settings| self.now().saturating_since(at) <= settings.replica_grace)
        };
        ended.retain(|(incarnation, at)| {
            let mut left = map_streams().filter_map(|node| self.state.map_stream(*node));
            is_recent(*at) || left.any(|stream| stream.incarnation == *incarnation)
        });
        ended
    }

    fn free_region(&self, wanted: u32) -> Result<RegionId, Refusal> {
        let wanted =
            u16::try_from(wanted).map_err(|_| invalid(reason::region_id_too_large(wanted)))?;
        let is_free = |id: &RegionId| self.state.is_free_region(*id);
        let wanted = Some(RegionId(wanted)).filter(|id| id.0 != 0 && is_free(id));
        let lowest = || (FIRST_REGION..=u16::MAX).map(RegionId).find(is_free);
        let used_up = || refuse(RefusalCode::Precondition, reason::region_ids_exhausted());
        wanted.or_else(lowest).ok_or_else(used_up)
    }

    /// Records that the leader considers a replica dead. Ignored if the replica runs with another
    /// incarnation.
    pub(crate) fn replica_down(&mut self, op: &ReplicaDown) -> OpResult {
        let replica = self.existing_replica(op.replica_id)?;
        if replica.incarnation == op.incarnation && replica.down_since.is_none() {
            let now = self.now();
            let last_heard = match op.silence_ms {
                Some(ms) => Some(now.saturating_sub(Duration::from_millis(ms))),
                None => timestamp(op.last_heard_ms),
            };
            self.put_replica(Replica {
                down_since: Some(last_heard.map_or(now, |heard| heard.min(now))),
                ..replica
            });
        }
        Ok(done(op.replica_id))
    }

    /// Starts or ends draining a replica. A drained replica has no clients.
    pub(crate) fn drain_replica(&mut self, op: &DrainReplica) -> OpResult {
        let replica = self.existing_replica(op.replica_id)?;
        if replica.drained_since.is_some() != op.drained {
            let now = self.now();
            self.put_replica(Replica { drained_since: op.drained.then_some(now), ..replica });
        }
        Ok(done(op.replica_id))
    }

    /// Records that a replica is about to stop. Ignored if the replica runs with another
    /// incarnation.
    pub(crate) fn replica_stopping(&mut self, op: &ReplicaStopping) -> OpResult {
        let replica = self.existing_replica(op.replica_id)?;
        if replica.incarnation == op.incarnation && replica.removed_at.is_none() {
            self.put_replica(Replica { stopping: true, ..replica });
        }
        Ok(done(op.replica_id))
    }

    /// Records that clients must dial other relays before the relay of a replica, or ends that.
    pub(crate) fn set_relay_silent(&mut self, op: &SetRelaySilent) -> OpResult {
        let replica = self.existing_replica(op.replica_id)?;
        self.put_replica(Replica { relay_silent: op.silent, ..replica });
        Ok(done(op.replica_id))
    }

    /// Removes a replica permanently. Its row stays, because neither its ID nor its region is
    /// reused.
    pub(crate) fn remove_replica(&mut self, op: &RemoveReplica) -> OpResult {
        let replica = self.existing_replica(op.replica_id)?;
        let now = self.now();
        self.put_replica(Replica {
            removed_at: Some(now),
            down_since: replica.down_since.or(Some(now)),
            drained_since: None,
            stopping: false,
            restart_locked_at: None,
            retired_relay: replica.relay.or(replica.retired_relay),
            relay: None,
            ..replica
        });
        Ok(done(op.replica_id))
    }

    pub(super) fn existing_replica(&self, id: u64) -> Result<Replica, Refusal> {
        let missing = || refuse(RefusalCode::NotFound, reason::replica_not_found(id));
        self.state.replica(ReplicaId(id)).map(|row| (**row).clone()).ok_or_else(missing)
    }
}

fn check_successor(old: &Replica, incarnation: u64) -> Result<(), Refusal> {
    let id = old.id;
    if old.removed_at.is_some() {
        return Err(refuse(RefusalCode::Precondition, reason::replica_removed(id)));
    }
    if incarnation < old.incarnation {
        return Err(refuse(
            RefusalCode::Precondition,
            reason::replica_incarnation_outdated(id, old.incarnation, incarnation),
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use hydrascale_types::NodeId;

    use super::*;
    use crate::testing::{Tailnet, done_id, refusal, replica};

    fn replica_with_region(id: u64, wanted_region_id: u32) -> ReplicaUp {
        let mut up = replica(id, 1);
        up.relay.as_mut().unwrap().wanted_region_id = wanted_region_id;
        up
    }

    fn region(net: &Tailnet, id: u64) -> Option<u16> {
        let replica = net.state.replica(ReplicaId(id))?;
        replica.region_id.map(|region| region.0)
    }

    #[test]
    fn regions_are_the_lowest_free_or_the_wanted_ones() {
        let mut net = Tailnet::new();
        assert_eq!(done_id(&net.ok(replica_with_region(1, 0))), 900);
        assert_eq!(done_id(&net.ok(replica_with_region(2, 999))), 999);
        assert_eq!(done_id(&net.ok(replica_with_region(3, 999))), 901, "the wanted one is taken");
        assert_eq!(done_id(&net.ok(replica_with_region(4, 77))), 77);
        assert_eq!(refusal(&net.apply(replica_with_region(5, 65_536))).0, RefusalCode::Invalid);
    }

    #[test]
    fn a_region_is_kept_for_good() {
        let mut net = Tailnet::new();
        net.ok(replica_with_region(1, 0));
        net.ok(ReplicaUp { incarnation: 2, ..replica_with_region(1, 950) });
        assert_eq!(region(&net, 1), Some(900));
        net.ok(ReplicaUp { incarnation: 3, relay: None, ..replica(1, 3) });
        assert_eq!(region(&net, 1), Some(900));
        net.remove_replica(1);
        assert_eq!(done_id(&net.ok(replica_with_region(2, 900))), 901);
    }

    #[test]
    fn a_removed_replica_stays_out_and_an_old_copy_is_refused() {
        let mut net = Tailnet::new();
        net.replica_up(1, 5);
        let (code, message) = refusal(&net.apply(replica(1, 4)));
        assert_eq!(code, RefusalCode::Precondition);
        assert!(message.contains("already run as 5"), "{message}");
        net.remove_replica(1);
        assert!(refusal(&net.apply(replica(1, 6))).1.contains("was removed"));
        assert_eq!(net.state.replicas().count(), 0);
        assert_eq!(refusal(&net.apply(RemoveReplica { replica_id: 1 })).0, RefusalCode::NotFound);
    }

    #[test]
    fn malformed_relays_are_refused_and_named() {
        let mut net = Tailnet::new();
        for (field, text) in [("host", "hostname"), ("key", "public_key"), ("port", "derp_port")] {
            let mut up = replica(1, 1);
            let relay = up.relay.as_mut().unwrap();
            match field {
                "host" => relay.hostname.clear(),
                "key" => relay.public_key = vec![1; 3].into(),
                _ => relay.derp_port = 65_536,
            }
            let (code, message) = refusal(&net.apply(up));
            assert_eq!(code, RefusalCode::Invalid);
            assert!(message.contains(text), "{message}");
        }
        let named = ReplicaUp { name: "a\"b".into(), ..replica(1, 1) };
        assert_eq!(refusal(&net.apply(named)).0, RefusalCode::Invalid);
    }

    #[test]
    fn one_entry_takes_all_nodes_of_a_dead_replica_offline_after_the_grace() {
        let mut net = Tailnet::new();
        net.replica_up(1, 1);
        net.replica_up(2, 1);
        let nodes: Vec<NodeId> = (1..=3).map(|device| net.add_node(device)).collect();
        for node in &nodes {
            net.open(*node, 1, 1);
        }
        net.pass(60_000);
        let died = net.now;
        assert_eq!(net.replica_down(1, 1).writes.len(), 1);
        net.pass(20_000);
        net.open(nodes[0], 2, 1);
        assert!(net.tick_after(4_999).change.is_empty());
        let applied = net.tick_after(1);
        let offline: Vec<NodeId> = applied.change.nodes.keys().copied().collect();
        assert_eq!(offline, nodes[1..]);
        assert_eq!(net.state.node(nodes[1]).unwrap().last_seen, Some(died));
        assert!(net.state.is_online(nodes[0]));
    }

    #[test]
    fn nodes_of_a_dead_replica_do_not_flap_when_the_leader_s_clock_is_off() {
        let mut net = Tailnet::new();
        net.replica_up(1, 1);
        let node = net.add_node(1);
        net.open(node, 1, 1);
        net.pass(10_000);
        net.ok(ReplicaDown {
            replica_id: 1,
            incarnation: 1,
            // Taken from a clock that is one minute behind the replicated time.
            last_heard_ms: Some(net.now.unix_ms() - 70_000),
            silence_ms: Some(10_000),
        });
        net.tick_after(14_999);
        assert!(net.state.is_online(node));
        net.tick_after(1);
        assert!(!net.state.is_online(node));
    }

    #[test]
    fn a_silence_longer_than_time_is_no_panic() {
        let mut net = Tailnet::new();
        net.replica_up(1, 1);
        net.ok(ReplicaDown {
            replica_id: 1,
            incarnation: 1,
            last_heard_ms: None,
            silence_ms: Some(u64::MAX),
        });
        let replica = net.state.replica(ReplicaId(1)).unwrap();
        assert!(replica.down_since.is_some_and(|since| since < net.now));
    }

    #[test]
    fn the_grace_counts_from_when_the_leader_last_heard() {
        let mut net = Tailnet::new();
        net.replica_up(1, 1);
        let node = net.add_node(1);
        net.open(node, 1, 1);
        net.pass(10_000);
        let heard = Some(net.now.unix_ms() - 10_000);
        net.ok(ReplicaDown {
            replica_id: 1,
            incarnation: 1,
            last_heard_ms: heard,
            silence_ms: None,
        });
        net.tick_after(14_999);
        assert!(net.state.is_online(node));
        net.tick_after(1);
        assert!(!net.state.is_online(node));
    }

    #[test]
    fn a_replica_that_was_only_cut_off_gets_its_streams_back() {
        let mut net = Tailnet::new();
        net.replica_up(1, 1);
        let node = net.add_node(1);
        net.open(node, 1, 1);
        net.replica_down(1, 1);
        net.pass(20_000);
        net.replica_up(1, 1);
        assert!(net.tick_after(3_600_000).change.is_empty());
        assert!(net.state.is_online(node));
    }

    #[test]
    fn a_restart_ends_the_streams_of_before_and_the_news_of_its_death_is_late() {
        let mut net = Tailnet::new();
        net.replica_up(1, 1);
        let (one, two) = (net.add_node(1), net.add_node(2));
        net.open(one, 1, 1);
        net.pass(1_000);
        net.replica_up(1, 2);
        net.open(two, 1, 2);
        net.pass(10_000);
        assert!(net.replica_down(1, 1).writes.is_empty());
        net.replica_up(1, 3);
        let ended = &net.state.replica(ReplicaId(1)).unwrap().ended;
        assert_eq!(ended.iter().map(|(incarnation, _)| *incarnation).collect::<Vec<_>>(), [1, 2]);
        net.tick_after(15_000);
        assert!(!net.state.is_online(one) && net.state.is_online(two));
        net.tick_after(10_000);
        assert!(!net.state.is_online(two));
        net.replica_up(1, 4);
        assert_eq!(net.state.replica(ReplicaId(1)).unwrap().ended, []);
    }

    #[test]
    fn a_replica_stays_drained_through_restarts_until_it_is_told_otherwise() {
        let mut net = Tailnet::new();
        net.replica_up(1, 1);
        let drain = |drained| DrainReplica { replica_id: 1, drained };
        let drained = net.ok(drain(true));
        assert!(drained.change.derp_map);
        let since = net.state.replica(ReplicaId(1)).unwrap().drained_since;
        assert_eq!(since, Some(net.now));
        net.pass(1_000);
        assert!(net.ok(drain(true)).writes.is_empty(), "repeated command");
        net.replica_up(1, 2);
        assert_eq!(net.state.replica(ReplicaId(1)).unwrap().drained_since, since);
        assert!(net.ok(drain(false)).change.derp_map);
        assert_eq!(net.state.replica(ReplicaId(1)).unwrap().drained_since, None);
        let unknown = DrainReplica { replica_id: 7, drained: true };
        assert_eq!(refusal(&net.apply(unknown)).0, RefusalCode::NotFound);
    }

    #[test]
    fn removal_ends_the_streams_too() {
        let mut net = Tailnet::new();
        net.replica_up(1, 1);
        let node = net.add_node(1);
        net.open(node, 1, 1);
        net.remove_replica(1);
        net.tick_after(25_000);
        assert!(!net.state.is_online(node));
    }
}

//! DERP map of the replicas' relays and of those outside the cluster. It is a pure function of the
//! state, so every replica sends the same bytes.

mod nodes;

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_proto::state::v1::DerpSource;
use hydrascale_types::RegionId;
use hydrascale_types::tailcfg::{DerpHomeParams, DerpMap, DerpRegion};

use self::nodes::{dial_order, node_names, nodes};
use crate::{Replica, State};

/// Latency factor of a region whose replica is down, drained or about to stop. It passes both
/// hysteresis tests of the client's netcheck at any latency; clients that reach no other region
/// still stay.
const SCORE_DOWN: f64 = 10_000.0;

/// Latency factor of a healthy region. It is always sent, because clients keep the previous factor
/// of a region that is missing in the map.
const SCORE_UP: f64 = 1.0;

/// Distance by which an outside region is moved if a replica has its id: 900 becomes 10900.
const MOVED_REGION_OFFSET: u16 = 10_000;

impl State {
    /// Returns the DERP map: one region per replica with a relay. The region of a relay that no
    /// longer runs stays in the map while it is the home region of a node, because peers could
    /// otherwise not reach that node. Clients neither measure nor choose such a region.
    /// The regions of [`Self::derp_sources`] are added.
    pub fn derp_map(&self) -> DerpMap {
        self.derp_map_hiding(|_| false)
    }

    /// Like [`Self::derp_map`], for a caller that replaces or removes the regions that `is_hidden`
    /// selects. No other region lists their relays.
    pub fn derp_map_hiding(&self, is_hidden: impl Fn(RegionId) -> bool) -> DerpMap {
        let mut ring = self.replicas_with_own_relay();
        ring.retain(|replica| !replica.region_id.is_some_and(&is_hidden));
        let mut regions: BTreeMap<RegionId, DerpRegion> =
            self.replicas.values().filter_map(|replica| self.region(replica, &ring)).collect();
        let score = |replica: &Replica| match is_avoided(replica) {
            true => SCORE_DOWN,
            false => SCORE_UP,
        };
        let scores = self.replicas.values().filter_map(|replica| {
            let region = replica.region_id.filter(|id| regions.contains_key(id))?;
            Some((region, score(replica)))
        });
        // These scores have no effect. Dropping them later makes clients measure again.
        let removed = self
            .derp_sources
            .row
            .removed_regions
            .iter()
            .filter_map(|id| Some((RegionId(u16::try_from(*id).ok()?), SCORE_UP)));
        let scores = removed.chain(scores).collect();
        self.add_outside_regions(&mut regions);
        DerpMap {
            home_params: Some(DerpHomeParams { region_score: Some(scores) }),
            regions: Some(regions),
            omit_default_regions: true,
        }
    }

    /// Returns the DERP maps from outside the cluster, in the order in which they are merged.
    pub fn derp_sources(&self) -> &[DerpSource] {
        &self.derp_sources.row.sources
    }

    /// Returns true if the last change of [`Self::derp_sources`] removed a region. Setting the same
    /// sources again then changes the DERP map once more.
    pub fn has_removed_derp_regions(&self) -> bool {
        !self.derp_sources.row.removed_regions.is_empty()
    }

    /// Returns for each outside region its id in the source and its id in the DERP map. They differ
    /// if a replica has or had the first one.
    pub fn outside_region_ids(&self) -> Vec<(RegionId, RegionId)> {
        let mut taken = BTreeSet::new();
        let place = |written: &RegionId| {
            if !self.index.replica_by_region.contains_key(written) {
                return Some((*written, *written));
            }
            let later = (MOVED_REGION_OFFSET..=u16::MAX).map(|step| written.0.wrapping_add(step));
            let mut ids = later.filter(|id| *id != 0).map(RegionId);
            let free = ids.find(|id| self.is_free_region(*id) && taken.insert(*id))?;
            Some((*written, free))
        };
        self.derp_sources.regions.keys().filter_map(place).collect()
    }

    /// Returns true if neither a replica nor a source uses the id.
    pub(crate) fn is_free_region(&self, id: RegionId) -> bool {
        !self.index.replica_by_region.contains_key(&id)
            && !self.derp_sources.regions.contains_key(&id)
    }

    fn add_outside_regions(&self, regions: &mut BTreeMap<RegionId, DerpRegion>) {
        let of_replicas = self.index.replica_by_region.keys();
        let in_use =
            regions.values().flat_map(|region| &region.nodes).map(|node| node.name.clone());
        let mut names = of_replicas.copied().flat_map(node_names).chain(in_use).collect();
        for (written, id) in self.outside_region_ids() {
            let mut region = self.derp_sources.regions[&written].clone();
            region.region_id = id;
            for relay in &mut region.nodes {
                relay.region_id = id;
            }
            region.make_names_unique(&mut names);
            regions.insert(id, region);
        }
    }

    /// Returns true if the region belongs to a relay that no longer runs.
    pub(crate) fn is_retired_region(&self, region: RegionId) -> bool {
        let replica = self.index.replica_by_region.get(&region);
        replica.and_then(|id| self.replicas.get(id)).is_some_and(|replica| replica.relay.is_none())
    }

    /// Returns true if nodes leave the region because its relay has failed or is under maintenance.
    pub(crate) fn is_region_out_of_service(&self, region: RegionId) -> bool {
        let replica = self.index.replica_by_region.get(&region).and_then(|id| self.replica(*id));
        replica.is_some_and(|replica| replica.relay_silent || is_avoided(replica))
    }

    fn region(&self, replica: &Replica, ring: &[&Replica]) -> Option<(RegionId, DerpRegion)> {
        let id = replica.region_id?;
        let retired =
            || replica.retired_relay.as_ref().filter(|_| self.index.nodes_by_home.contains_key(id));
        let relay = replica.relay.as_ref().or_else(retired)?;
        let or_name = |text: &str| {
            let text = if text.is_empty() { &replica.name } else { text };
            if text.is_empty() { format!("r{}", replica.id) } else { text.to_owned() }
        };
        let order = dial_order(replica, ring);
        let mut relays = order.iter().filter_map(|member| member.relay.as_ref());
        let first = relays.next().unwrap_or(relay);
        // Clients close their connection to a region whose definition changes. Otherwise they send
        // through a frozen relay until their read timeout of 120 s (Tailscale 1.102).
        let is_down = order.first().is_some_and(|member| member.down_since.is_some());
        let suffix = if is_down { " (down)" } else { "" };
        let mut region = DerpRegion {
            region_id: id,
            region_code: or_name(&relay.region_code),
            region_name: or_name(&relay.region_name) + suffix,
            no_measure_no_home: replica.relay.is_none(),
            nodes: nodes(id, first, relays),
            ..DerpRegion::default()
        };
        // A client stays at a stand-in for as long as that connection works. A new name at each
        // start of the first relay makes it dial once more.
        if let ([member, _, ..], [node, ..]) = (order.as_slice(), region.nodes.as_mut_slice())
            && member.incarnation > 1
        {
            node.name = format!("{}-{}", node.name, member.incarnation);
        }
        Some((id, region))
    }
}

/// Returns true if nodes should choose another home region, because the replica is down, drained or
/// about to stop.
fn is_avoided(replica: &Replica) -> bool {
    replica.down_since.is_some() || replica.drained_since.is_some() || replica.stopping
}

#[cfg(test)]
mod tests {
    use hydrascale_types::ReplicaId;

    use super::*;
    use crate::testing::{Tailnet, op};

    fn json(net: &Tailnet) -> String {
        serde_json::to_string(&net.state.derp_map()).unwrap()
    }

    #[test]
    fn a_replica_with_a_relay_is_a_region_with_a_score() {
        let mut net = Tailnet::new();
        assert_eq!(
            json(&net),
            r#"{"HomeParams":{"RegionScore":{}},"Regions":{},"omitDefaultRegions":true}"#
        );
        net.replica_up(1, 1);
        assert_eq!(
            json(&net),
            concat!(
                r#"{"HomeParams":{"RegionScore":{"900":1.0}},"Regions":{"900":{"RegionID":900,"#,
                r#""RegionCode":"alpha","RegionName":"alpha","Nodes":[{"Name":"900a","#,
                r#""RegionID":900,"HostName":"derp1.example.com","IPv4":"192.0.2.1","#,
                r#""IPv6":"none","STUNPort":3478,"DERPPort":8443}]}},"omitDefaultRegions":true}"#
            )
        );
    }

    #[test]
    fn a_dead_replica_repels_until_it_is_back() {
        let mut net = Tailnet::new();
        net.replica_up(1, 1);
        assert!(net.replica_down(1, 1).change.derp_map);
        assert!(json(&net).contains(r#"{"900":10000.0}"#));
        assert!(json(&net).contains(" (down)"));
        assert!(net.replica_up(1, 2).change.derp_map);
        assert!(!json(&net).contains(" (down)"));
        assert!(json(&net).contains(r#"{"900":1.0}"#));
    }

    #[test]
    fn a_drained_replica_repels_until_it_is_undrained() {
        let mut net = Tailnet::new();
        net.replica_up(1, 1);
        let drain = |drained| hydrascale_proto::state::v1::DrainReplica { replica_id: 1, drained };
        assert!(net.ok(drain(true)).change.derp_map);
        assert!(json(&net).contains(r#"{"900":10000.0}"#));
        assert!(net.ok(drain(false)).change.derp_map);
        assert!(json(&net).contains(r#"{"900":1.0}"#));
    }

    #[test]
    fn a_replica_that_is_about_to_stop_repels_until_it_starts_again() {
        let mut net = Tailnet::new();
        net.replica_up(1, 1);
        let stopping = |incarnation| hydrascale_proto::state::v1::ReplicaStopping {
            replica_id: 1,
            incarnation,
        };
        assert!(net.ok(stopping(1)).change.derp_map);
        assert!(json(&net).contains(r#"{"900":10000.0}"#));
        assert!(!net.ok(stopping(1)).change.derp_map, "once");
        assert!(net.replica_up(1, 2).change.derp_map);
        assert!(json(&net).contains(r#"{"900":1.0}"#));
        assert!(!net.ok(stopping(1)).change.derp_map, "too late");
        assert!(json(&net).contains(r#"{"900":1.0}"#));
    }

    #[test]
    fn the_region_of_a_removed_replica_stays_while_a_node_calls_it_home() {
        let mut net = Tailnet::new();
        net.replica_up(1, 1);
        let node = net.add_node(1);
        net.ok(op::report_home(node.0, 900));
        assert!(net.remove_replica(1).change.derp_map);
        let map = net.state.derp_map();
        assert!(map.regions.as_ref().unwrap()[&RegionId(900)].no_measure_no_home);
        assert!(net.ok(op::report_home(node.0, 901)).change.derp_map);
        assert_eq!(net.state.derp_map().regions.unwrap().len(), 0);
        assert!(net.state.replica(ReplicaId(1)).is_none());
    }

    #[test]
    fn deleting_the_last_node_at_home_removes_a_retired_region() {
        let mut net = Tailnet::new();
        net.replica_up(1, 1);
        let node = net.add_node(1);
        net.ok(op::report_home(node.0, 900));
        net.remove_replica(1);
        assert!(net.ok(op::delete_node(node.0)).change.derp_map);
    }
}

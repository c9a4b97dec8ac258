//! DERP maps from outside the cluster.

use hydrascale_proto::state::v1::{DerpSourcesRow, SetDerpSources};

use super::DerpSources;
use crate::apply::result::{OpResult, done, invalid};
use crate::apply::txn::Txn;
use crate::reason;

impl Txn<'_> {
    pub(crate) fn set_derp_sources(&mut self, op: &SetDerpSources) -> OpResult {
        let row = DerpSourcesRow { sources: op.sources.clone(), removed_regions: Vec::new() };
        if row == self.state.derp_sources.row {
            return Ok(done(0));
        }
        let mut new =
            DerpSources::merge(row).ok_or_else(|| invalid(reason::derp_sources_invalid()))?;
        let served = self.state.outside_region_ids().into_iter();
        let removed = served.filter(|(written, _)| !new.regions.contains_key(written));
        new.row.removed_regions = removed.map(|(_, id)| id.0.into()).collect();
        let old_map = self.state.derp_map();
        self.put(new);
        self.change.derp_map |= self.state.derp_map() != old_map;
        Ok(done(0))
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::{DerpSource, RefusalCode};

    use super::*;
    use crate::testing::{Tailnet, done_id, refusal};
    use crate::{DERP_SOURCE_BYTES_MAX, DERP_SOURCES_MAX};

    #[test]
    fn a_later_source_replaces_and_removes_regions_but_not_those_of_replicas() {
        let mut net = Tailnet::new();
        net.replica_up(1, 1);
        let first = [relay(1, "a"), relay(2, "b"), relay(3, "c")].join(",");
        net.ok(sources(&[&first, &relay(2, "d"), r#""3":null,"900":null"#]));
        assert_eq!(relays(&net), ["1 a", "2 d", "900 900a"]);
    }

    #[test]
    fn an_unchanged_map_is_not_sent_again() {
        let mut net = Tailnet::new();
        let one = relay(1, "a");
        assert!(net.ok(sources(&[&one])).change.derp_map);
        assert!(net.ok(sources(&[&one])).writes.is_empty());
        assert!(!net.ok(sources(&[&one, &one])).change.derp_map);
    }

    #[test]
    fn a_region_with_the_id_of_a_replica_gets_another_id_and_keeps_it() {
        let mut net = Tailnet::new();
        net.replica_up(1, 1);
        net.ok(sources(&[&relay(900, "900a"), &relay(901, "b"), &relay(10_900, "b")]));
        let expected = ["900 900a", "901 b", "10900 10900-1", "10901 10901-1"];
        assert_eq!(relays(&net), expected);
        assert_eq!(done_id(&net.replica_up(2, 1)), 902);
        let ids = net.state.outside_region_ids();
        net.remove_replica(1);
        assert_eq!(net.state.outside_region_ids(), ids);
    }

    #[test]
    fn the_map_changes_a_second_time_after_a_region_was_removed() {
        let mut net = Tailnet::new();
        net.ok(sources(&[&relay(1, "a")]));
        let changes = [(); 3].map(|()| net.ok(sources(&[])).change.derp_map);
        assert_eq!(changes, [true, true, false]);
    }

    #[test]
    fn invalid_and_oversized_sources_are_refused() {
        let long = relay(1, &"a".repeat(DERP_SOURCE_BYTES_MAX));
        for op in [sources(&["1"]), sources(&[&long]), sources(&[""; DERP_SOURCES_MAX + 1])] {
            assert_eq!(refusal(&Tailnet::new().apply(op)).0, RefusalCode::Invalid);
        }
    }

    fn relay(region: u16, name: &str) -> String {
        format!(r#""{region}":{{"Nodes":[{{"Name":"{name}"}}]}}"#)
    }

    fn sources(members: &[&str]) -> SetDerpSources {
        let source = |members| DerpSource {
            name: "derp.yaml".into(),
            regions_json: format!("{{{members}}}"),
        };
        SetDerpSources { sources: members.iter().map(source).collect() }
    }

    fn relays(net: &Tailnet) -> Vec<String> {
        let regions = net.state.derp_map().regions.unwrap().into_values();
        let relays = regions.flat_map(|region| region.nodes);
        relays.map(|relay| format!("{} {}", relay.region_id, relay.name)).collect()
    }
}

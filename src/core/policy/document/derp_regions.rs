//! DERP regions of a policy.

use std::collections::BTreeMap;

use hydrascale_types::RegionId;
use hydrascale_types::tailcfg::{DerpMap, DerpRegion};

/// DERP regions that a policy adds to the DERP map, or removes from it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DerpRegions {
    /// True if the regions of the replicas, URLs and files are removed from the map.
    pub omit_default: bool,
    /// Regions by id; `None` removes the region from the map.
    pub regions: BTreeMap<RegionId, Option<DerpRegion>>,
}

impl DerpRegions {
    /// Adds the regions to a map; they replace regions with the same ids.
    pub fn merge_into(&self, map: &mut DerpMap) {
        let regions = map.regions.get_or_insert_default();
        let scores = map.home_params.as_mut();
        if let Some(scores) = scores.and_then(|params| params.region_score.as_mut()) {
            // The score of a replica's region does not apply to a region that replaced it.
            scores.retain(|id, _| !self.omit_default && !self.regions.contains_key(id));
        }
        if self.omit_default {
            regions.clear();
        }
        let relays = self.regions.values().flatten().flat_map(|region| &region.nodes);
        let mut names = relays.map(|relay| relay.name.clone()).collect();
        for region in regions.values_mut() {
            region.make_names_unique(&mut names);
        }
        for (id, region) in &self.regions {
            match region {
                Some(region) => regions.insert(*id, region.clone()),
                None => regions.remove(id),
            };
        }
    }
}

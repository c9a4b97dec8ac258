//! Regions of relays outside the cluster, by the URL or file that describes them.

mod apply;

use std::collections::BTreeMap;

use bytes::Bytes;
use hydrascale_proto::state::v1::{DerpSource, DerpSourcesRow};
use hydrascale_types::RegionId;
use hydrascale_types::tailcfg::DerpRegion;

use crate::tables::Codec;
use crate::tables::codec::encode;
use crate::tables::load_error::RowError;

/// Maximum number of sources: all of them must fit into one command.
pub const DERP_SOURCES_MAX: usize = 12;
/// Maximum size of the regions of one source as compact JSON, in bytes: some hundred relays. Every
/// full map contains them.
pub const DERP_SOURCE_BYTES_MAX: usize = 64 * 1024;

/// Regions of one source; `None` removes the region of an earlier source.
pub type SourceRegions = BTreeMap<RegionId, Option<DerpRegion>>;

/// Stored sources, and the result of merging them.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct DerpSources {
    pub(crate) row: DerpSourcesRow,
    pub(crate) regions: BTreeMap<RegionId, DerpRegion>,
}

impl DerpSources {
    /// Merges the sources; returns `None` if one is invalid or a limit is exceeded.
    pub(crate) fn merge(row: DerpSourcesRow) -> Option<Self> {
        let is_long = |source: &DerpSource| source.regions_json.len() > DERP_SOURCE_BYTES_MAX;
        if row.sources.len() > DERP_SOURCES_MAX || row.sources.iter().any(is_long) {
            return None;
        }
        let mut all = SourceRegions::new();
        for source in &row.sources {
            all.append(&mut serde_json::from_str(&source.regions_json).ok()?);
        }
        let regions = all.into_iter().filter_map(|(id, region)| Some((id, region?)));
        Some(Self { row, regions: regions.collect() })
    }
}

impl Codec for DerpSources {
    type Message = DerpSourcesRow;

    fn to_bytes(&self) -> Bytes {
        encode(&self.row)
    }

    fn from_message(row: DerpSourcesRow) -> Result<Self, RowError> {
        Self::merge(row).ok_or(RowError::Field("sources"))
    }
}

//! All nodes, encoded in chunks that are identified by a digest of their content.
//!
//! A digest means the same on every replica, also after a restart or a restore. A caller can
//! therefore ask any replica for what it lacks, and no replica keeps a history of changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use data_encoding::BASE64URL_NOPAD;
use hydrascale_api_types::inventory::DetailedNode;
use hydrascale_api_types::nodes::updates::recommended_release;
use hydrascale_api_types::{NodeJson, NodeView};
use hydrascale_state::{RouteTable, State};
use hydrascale_types::{NodeId, Timestamp};
use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};
use sha2::{Digest, Sha256};

use crate::v2::DeviceView;

/// Number of consecutive ids in a chunk. With 10,000 nodes, a request then has 16 kB, and a chunk
/// about 30 kB.
const CHUNK_IDS: u64 = 16;
/// Length of a digest. Nodes choose parts of the content, and must not be able to hide a change.
const DIGEST_BYTES: usize = 16;

/// Chunks of one state; empty until the first request.
#[derive(Default)]
pub(crate) struct Chunks {
    state: Arc<State>,
    routes: RouteTable,
    base_domain: String,
    /// Chunks by their first possible id; none is empty.
    by_start: BTreeMap<u64, Chunk>,
}

/// Encoded `NodeChunk`.
#[derive(Serialize)]
struct Chunk {
    digest: String,
    nodes: Box<RawValue>,
}

/// Encoded `NodeChanges`.
#[derive(Serialize)]
struct Changes<'a> {
    added: Vec<&'a Chunk>,
    removed: BTreeSet<String>,
}

impl Chunks {
    /// Encodes the chunks that differ in `state`. After a failure there are no chunks.
    pub(super) fn update(
        &mut self,
        state: Arc<State>,
        base_domain: &str,
    ) -> serde_json::Result<()> {
        let mut old = std::mem::take(self);
        // These are part of every device.
        if old.base_domain != base_domain
            || recommended_release(&old.state) != recommended_release(&state)
            || old.state.lock() != state.lock()
            || old.state.derp_map().regions != state.derp_map().regions
        {
            old = Self::default();
        }
        let routes = RouteTable::of(&state);
        let mut changed = state.differing_nodes(&old.state);
        changed.extend(routes.differing_nodes(&old.routes));
        let starts: BTreeSet<u64> = changed.iter().map(|id| id.0 - id.0 % CHUNK_IDS).collect();
        let view = DeviceView::complete(&state, base_domain);
        let mut by_start = old.by_start;
        for start in starts {
            match Chunk::encode(start, &state, &routes, &view)? {
                Some(chunk) => by_start.insert(start, chunk),
                None => by_start.remove(&start),
            };
        }
        *self = Self { state, routes, base_domain: base_domain.to_owned(), by_start };
        Ok(())
    }

    /// Returns the response for a caller that has the chunks with these digests.
    pub(super) fn changes(&self, mut known: BTreeSet<String>) -> serde_json::Result<Vec<u8>> {
        let lacking = self.by_start.values().filter(|chunk| !known.remove(&chunk.digest));
        let added = lacking.collect();
        serde_json::to_vec(&Changes { added, removed: known })
    }
}

impl Chunk {
    fn encode(
        start: u64,
        state: &State,
        routes: &RouteTable,
        view: &DeviceView<'_>,
    ) -> serde_json::Result<Option<Self>> {
        let mut nodes = Vec::new();
        for node in (0..CHUNK_IDS).filter_map(|offset| state.node(NodeId(start + offset))) {
            let device = view.device(node);
            let node = NodeJson {
                // The current time would change the digest.
                last_seen: device.last_seen,
                ..NodeJson::new(state, node, NodeView::List(routes), Timestamp::default())
            };
            nodes.push(DetailedNode { node, device });
        }
        if nodes.is_empty() {
            return Ok(None);
        }
        let nodes = to_raw_value(&nodes)?;
        let digest = BASE64URL_NOPAD.encode(&Sha256::digest(nodes.get())[..DIGEST_BYTES]);
        Ok(Some(Self { digest, nodes }))
    }
}

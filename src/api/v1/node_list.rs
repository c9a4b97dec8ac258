//! Body of `GET /node`, kept encoded and shared by all readers.
//!
//! The first reader after a change encodes the changed nodes and replaces their chunks. `lastSeen`
//! of a connected node is the current second, which has a fixed length and is overwritten in place.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::ops::Range;
use std::sync::Arc;

use axum::body::Body;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use bytes::{Bytes, BytesMut};
use hydrascale_api_types::nodes::updates::recommended_release;
use hydrascale_api_types::{NodeJson, NodeView};
use hydrascale_state::{RouteTable, State};
use hydrascale_types::{NodeId, Timestamp};
use tokio::sync::Mutex;

use crate::blocking::run_blocking;
use crate::call::Call;
use crate::error::{ApiError, ApiResult, ErrorKind};

/// Number of consecutive ids in a chunk. About 120 kB: cheap to copy, and worth a system call.
const CHUNK_IDS: u64 = 128;
/// Text before the value of `lastSeen`. Inside a JSON string its quotes would be escaped.
const LAST_SEEN: &str = r#","lastSeen":""#;

/// Encoded list of all nodes. Clones share it; it is empty until the first request.
#[derive(Clone, Default)]
pub(crate) struct NodeList(Arc<Mutex<Encoded>>);

impl NodeList {
    /// Lists the nodes of the current state, which is not older than the one of the request.
    pub(crate) async fn respond(&self, call: &Call) -> ApiResult<Response> {
        let mut encoded = Arc::clone(&self.0).lock_owned().await;
        let state = call.newest_state();
        let second = Timestamp::from_unix_ms(call.now().unix_ms() / 1000 * 1000);
        let parts = if Arc::ptr_eq(&encoded.state, &state) && encoded.second == Some(second) {
            encoded.parts()
        } else {
            // The lock moves along, so the update also completes if this reader disconnects.
            let update = move || encoded.update(state, second).map(|()| encoded.parts());
            run_blocking(update).await?.map_err(|error| {
                ApiError::new(ErrorKind::Internal, format!("cannot encode a node: {error}"))
            })?
        };
        let length: usize = parts.iter().map(Bytes::len).sum();
        let parts = futures::stream::iter(parts.into_iter().map(Ok::<_, Infallible>));
        let kind = [(CONTENT_TYPE, "application/json")];
        Ok((kind, [(CONTENT_LENGTH, length)], Body::from_stream(parts)).into_response())
    }
}

#[derive(Default)]
struct Encoded {
    state: Arc<State>,
    routes: RouteTable,
    second: Option<Timestamp>,
    /// Chunks by their first possible id; none is empty.
    chunks: BTreeMap<u64, Chunk>,
}

impl Encoded {
    /// Updates the list; after a failure the list is empty.
    fn update(&mut self, state: Arc<State>, second: Timestamp) -> serde_json::Result<()> {
        let mut old = std::mem::take(self);
        if recommended_release(&old.state) != recommended_release(&state) {
            old = Self::default();
        }
        let routes = RouteTable::of(&state);
        let mut changed = state.differing_nodes(&old.state);
        changed.extend(routes.differing_nodes(&old.routes));
        let mut new = Self { state, routes, second: Some(second), chunks: old.chunks };
        let starts: BTreeSet<u64> = changed.iter().map(|id| id.0 - id.0 % CHUNK_IDS).collect();
        for start in starts {
            new.replace_chunk(start, &changed, second)?;
        }
        if old.second != new.second {
            let time = second.to_string();
            for chunk in new.chunks.values_mut() {
                chunk.set_last_seen(&time);
            }
        }
        *self = new;
        Ok(())
    }

    fn replace_chunk(
        &mut self,
        start: u64,
        changed: &BTreeSet<NodeId>,
        now: Timestamp,
    ) -> serde_json::Result<()> {
        let old = self.chunks.remove(&start).unwrap_or_default();
        let mut bytes = Vec::with_capacity(old.bytes.len());
        let mut entries = BTreeMap::new();
        for id in (0..CHUNK_IDS).map(|offset| NodeId(start + offset)) {
            let begin = bytes.len();
            let last_seen =
                if let Some(kept) = old.entries.get(&id).filter(|_| !changed.contains(&id)) {
                    bytes.extend_from_slice(&old.bytes[kept.range.clone()]);
                    kept.last_seen
                } else if let Some(node) = self.state.node(id) {
                    let json = NodeJson::new(&self.state, node, NodeView::List(&self.routes), now);
                    let text = format!(",{}", serde_json::to_string(&json)?);
                    bytes.extend_from_slice(text.as_bytes());
                    let name = text.find(LAST_SEEN).filter(|_| self.state.is_connected(node));
                    name.map(|at| at + LAST_SEEN.len())
                } else {
                    continue;
                };
            let range = begin..bytes.len();
            entries.insert(id, Entry { range, last_seen });
        }
        if !entries.is_empty() {
            let bytes = bytes.into_boxed_slice().into();
            self.chunks.insert(start, Chunk { bytes, entries });
        }
        Ok(())
    }

    fn parts(&self) -> Vec<Bytes> {
        let mut chunks = self.chunks.values().map(|chunk| &chunk.bytes);
        let mut parts = vec![Bytes::from_static(br#"{"nodes":["#)];
        parts.extend(chunks.next().map(|first| first.slice(",".len()..)));
        parts.extend(chunks.cloned());
        parts.push(Bytes::from_static(b"]}"));
        parts
    }
}

#[derive(Default)]
struct Chunk {
    /// JSON objects, each after a comma.
    bytes: Bytes,
    entries: BTreeMap<NodeId, Entry>,
}

struct Entry {
    range: Range<usize>,
    /// Offset of the value of `lastSeen` in the range, if the node is connected.
    last_seen: Option<usize>,
}

impl Chunk {
    fn set_last_seen(&mut self, time: &str) {
        let place = |entry: &Entry| Some(entry.range.start + entry.last_seen?);
        let mut places = self.entries.values().filter_map(place).peekable();
        if places.peek().is_none() {
            return;
        }
        // This copies the bytes only while a response still refers to them.
        let mut bytes = BytesMut::from(std::mem::take(&mut self.bytes));
        for at in places {
            bytes[at..at + time.len()].copy_from_slice(time.as_bytes());
        }
        self.bytes = bytes.freeze();
    }
}

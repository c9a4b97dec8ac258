//! Exchange of path reports with other replicas. Messages may be lost, repeated or reordered.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use hydrascale_proto::state::v1::PathEnvelope;
use hydrascale_state::PathReport;
use hydrascale_types::TailnetId;
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::broadcast;

use super::PathReports;
use crate::{ClusterMetrics, Limit};

/// Number of messages that a link may lag: about a second of a storm of clients. A slower link
/// starts again with the pending reports.
const MESSAGES_KEPT: usize = 1024;

/// Messages about paths between this replica and the others, for all tailnets.
pub struct PathLinks {
    /// Reports of each open handle. A tailnet without a handle has no clients here.
    tailnets: Mutex<BTreeMap<TailnetId, Vec<Weak<PathReports>>>>,
    messages: broadcast::Sender<Bytes>,
    pub(super) metrics: ClusterMetrics,
}

impl PathLinks {
    pub(crate) fn new(metrics: ClusterMetrics) -> Self {
        Self { tailnets: Mutex::default(), messages: broadcast::channel(MESSAGES_KEPT).0, metrics }
    }

    pub(super) fn register(&self, reports: &Arc<PathReports>) {
        let mut tailnets = self.tailnets.lock();
        tailnets.retain(|_, handles| {
            handles.retain(|handle| handle.strong_count() > 0);
            !handles.is_empty()
        });
        tailnets.entry(reports.tailnet).or_default().push(Arc::downgrade(reports));
    }

    pub(super) fn send(&self, tailnet: TailnetId, report: &PathReport) {
        // A single replica has no receivers.
        let _ = self.messages.send(encode(tailnet, report));
    }

    /// Returns the messages for another replica: all pending reports, and then the new ones.
    pub fn messages(self: &Arc<Self>) -> BoxStream<'static, Bytes> {
        let start = (Arc::clone(self), self.messages.subscribe());
        let new = stream::unfold(start, |(links, mut receiver)| async move {
            let messages = match receiver.recv().await {
                Ok(message) => vec![message],
                Err(_) => {
                    links.metrics.limit_hit(Limit::PathMessages);
                    receiver = receiver.resubscribe();
                    links.pending_messages()
                }
            };
            Some((stream::iter(messages), (links, receiver)))
        });
        stream::iter(self.pending_messages()).chain(new.flatten()).boxed()
    }

    fn pending_messages(&self) -> Vec<Bytes> {
        let handles: Vec<_> = self.tailnets.lock().values().flatten().cloned().collect();
        let mut messages = Vec::new();
        for handle in handles.iter().filter_map(Weak::upgrade) {
            let reports: Vec<_> = handle.table.lock().reports().cloned().collect();
            messages.extend(reports.iter().map(|report| encode(handle.tailnet, report)));
        }
        messages
    }

    /// Handles a message of another replica; returns false if it is not a path report.
    pub fn receive(&self, message: &[u8]) -> bool {
        let Ok(PathEnvelope { tailnet_id, report: Some(report) }) = PathEnvelope::decode(message)
        else {
            return false;
        };
        if let Some(report) = PathReport::parse(&report).map(Arc::new) {
            let handles = self.tailnets.lock().get(&TailnetId(tailnet_id)).cloned();
            for handle in handles.iter().flatten().filter_map(Weak::upgrade) {
                handle.receive(&report);
            }
        }
        true
    }
}

fn encode(tailnet: TailnetId, report: &PathReport) -> Bytes {
    PathEnvelope { tailnet_id: tailnet.0, report: Some(report.to_proto()) }.encode_to_vec().into()
}

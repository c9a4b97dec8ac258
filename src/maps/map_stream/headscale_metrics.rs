//! Metrics of map streams under the names and labels that headscale's dashboards use.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hydrascale_net::metrics::family_with;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};

type Counters<const LABELS: usize> = Family<[(&'static str, &'static str); LABELS], Counter>;

/// Kind of a message in a map stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MessageKind {
    Full,
    Delta,
    Request,
    KeepAlive,
}

hydrascale_net::metrics! {
    /// Counters and histograms.
    pub struct HeadscaleMetrics, prefix "headscale" {
        sent: Counters<2> = "mapresponse_sent", "Messages sent to nodes",
            family_with(&[("status", "ok"), ("type", "keepalive")]);
        generated: Counters<1> = "mapresponse_generated", "Messages built for nodes, without keep-alives",
            family_with(&[("response_type", "full")]);
        /// Series of `sent` and `generated` for delivered deltas, which are too many for a lookup each.
        deltas: Arc<OnceLock<[Counter; 2]>>;
        reports: Counters<1> = "mapresponse_endpoint_updates",
            "Map requests that only report the state of a node", family_with(&[("status", "ok")]);
        ended: Counters<1> = "mapresponse_ended", "Ended map streams", family_with(&[("reason", "done")]);
        batch_size: Histogram = "nodestore_batch_size", "Changed nodes in a batch of changes",
            Histogram::new(exponential_buckets(1.0, 4.0, 8));
        batch_duration: Histogram = "nodestore_batch_duration_seconds",
            "Time to update peers and routes for a batch of changes",
            Histogram::new(exponential_buckets(0.000_25, 4.0, 8));
        "nodestore_peers_calculation_duration_seconds",
            "Time to update peers and routes for a batch of changes",
            |metrics| metrics.batch_duration.clone();
    }
}

impl HeadscaleMetrics {
    /// Counts a map request that asks for no map.
    pub fn reported(&self) {
        self.reports.get_or_create(&[("status", "ok")]).inc();
    }

    pub(super) fn sent(&self, kind: MessageKind, is_ok: bool) {
        let name = match kind {
            MessageKind::Full => "full",
            MessageKind::Delta => "patch",
            MessageKind::Request => "ping",
            MessageKind::KeepAlive => "keepalive",
        };
        let status = if is_ok { "ok" } else { "error" };
        let sent = || self.sent.get_or_create_owned(&[("status", status), ("type", name)]);
        let generated = || self.generated.get_or_create_owned(&[("response_type", name)]);
        if kind == MessageKind::Delta && is_ok {
            for counter in self.deltas.get_or_init(|| [sent(), generated()]) {
                counter.inc();
            }
            return;
        }
        sent().inc();
        if kind != MessageKind::KeepAlive {
            generated().inc();
        }
    }

    pub(super) fn ended(&self, by_client: bool) {
        let reason = if by_client { "done" } else { "cancelled" };
        self.ended.get_or_create(&[("reason", reason)]).inc();
    }

    pub(super) fn batch(&self, nodes: usize, duration: Duration) {
        self.batch_size.observe(nodes as f64);
        self.batch_duration.observe(duration.as_secs_f64());
    }
}

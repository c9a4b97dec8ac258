//! Metrics of map streams under the names and labels that headscale's dashboards use.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

type Counters<const LABELS: usize> = Family<[(&'static str, &'static str); LABELS], Counter>;

/// Kind of a message in a map stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MessageKind {
    Full,
    Delta,
    Request,
    KeepAlive,
}

/// Counters and histograms. Clones share them.
#[derive(Clone, Debug)]
pub struct HeadscaleMetrics {
    sent: Counters<2>,
    generated: Counters<1>,
    /// Series of `sent` and `generated` for delivered deltas, which are too many for a lookup each.
    deltas: Arc<OnceLock<[Counter; 2]>>,
    reports: Counters<1>,
    ended: Counters<1>,
    batch_size: Histogram,
    batch_duration: Histogram,
}

impl Default for HeadscaleMetrics {
    fn default() -> Self {
        Self {
            sent: starting_with([("status", "ok"), ("type", "keepalive")]),
            generated: starting_with([("response_type", "full")]),
            deltas: Arc::default(),
            reports: starting_with([("status", "ok")]),
            ended: starting_with([("reason", "done")]),
            batch_size: Histogram::new(exponential_buckets(1.0, 4.0, 8)),
            batch_duration: Histogram::new(exponential_buckets(0.000_25, 4.0, 8)),
        }
    }
}

impl HeadscaleMetrics {
    /// Registers all metrics in `registry`, which adds the prefix `headscale`.
    pub fn register(&self, registry: &mut Registry) {
        let maps = registry.sub_registry_with_prefix("mapresponse");
        maps.register("sent", "Messages sent to nodes", self.sent.clone());
        let help = "Messages built for nodes, without keep-alives";
        maps.register("generated", help, self.generated.clone());
        let help = "Map requests that only report the state of a node";
        maps.register("endpoint_updates", help, self.reports.clone());
        maps.register("ended", "Ended map streams", self.ended.clone());
        let store = registry.sub_registry_with_prefix("nodestore");
        let help = "Changed nodes in a batch of changes";
        store.register("batch_size", help, self.batch_size.clone());
        let help = "Time to update peers and routes for a batch of changes";
        for name in [
            "batch_duration_seconds",
            "peers_calculation_duration_seconds",
        ] {
            store.register(name, help, self.batch_duration.clone());
        }
    }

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
        let sent = || {
            self.sent
                .get_or_create_owned(&[("status", status), ("type", name)])
        };
        let generated = || {
            self.generated
                .get_or_create_owned(&[("response_type", name)])
        };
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

/// Creates a family with one series, because an empty one is not exported.
fn starting_with<const N: usize>(labels: [(&'static str, &'static str); N]) -> Counters<N> {
    let family = Counters::<N>::default();
    family.get_or_create(&labels).inc_by(0);
    family
}

//! Map streams: long polls in which a node receives its netmap and all later changes of it.
//!
//! ```text
//! Cluster --changes--> feed (one task: batches into one Delta) --to its audience--> driver (one per
//! stream: full map, deltas, keep-alives) --frames--> FrameSink (HTTP/2 inside Noise)
//! registry (open streams) --> recorder (one task) --stream records--> Cluster
//! ```
//!
//! The first message is a full map, and no delta precedes it: a stream subscribes to changes first
//! and then reads its state, so that it misses none. A stream that lags too far gets a new full
//! map.

mod account_notice;
mod batch;
mod compute_limit;
mod cost_findings;
mod driver;
mod duplicates;
mod feed;
mod full_maps;
mod hand_offs;
mod headscale_metrics;
mod joins;
mod metrics;
mod notices;
mod once_map;
mod one_shots;
mod recorder;
mod registry;
mod service_state;
mod shared_delta;
mod stream;
mod subscribers;
#[cfg(test)]
mod tests;

use std::future::pending;
use std::sync::{Arc, Weak};
use std::time::Duration;

use hydrascale_findings::Finding;
use hydrascale_netmap::{KeepAlive, NetmapConfig, NetmapInput};
use hydrascale_state::State;
use hydrascale_types::{NodeId, Timestamp};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::sleep;

use self::compute_limit::ComputeLimit;
use self::cost_findings::CostFindings;
use self::driver::{Driver, StreamContext};

pub use self::driver::{FrameSink, SinkError};
use self::feed::Feed;
use self::full_maps::FullMaps;
use self::hand_offs::HandOffs;
pub use self::headscale_metrics::HeadscaleMetrics;
pub use self::metrics::{Bound, MapMetrics, StreamEnd};
use self::one_shots::OneShots;
use self::recorder::Recorder;
use self::registry::Registry;
pub use self::service_state::ServiceState;
pub use self::stream::{MapKind, StreamRequest};
use crate::c2n::{C2n, LocalProber};
use hydrascale_cluster::Cluster;
use hydrascale_net::clock::Clock;
use hydrascale_net::reloadable::Reloadable;
use hydrascale_runtime::tasks::Tasks;

/// All map streams of this replica. Cloning is cheap.
#[derive(Clone)]
pub struct MapStreams {
    inner: Arc<Inner>,
}

type Registries = Arc<Mutex<Vec<Weak<Registry>>>>;

struct Inner {
    context: Arc<StreamContext>,
    registry: Arc<Registry>,
    /// Registries of all tailnets on this replica.
    registries: Registries,
    one_shots: OneShots,
    cost_findings: CostFindings,
    tasks: Tasks,
}

impl MapStreams {
    /// Connects map streams to the cluster's changes. When `config` changes, each gets a full map.
    pub fn new(
        cluster: Cluster,
        config: Reloadable<NetmapConfig>,
        clock: impl Fn() -> Timestamp + Send + Sync + 'static,
    ) -> Self {
        let c2n = C2n::new(cluster.clone());
        Self::start(
            cluster,
            config,
            Clock::new(clock),
            c2n,
            MapMetrics::default(),
            Arc::default(),
            pending(),
        )
    }

    /// Creates the map streams of another tailnet, with the same counters. After `retired` has
    /// resolved they record no more streams, so that a successor can.
    pub fn for_tailnet(
        &self,
        cluster: Cluster,
        config: Reloadable<NetmapConfig>,
        retired: impl Future<Output = ()> + Send + 'static,
    ) -> Self {
        let c2n = self.c2n().for_tailnet(cluster.clone());
        let clock = self.inner.context.clock.clone();
        let registries = Arc::clone(&self.inner.registries);
        Self::start(cluster, config, clock, c2n, self.metrics().clone(), registries, retired)
    }

    fn start(
        cluster: Cluster,
        config: Reloadable<NetmapConfig>,
        clock: Clock,
        c2n: C2n,
        metrics: MapMetrics,
        registries: Registries,
        retired: impl Future<Output = ()> + Send + 'static,
    ) -> Self {
        let mut tasks = JoinSet::new();
        let feed = Feed::spawn(&cluster, &config, clock.clone(), &metrics, &mut tasks);
        let registry = Arc::new(Registry::default());
        let c2n = Arc::new(c2n);
        registries.lock().retain(|other| other.strong_count() > 0);
        registries.lock().push(Arc::downgrade(&registry));
        let recorder = Recorder::new(
            cluster.clone(),
            Arc::clone(&registry),
            Arc::clone(&c2n),
            metrics.clone(),
        );
        tasks.spawn(cluster.cpu().run(async move {
            tokio::select! {
                biased;
                () = retired => {}
                () = recorder.run() => {}
            }
        }));
        let cpu = cluster.cpu().clone();
        let context = StreamContext {
            c2n,
            cluster,
            config,
            clock,
            feed,
            full_maps: FullMaps::new(metrics.clone(), cpu.clone()),
            delta_compute_limit: ComputeLimit::new(cpu),
            metrics,
            keep_alive: KeepAlive::default(),
            hand_offs: HandOffs::default(),
        };
        let inner = Inner {
            context: Arc::new(context),
            registry,
            registries,
            one_shots: OneShots::default(),
            cost_findings: CostFindings::default(),
            tasks: Tasks::new("map streams", tasks),
        };
        Self { inner: Arc::new(inner) }
    }

    /// Returns the task that replaces failed routers in these streams while there is no quorum.
    pub fn local_prober(&self) -> LocalProber {
        let context = &self.inner.context;
        LocalProber {
            cluster: context.cluster.clone(),
            c2n: Arc::clone(&context.c2n),
            health: context.feed.router_health.clone(),
        }
    }

    /// Streams a node's netmap into `sink` until the client or this replica ends the stream, or
    /// sends a single full map. An older request of the same kind by the same node on this replica
    /// ends first. `found` is the state in which the node was found.
    ///
    /// # Cancel safety
    /// Dropping the future ends the stream and closes its record.
    pub async fn serve(
        &self,
        request: StreamRequest,
        found: Arc<State>,
        sink: &mut impl FrameSink,
    ) -> StreamEnd {
        let context = &self.inner.context;
        let (node, kind, process) = (request.node_id, request.kind, request.process);
        let mut driver = Driver::new(context, request, found);
        // If the connection is lost, this future is dropped; every other end sets its reason.
        let mut counted = CountedEnd { metrics: &context.metrics, reason: StreamEnd::Closed };
        let reason = match kind {
            MapKind::Once | MapKind::Unlock => {
                let registration = self.inner.one_shots.enter(node);
                tokio::select! {
                    biased;
                    () = registration.replaced() => StreamEnd::Replaced,
                    sent = driver.send_full_map(sink) => sent.err().unwrap_or(StreamEnd::Sent),
                }
            }
            MapKind::Stream => {
                let known = context.cluster.newest_stream(node);
                let mut registration = self.inner.registry.enter(node, known, process);
                let _guard = context.cluster.begin_stream(node);
                tokio::select! {
                    biased;
                    // Also in the middle of a frame: nothing more is sent after it.
                    () = registration.replaced() => StreamEnd::Replaced,
                    reason = driver.run(sink) => reason,
                }
            }
        };
        counted.reason = reason;
        if reason == StreamEnd::Replaced && context.cluster.state().is_duplicated(node) {
            // The client reconnects at once, and replaces the stream of the other one.
            sleep(duplicates::TAKEOVER_DELAY).await;
        }
        reason
    }

    /// Returns the newest input of netmaps, without waiting for the latest changes.
    pub fn newest_netmap_input(&self) -> Arc<NetmapInput> {
        self.inner.context.feed.netmap_input()
    }

    /// Returns the last known findings about the cost limits of the policy in force, and updates them in
    /// the background.
    pub fn cost_findings(&self) -> Vec<Finding> {
        let input = self.newest_netmap_input();
        let Some(version) = input.state.policy().map(|policy| policy.version) else {
            return Vec::new();
        };
        let cpu = self.inner.context.cluster.cpu().clone();
        let input_version = input.version();
        let search = move || cost_findings::search(&input);
        self.inner.cost_findings.get(version, input_version, cpu, search)
    }

    /// Returns the input of netmaps as of this log index of a change or later; `None` when the
    /// replica stops.
    pub async fn netmap_input_at(&self, index: u64) -> Option<Arc<NetmapInput>> {
        self.inner.context.feed.netmap_input_at(index).await
    }

    /// Returns true if this replica has just closed the stream of this client process, to make it try
    /// the other replicas.
    pub fn is_returning(&self, node: NodeId, process: u64) -> bool {
        self.inner.context.hand_offs.is_returning(node, process)
    }

    /// Resolves when clients should move to other replicas.
    pub async fn clients_should_move(&self) {
        let mut service = self.inner.context.feed.service();
        if service.wait_for(|service| service.should_move_clients()).await.is_err() {
            // The sender is gone: this replica is stopping.
            pending::<()>().await;
        }
    }

    /// Resolves when a task that all streams share ends, which only a fault causes; returns the
    /// fault.
    pub async fn ended(&self) -> String {
        self.inner.tasks.ended().await
    }

    /// Returns the requests to clients, which map streams carry.
    pub fn c2n(&self) -> &Arc<C2n> {
        &self.inner.context.c2n
    }

    /// Returns the configuration from which netmaps are built.
    pub fn config(&self) -> Arc<NetmapConfig> {
        self.inner.context.config.get()
    }

    /// Returns the time for which the oldest new stream has waited for its turn to get a full map.
    pub fn queue_delay(&self) -> Duration {
        self.inner.context.full_maps.queue_delay()
    }

    /// Returns the number of open streams of all tailnets.
    pub fn count(&self) -> usize {
        let registries = self.inner.registries.lock();
        registries.iter().filter_map(Weak::upgrade).map(|registry| registry.count()).sum()
    }

    /// Returns the counters of map streams.
    pub fn metrics(&self) -> &MapMetrics {
        &self.inner.context.metrics
    }
}

/// Counts the end of a stream, including one whose future is dropped.
struct CountedEnd<'a> {
    metrics: &'a MapMetrics,
    reason: StreamEnd,
}

impl Drop for CountedEnd<'_> {
    fn drop(&mut self) {
        self.metrics.ended(self.reason);
    }
}

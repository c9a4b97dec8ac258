//! Full maps: admission control, memory, and the pages that concurrent ones share.
//!
//! After a replica has failed, all its clients request a full map at once. Only some are built at a
//! time: this leaves the other processors to the rest of the replica, above all to Raft heartbeats.
//! A waiting request is served from the state that an earlier one has read meanwhile.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hydrascale_net::queue::Queue;
use hydrascale_netmap::{Encoding, FullMapBuilder, NetmapConfig, NetmapInput, Page};
use hydrascale_runtime::cpu_share::CpuShare;
use hydrascale_state::Node;
use hydrascale_types::tailcfg::MapResponse;
use hydrascale_types::{NodeId, Timestamp};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

use super::compute_limit::ComputeLimit;
use super::metrics::{Bound, MapMetrics};

/// Maximum number of full maps being built. Their memory is limited by [`FrameMemory`];
/// this limits the number of requests that keep old states in memory.
pub(super) const SLOTS: usize = 256;
/// Time after which a client that has not received its full map counts as slow: slow clients
/// must not delay fast ones.
pub(super) const FRESH_TIME_MAX: Duration = Duration::from_secs(5);
/// Time for which full maps may be built from one state although nothing changed: they contain the
/// current time.
const STATE_AGE_MAX: Duration = Duration::from_secs(5);
/// Memory limit for fresh frames, in bytes: a netmap of 10,000 peers takes 2 MB compressed, 8 MB
/// otherwise.
const FRESH_BYTES_MAX: u32 = 128 * 1024 * 1024;
/// Memory limit for frames of slow clients, in bytes: a hundred netmaps of the largest tailnet on slow
/// links.
pub(super) const SLOW_BYTES_MAX: u32 = 256 * 1024 * 1024;
/// Minimum average rate of a slow client, in bytes per second: the rate of the slowest mobile
/// links. A client below it never catches up with a large tailnet and only occupies memory.
const RATE_MIN: u64 = 4 * 1024;
/// Additional time for a slow client: a link may be interrupted this long without being slow.
const RATE_GRACE_PERIOD: Duration = Duration::from_secs(60);
/// Maximum size of the shared pages of one state, in bytes: the pages of 100,000 nodes in a few
/// classes. Further pages are encoded for each viewer.
const SHARED_BYTES_MAX: usize = 128 * 1024 * 1024;

/// Admission control for full maps, and the state from which concurrent ones are built.
pub(super) struct FullMaps {
    slots: Semaphore,
    /// New streams, of which only the first waits for a slot.
    new_streams: Queue,
    compute_limit: ComputeLimit,
    memory: FrameMemory,
    /// State from which the last full map was built; `None` while none is built or fresh.
    newest: Mutex<Option<Arc<SharedFullMap>>>,
    metrics: MapMetrics,
}

/// Slot of a request that gets a full map.
pub(super) struct Slot<'a> {
    full_maps: &'a FullMaps,
    permit: Option<SemaphorePermit<'a>>,
    memory: Option<FreshFrame<'a>>,
}

impl FullMaps {
    pub(super) fn new(metrics: MapMetrics, cpu: CpuShare) -> Self {
        Self {
            slots: Semaphore::new(SLOTS),
            new_streams: Queue::new(1),
            compute_limit: ComputeLimit::new(cpu),
            memory: FrameMemory::new(metrics.clone()),
            newest: Mutex::default(),
            metrics,
        }
    }

    /// Waits for a slot for the first map of a stream. Established streams go ahead, because their
    /// full maps may revoke access.
    pub(super) async fn acquire_first_slot(&self) -> Slot<'_> {
        let _turn = self.new_streams.acquire().await;
        self.acquire_slot().await
    }

    /// Returns the waiting time of the oldest new stream.
    pub(super) fn queue_delay(&self) -> Duration {
        self.new_streams.delay()
    }

    /// Waits for a free slot.
    pub(super) async fn acquire_slot(&self) -> Slot<'_> {
        let permit = match self.slots.try_acquire() {
            Ok(permit) => Some(permit),
            Err(_) => {
                self.metrics.bound_hit(Bound::WholeMaps);
                self.slots.acquire().await.ok()
            }
        };
        Slot { full_maps: self, permit, memory: None }
    }

    /// Runs a build on a blocking thread when a permit is available; `None` when the replica stops.
    /// Returns the permit with the result: the next build starts once there is memory for this one.
    pub(super) async fn build<T: Send + 'static>(
        &self,
        build: impl FnOnce() -> T + Send + 'static,
    ) -> Option<(T, OwnedSemaphorePermit)> {
        self.compute_limit.run(build).await
    }

    /// Returns the state to build full maps from, applied up to `needed` at least, as `input` is.
    pub(super) fn newest(
        &self,
        input: Arc<NetmapInput>,
        config: Arc<NetmapConfig>,
        needed: u64,
        now: Timestamp,
    ) -> Arc<SharedFullMap> {
        let mut newest = self.newest.lock();
        let is_recent = |full_map: &&Arc<SharedFullMap>| {
            let builder = full_map.builder();
            Arc::ptr_eq(&full_map.config, &config)
                && builder.input.index >= needed
                && builder.input.revision == input.revision
                && now < builder.now.saturating_add(STATE_AGE_MAX)
        };
        if let Some(full_map) = newest.as_ref().filter(is_recent) {
            return Arc::clone(full_map);
        }
        let builder = FullMapBuilder::new(input, now);
        let full_map = Arc::new(SharedFullMap::new(builder, config, self.metrics.clone()));
        *newest = Some(Arc::clone(&full_map));
        full_map
    }

    /// Drops the newest state if no full map is being built or is fresh. Also called after a build,
    /// because its slot may have been released meanwhile.
    pub(super) fn drop_unused_state(&self) {
        let is_sent = self.memory.fresh.available_permits() == FRESH_BYTES_MAX as usize;
        if is_sent && self.slots.available_permits() == SLOTS {
            *self.newest.lock() = None;
        }
    }

    /// Returns true if a state is kept after all builds have ended.
    #[cfg(test)]
    pub(super) async fn keeps_state(&self) -> bool {
        self.compute_limit.wait_until_idle().await;
        self.newest.lock().is_some()
    }

    /// Counts a full map that could not share all of its pages.
    pub(super) fn count_unshared_pages(&self, full_map: &SharedFullMap) {
        if full_map.is_full() {
            self.metrics.bound_hit(Bound::SharedPages);
        }
    }
}

impl<'a> Slot<'a> {
    /// Waits until memory for a frame of `len` bytes is available. The next request can then start,
    /// however slowly this client reads.
    pub(super) async fn reserve_memory(&mut self, len: usize) {
        self.memory = Some(self.full_maps.memory.reserve(len).await);
        self.permit = None;
    }

    /// Moves a full map that is still being sent to the memory for slow clients; `None` if that is
    /// exhausted.
    pub(super) fn release(mut self) -> Option<SlowFrame<'a>> {
        self.full_maps.metrics.bound_hit(Bound::PlaceTime);
        self.full_maps.memory.move_to_slow(self.memory.take()?)
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        (self.permit, self.memory) = (None, None);
        self.full_maps.drop_unused_state();
    }
}

/// Memory limits for full maps in transmission. A frame counts until its client has received all
/// of it. At first it counts as fresh; fresh frames are released within seconds. The frame of a
/// slow client moves to separate memory, so that slow clients never delay fast ones. If that
/// memory is exhausted, the client is disconnected.
struct FrameMemory {
    fresh: Semaphore,
    slow: Semaphore,
    metrics: MapMetrics,
}

/// Memory reserved for a newly built frame.
struct FreshFrame<'a> {
    len: u32,
    _permit: Option<SemaphorePermit<'a>>,
}

/// Memory reserved for the frame of a slow client.
pub(super) struct SlowFrame<'a> {
    len: u32,
    _permit: SemaphorePermit<'a>,
}

impl FrameMemory {
    fn new(metrics: MapMetrics) -> Self {
        Self {
            fresh: Semaphore::new(FRESH_BYTES_MAX as usize),
            slow: Semaphore::new(SLOW_BYTES_MAX as usize),
            metrics,
        }
    }

    /// Waits until memory for a frame of `len` bytes is available.
    async fn reserve(&self, len: usize) -> FreshFrame<'_> {
        // A frame larger than the limit takes all of it.
        let len = u32::try_from(len).map_or(FRESH_BYTES_MAX, |len| len.min(FRESH_BYTES_MAX));
        let permit = match self.fresh.try_acquire_many(len) {
            Ok(permit) => Some(permit),
            Err(_) => {
                self.metrics.bound_hit(Bound::FreshBytes);
                self.fresh.acquire_many(len).await.ok()
            }
        };
        FreshFrame { len, _permit: permit }
    }

    /// Moves a frame to the memory for slow clients; `None` if that is exhausted.
    fn move_to_slow(&self, fresh: FreshFrame<'_>) -> Option<SlowFrame<'_>> {
        let len = fresh.len;
        match self.slow.try_acquire_many(len) {
            Ok(permit) => Some(SlowFrame { len, _permit: permit }),
            Err(_) => {
                self.metrics.bound_hit(Bound::SlowBytes);
                None
            }
        }
    }
}

impl SlowFrame<'_> {
    #[cfg(test)]
    pub(super) const fn len(&self) -> usize {
        self.len as usize
    }

    /// Returns the time that remains for the transmission.
    pub(super) fn time_limit(&self) -> Duration {
        RATE_GRACE_PERIOD + Duration::from_secs(u64::from(self.len) / RATE_MIN)
    }
}

/// Builder of the full maps of one state, with the encoded pages that several viewers share.
#[derive(Debug)]
pub(super) struct SharedFullMap {
    builder: FullMapBuilder,
    config: Arc<NetmapConfig>,
    cache: Mutex<PageCache>,
    metrics: MapMetrics,
}

#[derive(Debug, Default)]
struct PageCache {
    pages: BTreeMap<Page, Bytes>,
    bytes: usize,
}

impl SharedFullMap {
    pub(super) fn new(
        builder: FullMapBuilder,
        config: Arc<NetmapConfig>,
        metrics: MapMetrics,
    ) -> Self {
        Self { builder, config, cache: Mutex::default(), metrics }
    }

    pub(super) const fn builder(&self) -> &FullMapBuilder {
        &self.builder
    }

    pub(super) fn config(&self) -> &NetmapConfig {
        &self.config
    }

    /// Returns the frame of a message with its peers.
    pub(super) fn frame(
        &self,
        viewer: &Node,
        message: &MapResponse,
        peers: &[&Node],
        encoding: Encoding,
    ) -> Bytes {
        if self.builder.input.admits_locked_out(message) {
            self.metrics.bound_hit(Bound::LockedOutRanges);
        }
        let pages = self
            .builder
            .pages(viewer, peers, encoding)
            .into_iter()
            .map(|(page, is_shared)| self.page(viewer.id, page, is_shared));
        FullMapBuilder::frame(message, pages.collect(), encoding)
    }

    /// Returns true if there is no memory for more shared pages.
    pub(super) fn is_full(&self) -> bool {
        self.cache.lock().bytes >= SHARED_BYTES_MAX
    }

    fn page(&self, viewer: NodeId, page: Page, is_shared: bool) -> Bytes {
        if let Some(bytes) = self.cache.lock().pages.get(&page) {
            return bytes.clone();
        }
        let bytes = self.builder.page(&self.config, viewer, &page);
        self.metrics.page_encoded();
        let mut cache = self.cache.lock();
        if is_shared && cache.bytes < SHARED_BYTES_MAX {
            cache.bytes += bytes.len();
            cache.pages.insert(page, bytes.clone());
        }
        bytes
    }
}

#[cfg(test)]
mod tests;

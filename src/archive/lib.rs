//! The archive of connection logs and recorded sessions, which stay out of the Raft log.
//!
//! ```text
//! agent, recorder --> intake --> inbox --> compaction --> days, digests of use <-- queries
//!                        \-----> queue of each log stream
//! ```
//!
//! Invariants and decisions: `DESIGN.md`.

mod compaction;
mod digest;
mod error;
mod intake;
mod key;
mod maintenance;
mod metrics;
mod query;
mod queue;
mod segment;
mod store;
mod tailnet;
#[cfg(any(test, feature = "testing"))]
#[allow(clippy::unwrap_used, reason = "helpers of tests")]
pub mod testing;
#[cfg(test)]
mod tests;

use std::sync::{Arc, Weak};

use bytes::Bytes;
use hydrascale_backups::ArchiveBucket;
use hydrascale_cluster::{Cluster, NoiseKeySource};
use hydrascale_types::MachinePrivateKey;
use parking_lot::Mutex;

pub use self::error::Error;
pub use self::intake::Intake;
pub use self::metrics::ArchiveMetrics;
pub use self::query::{ConnectionFilter, NodeFilter, RecordingFilter, UserFilter};
pub use self::queue::{Queue, Queued, QueuedRecord};
pub use self::store::{Peers, Store};
pub use self::tailnet::TailnetArchive;

/// The archive of all tailnets, as one replica reaches it. Cloning is cheap.
#[derive(Clone)]
pub struct Archive(Arc<Shared>);

struct Shared {
    store: Store,
    /// Handle of the first tailnet.
    first: Cluster,
    noise_key: NoiseKeySource,
    metrics: ArchiveMetrics,
    /// Reason why the last write has failed.
    write_failure: Mutex<Option<String>>,
}

impl Archive {
    /// Creates an archive whose objects are encrypted with a key derived from the Noise key.
    /// `first` is the handle of the first tailnet.
    pub fn new(store: Store, first: Cluster, noise_key: NoiseKeySource) -> Self {
        let (metrics, write_failure) = (ArchiveMetrics::default(), Mutex::default());
        Self(Arc::new(Shared { store, first, noise_key, metrics, write_failure }))
    }

    /// Creates an empty archive in the memory of this process.
    pub fn in_memory(first: &Cluster, noise_key: NoiseKeySource) -> Self {
        let store = Store::in_bucket(ArchiveBucket::in_memory(), None, 1 << 30);
        Self::new(store, first.clone(), noise_key)
    }

    /// Returns the key of the whole cluster. That of an additional tailnet would name a directory
    /// which no maintenance looks at.
    fn noise_key(&self) -> Result<MachinePrivateKey, Error> {
        Ok((self.0.noise_key)(&self.0.first.state())?)
    }

    /// Returns the counters.
    pub fn metrics(&self) -> &ArchiveMetrics {
        &self.0.metrics
    }

    /// Returns the part that answers other replicas.
    pub fn responder(&self) -> Responder {
        Responder(Arc::downgrade(&self.0))
    }

    fn store(&self) -> &Store {
        &self.0.store
    }
}

/// Answers the questions of [`Peers::ask`]. It does not keep the archive, which refers to its owner.
#[derive(Clone, Default)]
pub struct Responder(Weak<Shared>);

impl Responder {
    /// Returns the answer; `None` if the archive is closed.
    pub fn answer(&self, question: Bytes) -> Option<impl Future<Output = Bytes> + use<>> {
        let shared = self.0.upgrade()?;
        Some(async move { shared.store.answer(question).await })
    }
}

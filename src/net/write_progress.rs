//! Counter of the bytes that a transport accepts, to distinguish a slow client from a stuck one.
//!
//! It belongs below TLS: above TLS, a client that reads slowly looks like one that does not read,
//! because a write completes only when all of its bytes are written. Below TLS every accepted byte
//! is visible.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use hydrascale_connections::{Intercepted, Interceptor};
use tokio::time::timeout;

/// Time without a sent byte after which an older connection with a request in progress is aborted,
/// because the client does not read the response. No response takes longer to compute.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Number of bytes written so far, shared by all clones.
#[derive(Clone, Debug, Default)]
pub struct WriteProgress(Arc<AtomicU64>);

impl WriteProgress {
    /// Returns the number of bytes.
    pub fn bytes(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Counts sent bytes.
    pub fn add(&self, bytes: usize) {
        self.0.fetch_add(u64::try_from(bytes).unwrap_or(u64::MAX), Ordering::Relaxed);
    }
}

/// Runs `serving` to completion; `None` if the connection sends nothing for [`STALL_TIMEOUT`].
pub async fn while_progressing<F: Future>(
    mut serving: Pin<&mut F>,
    progress: &WriteProgress,
) -> Option<F::Output> {
    loop {
        let before = progress.bytes();
        match timeout(STALL_TIMEOUT, serving.as_mut()).await {
            Ok(served) => return Some(served),
            Err(_) if progress.bytes() == before => return None,
            Err(_) => {}
        }
    }
}

impl Interceptor for WriteProgress {
    fn wrote(&mut self, bytes: usize) {
        self.add(bytes);
    }
}

/// Wraps `io` in a transport that counts written bytes, and returns the counter too.
pub fn counting<S>(io: S) -> (Intercepted<S, WriteProgress>, WriteProgress) {
    let progress = WriteProgress::default();
    (Intercepted::new(io, progress.clone()), progress)
}

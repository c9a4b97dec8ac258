//! Pacing of handshakes, so that a storm of new connections does not delay the established ones.
//!
//! The runtime runs tasks in the order in which they were woken. After a replica has failed,
//! thousands of handshakes would be ahead of every API request and Raft heartbeat.

use hydrascale_net::blocking::processors;
use tokio::sync::Semaphore;
use tokio::task::yield_now;

/// Queue from which one handshake per processor starts in each round of the runtime. No handshake
/// keeps its place while it waits for its client, so slow clients delay no others.
#[derive(Debug)]
pub(super) struct Pacer(Semaphore);

impl Default for Pacer {
    fn default() -> Self {
        Self(Semaphore::new(processors()))
    }
}

impl Pacer {
    /// Waits for the earlier handshakes, and for the other tasks that are ready to run.
    pub(super) async fn wait(&self) {
        let _turn = self.0.acquire().await;
        yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::task::JoinSet;

    use super::*;

    #[tokio::test]
    async fn a_later_task_does_not_wait_for_a_storm_of_handshakes() {
        const STORM: usize = 1000;
        let pacer = Arc::new(Pacer(Semaphore::new(1)));
        let started = Arc::new(AtomicUsize::new(0));
        let mut handshakes = JoinSet::new();
        for _ in 0..STORM {
            let (pacer, started) = (Arc::clone(&pacer), Arc::clone(&started));
            handshakes.spawn(async move {
                pacer.wait().await;
                started.fetch_add(1, Ordering::Relaxed);
            });
        }
        let seen = Arc::clone(&started);
        let request = tokio::spawn(async move { seen.load(Ordering::Relaxed) });
        assert!(request.await.unwrap() < STORM / 10);
        handshakes.join_all().await;
        assert_eq!(started.load(Ordering::Relaxed), STORM);
    }
}

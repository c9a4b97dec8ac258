//! Limit on the processor time for slow hashes, which unauthenticated requests can cause.

use std::collections::HashMap;
use std::sync::Arc;

use hydrascale_runtime::blocking::spawn_blocking;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::task::JoinError;
use tokio::time::{Instant, sleep_until};

/// Pause after a wrong secret, as a multiple of the time of its check. Wrong secrets thus use at
/// most a fifth of one core in each tailnet with imported credentials.
const PAUSE_FACTOR: u32 = 4;

/// Queue that runs one check at a time.
#[derive(Default)]
pub(crate) struct HashQueue {
    /// Locks of the credentials that have requests, by prefix.
    credentials: Mutex<HashMap<String, Arc<Mutex<()>>>>,
    pause_end: Arc<Mutex<Option<Instant>>>,
}

impl HashQueue {
    /// Waits for earlier requests with the same credential, so that it has one place in the queue.
    pub(crate) async fn lock_credential(&self, prefix: &str) -> OwnedMutexGuard<()> {
        let mut locks = self.credentials.lock().await;
        locks.retain(|_, lock| Arc::strong_count(lock) > 1);
        let lock = Arc::clone(locks.entry(prefix.to_owned()).or_default());
        drop(locks);
        lock.lock_owned().await
    }

    /// Runs a check on a blocking thread. The limits also hold if the caller stops waiting.
    pub(crate) async fn run(
        &self,
        check: impl FnOnce() -> bool + Send + 'static,
    ) -> Result<bool, JoinError> {
        let mut pause_end = Arc::clone(&self.pause_end).lock_owned().await;
        if let Some(end) = *pause_end {
            sleep_until(end).await;
        }
        spawn_blocking(move || {
            let start = Instant::now();
            let is_right = check();
            *pause_end = (!is_right).then(|| Instant::now() + start.elapsed() * PAUSE_FACTOR);
            is_right
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_wrong_secret_delays_the_next_check_even_if_its_caller_has_left() {
        let queue = HashQueue::default();
        let (started, has_started) = oneshot::channel();
        let (finish, result) = oneshot::channel();
        let check = move || started.send(()).is_ok() && result.blocking_recv().unwrap();
        tokio::select! {
            _ = queue.run(check) => unreachable!(),
            _ = has_started => {}
        }
        tokio::time::advance(Duration::from_secs(1)).await;
        let end = Instant::now();
        finish.send(false).unwrap();
        assert!(queue.run(|| true).await.unwrap());
        assert_eq!(end.elapsed().as_secs(), u64::from(PAUSE_FACTOR));
    }
}

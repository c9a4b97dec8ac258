//! Queue of tasks whose waiting time shows an overload.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

/// Fair semaphore that knows for how long its oldest task has waited. Unlike the length of a queue,
/// that time means the same on a fast host and on a slow one.
#[derive(Debug)]
pub struct Queue {
    permits: Semaphore,
    /// Arrival times of the waiting tasks, in order.
    waiting: Mutex<BTreeMap<u64, Instant>>,
}

impl Queue {
    /// Creates a queue for that many permits.
    pub fn new(permits: usize) -> Self {
        Self { permits: Semaphore::new(permits), waiting: Mutex::default() }
    }

    /// Waits for a permit.
    ///
    /// # Cancel safety
    /// A caller that stops waiting leaves the queue.
    pub async fn acquire(&self) -> SemaphorePermit<'_> {
        let _place = self.enter();
        let permit = self.permits.acquire().await;
        permit.expect("the semaphore is never closed")
    }

    /// Returns the waiting time of the oldest task; zero if none waits.
    pub fn delay(&self) -> Duration {
        let waiting = self.waiting.lock();
        waiting.values().next().map_or(Duration::ZERO, Instant::elapsed)
    }

    fn enter(&self) -> Place<'_> {
        let mut waiting = self.waiting.lock();
        let number = waiting.keys().next_back().map_or(0, |last| last + 1);
        waiting.insert(number, Instant::now());
        Place(self, number)
    }
}

/// Entry of a waiting task.
struct Place<'a>(&'a Queue, u64);

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.0.waiting.lock().remove(&self.1);
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_delay_is_the_waiting_time_of_the_oldest_task_that_still_waits() {
        let queue = Queue::new(1);
        let second = Duration::from_secs(1);
        let permit = queue.acquire().await;
        let [mut older, mut newer] = [(); 2].map(|()| Box::pin(queue.acquire()));
        assert!(timeout(second, &mut older).await.is_err());
        assert!(timeout(second, &mut newer).await.is_err());
        assert_eq!(queue.delay(), 2 * second);
        drop(older);
        assert_eq!(queue.delay(), second);
        drop(permit);
        let _permit = newer.await;
        assert_eq!(queue.delay(), Duration::ZERO);
    }
}

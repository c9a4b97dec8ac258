//! HTTP/2 pings: they detect a disconnected client at the lowest cost, and keep the connection open
//! in load balancers and NATs.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use h2::{Ping, PingPong};
use hydrascale_net::keep_alive::SILENCE_MAX;
use hydrascale_runtime::timers::coarse_deadline;
use tokio::time::{Instant, sleep_until, timeout};

/// Time between two pings.
const INTERVAL: Duration = SILENCE_MAX;
/// Timeout for the answer.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Counter of the pieces of large frames that the connection has accepted. Clones share the counter.
#[derive(Clone, Debug, Default)]
pub(crate) struct Progress(Arc<AtomicU64>);

impl Progress {
    /// Counts another piece.
    pub(crate) fn note(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    fn count(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Times at which a session is pinged.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PingTimes {
    first: Instant,
}

impl PingTimes {
    /// Starts after a random part of the interval, so that clients that connected together are
    /// pinged at different times.
    pub(crate) fn new() -> Self {
        let first = coarse_deadline(INTERVAL.mul_f64(rand::random()));
        Self { first }
    }

    /// Returns the time of the last ping up to `latest`, but at least the time of the first one.
    pub(crate) fn last_until(self, latest: Instant) -> Instant {
        let seconds = latest.saturating_duration_since(self.first).as_secs();
        self.first + Duration::from_secs(seconds - seconds % INTERVAL.as_secs())
    }
}

/// Resolves when the client does not answer a ping, unless a large frame is in transmission: on a
/// slow link the ping arrives long after it was sent.
pub(crate) async fn wait_for_ping_timeout(
    pings: Option<PingPong>,
    times: PingTimes,
    progress: Progress,
) {
    let Some(mut pings) = pings else {
        return std::future::pending().await;
    };
    sleep_until(times.first).await;
    loop {
        let mut pong = std::pin::pin!(pings.ping(Ping::opaque()));
        loop {
            let before = progress.count();
            match timeout(TIMEOUT, &mut pong).await {
                Ok(Ok(_pong)) => break,
                // The connection itself reports the error.
                Ok(Err(_)) => std::future::pending().await,
                Err(_) if progress.count() != before => {}
                Err(_) => return,
            }
        }
        sleep_until(times.last_until(Instant::now() + INTERVAL)).await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::duplex;
    use tokio::task::JoinSet;
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_keep_alive_is_sent_with_every_second_ping() {
        let times = PingTimes::new();
        for seconds in [50, 55, 60] {
            let due = times.first + Duration::from_secs(seconds);
            assert_eq!(times.last_until(due), times.first + 2 * INTERVAL);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_is_silent_once_it_neither_answers_nor_takes_anything() {
        let (near, far) = duplex(16 * 1024);
        let handshakes = tokio::join!(h2::server::handshake(far), h2::client::handshake(near));
        let mut server = handshakes.0.unwrap();
        // Not polled: it answers nothing.
        let _client = handshakes.1.unwrap();
        let pings = server.ping_pong();
        let mut tasks = JoinSet::new();
        tasks.spawn(async move { while server.accept().await.is_some() {} });
        let progress = Progress::default();
        let taken = progress.clone();
        let start = Instant::now();
        tasks.spawn(async move {
            for _ in 0..20 {
                sleep(TIMEOUT / 2).await;
                taken.note();
            }
        });
        wait_for_ping_timeout(pings, PingTimes::new(), progress).await;
        let silent = start.elapsed();
        assert!(silent >= 10 * TIMEOUT && silent <= 13 * TIMEOUT, "{silent:?}");
    }
}

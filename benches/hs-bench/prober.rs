//! API calls at a fixed rate, from a thread that does not wait for the fleet's tasks.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::stream::FuturesUnordered;
use futures::{StreamExt as _, TryStreamExt as _};
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::load::quantile;
use hydrascale_kit::rest::Rest;
use tokio::runtime;
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{interval, sleep, timeout};

/// Interval between two calls, and between two attempts of one call.
const EVERY: Duration = Duration::from_millis(20);
/// Time limit for all attempts of one call.
const CALL_LIMIT: Duration = Duration::from_secs(120);

/// Running API calls. They stop on drop.
pub(crate) struct Prober {
    stop: oneshot::Sender<()>,
    thread: JoinHandle<Result<Probes>>,
}

/// Time at which each call was due, and its latency from then.
pub(crate) struct Probes(Vec<(Instant, Duration)>);

impl Prober {
    /// Starts to call `GET /api/v1/node/1` at replica `index`.
    pub(crate) async fn start(cluster: &Cluster, index: usize) -> Result<Self> {
        let mut rest = Rest::with_tls(cluster).await?;
        rest.servers = vec![cluster.replica(index)?.client_address()];
        Ok(Self::with_client(rest, "GET", || "/node/1".to_owned()))
    }

    /// Starts to call the replicas of `rest`. `path` returns the path of each call.
    pub(crate) fn with_client(
        rest: Rest,
        method: &'static str,
        path: impl Fn() -> String + Send + 'static,
    ) -> Self {
        let (stop, stopped) = oneshot::channel();
        let thread = spawn_blocking(move || {
            let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(probe(&rest, method, path, stopped))
        });
        Self { stop, thread }
    }

    /// Waits for the calls that have started.
    pub(crate) async fn finish(self) -> Result<Probes> {
        drop(self.stop);
        self.thread.await?
    }
}

impl Probes {
    /// Returns the 99th percentile of the latency of the calls that were due in `period`.
    pub(crate) fn p99(&self, period: Range<Instant>) -> Result<Duration> {
        let calls = self.0.iter().filter(|(due, _)| period.contains(due));
        let mut latencies: Vec<Duration> = calls.map(|(_, latency)| *latency).collect();
        ensure!(!latencies.is_empty(), "no API call was due; use more nodes");
        latencies.sort_unstable();
        Ok(quantile(&latencies, 0.99))
    }
}

async fn probe(
    rest: &Rest,
    method: &str,
    path: impl Fn() -> String,
    mut stopped: oneshot::Receiver<()>,
) -> Result<Probes> {
    let mut ticks = interval(EVERY);
    let mut running = FuturesUnordered::new();
    let mut done = Vec::new();
    loop {
        tokio::select! {
            due = ticks.tick() => running.push(call(rest, method, path(), due.into_std())),
            Some(call) = running.next() => done.push(call?),
            _ = &mut stopped => break,
        }
    }
    done.extend(running.try_collect::<Vec<_>>().await?);
    Ok(Probes(done))
}

/// Repeats a call until it succeeds, so that a refusal counts as latency.
async fn call(
    rest: &Rest,
    method: &str,
    path: String,
    due: Instant,
) -> Result<(Instant, Duration)> {
    let attempts = async {
        while !matches!(rest.call(method, &path, None).await, Ok((200, _))) {
            sleep(EVERY).await;
        }
    };
    let succeeded = timeout(CALL_LIMIT, attempts).await.is_ok();
    ensure!(succeeded, "an API call failed for {CALL_LIMIT:?}");
    Ok((due, due.elapsed()))
}

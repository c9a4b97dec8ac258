//! Load with a fixed number of requests in flight.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use hydrascale_kit::load::quantile;
use tokio::time::timeout;

/// Time limit of one request.
const ANSWER_LIMIT: Duration = Duration::from_secs(60);

/// Result of a closed loop.
#[derive(Clone, Copy, Debug)]
pub struct Rate {
    /// Completed requests per second.
    pub per_second: f64,
    /// Median latency, from the request to the response.
    pub median: Duration,
    /// 99th percentile of the latency.
    pub p99: Duration,
}

/// Runs all requests in order, `clients` at a time: each response starts the next request.
pub async fn closed_loop(
    clients: usize,
    requests: impl IntoIterator<Item = impl Future<Output = Result<()>>>,
) -> Result<Rate> {
    let begin = Instant::now();
    let latencies = stream::iter(requests).map(latency);
    let mut took: Vec<Duration> = latencies.buffer_unordered(clients).try_collect().await?;
    let per_second = f64::from(u32::try_from(took.len())?) / begin.elapsed().as_secs_f64();
    took.sort();
    Ok(Rate { per_second, median: quantile(&took, 0.5), p99: quantile(&took, 0.99) })
}

async fn latency(request: impl Future<Output = Result<()>>) -> Result<Duration> {
    let begin = Instant::now();
    let answered = timeout(ANSWER_LIMIT, request).await;
    answered.with_context(|| format!("no response within {ANSWER_LIMIT:?}"))??;
    Ok(begin.elapsed())
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use anyhow::ensure;

    use super::*;

    #[tokio::test]
    async fn as_many_requests_as_clients_are_in_flight() {
        let (now, most) = (Cell::new(0), Cell::new(0));
        let request = async |_| {
            now.set(now.get() + 1);
            most.set(most.get().max(now.get()));
            tokio::task::yield_now().await;
            now.set(now.get() - 1);
            Ok(())
        };
        closed_loop(4, (0..20).map(request)).await.unwrap();
        assert_eq!(most.get(), 4);
    }

    #[tokio::test]
    async fn one_failure_gives_no_rate() {
        let requests = (0..20).map(|number| async move {
            ensure!(number != 13, "refused");
            Ok(())
        });
        assert!(closed_loop(4, requests).await.is_err());
    }
}

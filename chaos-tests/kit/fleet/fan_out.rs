//! Delivery of changed endpoints to all clients.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use tokio::time::sleep;

use super::Fleet;
use super::message::Digest;
use super::policy::SHARED_SERVERS;
use crate::load::{Figure, quantile};

/// Time between two changes.
const INTERVAL: Duration = Duration::from_millis(500);

/// Result of [`Fleet::fan_out`]. A latency is the time from the request of a change until one
/// receiver has read it; the quantiles are over all changes and receivers.
#[derive(Clone, Copy, Debug)]
pub struct FanOut {
    /// Median latency.
    pub median: Duration,
    /// 99th percentile of the latency.
    pub p99: Duration,
    /// Latency of a change's last receiver; the median over the changes.
    pub last: Duration,
    /// Bytes of map messages per change and receiver.
    pub bytes: f64,
}

impl FanOut {
    /// Returns the fields as figures.
    pub fn figures(&self) -> [Figure; 4] {
        [
            Figure::millis("p50", self.median),
            Figure::millis("p99", self.p99),
            Figure::millis("last receiver", self.last),
            Figure::new("bytes per receiver", self.bytes, "B"),
        ]
    }
}

/// Reported change of a node's endpoints.
struct Change {
    origin: usize,
    endpoints: Digest,
    sent: Instant,
}

impl Fleet {
    /// Reports `count` changed endpoints, two per second and without waiting for responses, and
    /// waits until the netmaps equal the model. The origin rotates over the first nodes, which all
    /// others see.
    pub async fn fan_out(&mut self, count: u32) -> Result<FanOut> {
        ensure!(count > 0 && self.plan.size > 1, "a fan-out needs a change and two nodes");
        for client in &self.clients {
            client.status().arrivals = Some(Vec::new());
        }
        let before = self.traffic();
        let changes = self.make_changes(count).await?;
        self.converge().await?;
        let bytes = self.traffic().bytes - before.bytes;

        let mut all = Vec::new();
        let mut last = vec![Duration::ZERO; changes.len()];
        for (receiver, client) in self.clients.iter().enumerate() {
            let arrivals = client.status().arrivals.take().unwrap_or_default();
            for index in (0..changes.len()).filter(|index| changes[*index].origin != receiver) {
                let latency = latency(&changes[index..], &arrivals)
                    .with_context(|| format!("node {receiver} missed change {index}"))?;
                all.push(latency);
                last[index] = last[index].max(latency);
            }
        }
        all.sort_unstable();
        last.sort_unstable();
        Ok(FanOut {
            median: quantile(&all, 0.5),
            p99: quantile(&all, 0.99),
            last: quantile(&last, 0.5),
            bytes: bytes as f64 / all.len() as f64,
        })
    }

    async fn make_changes(&self, count: u32) -> Result<Vec<Change>> {
        let origins = (0..SHARED_SERVERS.min(self.plan.size)).cycle();
        let changes = (0..count).zip(origins).map(async |(turn, origin)| {
            sleep(INTERVAL * turn).await;
            let reported = self.clients[origin].change_endpoint().await;
            let (endpoints, sent) =
                reported.with_context(|| format!("report an endpoint of node {origin}"))?;
            Ok(Change { origin, endpoints, sent })
        });
        try_join_all(changes).await
    }
}

/// Returns the latency of the first of `changes` at one receiver. A server may combine changes, so a
/// later change of the same node also counts as its arrival.
fn latency(changes: &[Change], arrivals: &[(Digest, Instant)]) -> Option<Duration> {
    let first = changes.first()?;
    let mut same_node = changes.iter().filter(|change| change.origin == first.origin);
    let arrival =
        |change: &Change| arrivals.iter().find(|(endpoints, _)| *endpoints == change.endpoints);
    let (_, arrived) = same_node.find_map(arrival)?;
    Some(arrived.duration_since(first.sent))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_arrives_by_itself_or_with_a_later_one_of_its_node() {
        let begin = Instant::now();
        let at = |seconds| begin + Duration::from_secs(seconds);
        let changes = [(0, "a", 0), (1, "b", 1), (0, "c", 2)].map(|(origin, text, sent)| Change {
            origin,
            endpoints: Digest::of(text),
            sent: at(sent),
        });
        let arrivals = [(Digest::of("b"), at(2)), (Digest::of("c"), at(5))];
        let seconds =
            |changes, arrivals| latency(changes, arrivals).map(|elapsed| elapsed.as_secs());
        assert_eq!(seconds(&changes, &arrivals), Some(5));
        assert_eq!(seconds(&changes[1..], &arrivals), Some(1));
        assert_eq!(seconds(&changes[2..], &arrivals), Some(3));
        assert_eq!(seconds(&changes, &arrivals[..1]), None);
    }
}

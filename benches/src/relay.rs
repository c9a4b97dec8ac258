//! Load test of a DERP relay, and the TLS proxy that relays are compared with.
//!
//! [`Load::connect`] opens pairs of clients; [`Pairs::run`] sends packets from one client of each
//! pair to the other and checks them.

mod packets;
mod pair;
mod proxy;
#[cfg(test)]
mod tests;

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use hydrascale_kit::derp::{Node, Target};
use hydrascale_kit::load::quantile;
use tokio::task::JoinSet;

use self::pair::{Pair, Tally};
pub use self::proxy::serve_proxy;

/// Maximum share of lost packets in a valid run.
const LOSS_MAX: f64 = 0.001;

/// Parameters of a load test.
#[derive(Clone, Debug)]
pub struct Load {
    /// Server under test.
    pub target: Target,
    /// Sender and receiver of each pair.
    pub nodes: Vec<[Node; 2]>,
    /// Maximum number of packets in flight per pair.
    pub window: usize,
}

/// Connected pairs of clients.
pub struct Pairs(Vec<Pair>);

/// Result of a load test.
#[derive(Clone, Copy, Debug)]
pub struct Throughput {
    /// Packets that arrived unchanged and in order.
    pub packets: usize,
    /// Packets that arrived per second.
    pub per_second: f64,
    /// Share of the sent packets that did not arrive, from 0 to 1.
    pub loss: f64,
    /// Median time from sending a packet to reading it.
    pub median: Duration,
    /// 99th percentile of that time.
    pub p99: Duration,
}

impl Load {
    /// Connects all clients, one after another.
    pub async fn connect(&self) -> Result<Pairs> {
        let mut pairs = Vec::new();
        for nodes in &self.nodes {
            let dial = async || self.target.dial().await;
            pairs.push(Pair::connect(self.target, nodes, self.window, dial).await?);
        }
        Ok(Pairs(pairs))
    }
}

impl Pairs {
    /// Sends packets for `duration` and waits for the last of them.
    pub async fn run(&mut self, duration: Duration) -> Result<Throughput> {
        let begin = Instant::now();
        let mut running = JoinSet::new();
        for mut pair in self.0.drain(..) {
            running.spawn(async move { (pair.run(begin + duration).await, pair) });
        }
        let mut tallies = Vec::new();
        while let Some(ended) = running.join_next().await {
            let (tally, pair) = ended?;
            tallies.push(tally?);
            self.0.push(pair);
        }
        Throughput::of(tallies, begin.elapsed())
    }
}

impl Throughput {
    #[expect(clippy::cast_precision_loss, reason = "counts below 2^52")]
    fn of(tallies: Vec<Tally>, elapsed: Duration) -> Result<Self> {
        let lost: u64 = tallies.iter().map(|tally| tally.lost).sum();
        let mut latencies: Vec<_> = tallies.into_iter().flat_map(|tally| tally.latencies).collect();
        latencies.sort_unstable();
        let packets = latencies.len();
        ensure!(packets > 0, "no packet arrived");
        let sent = packets as u64 + lost;
        let loss = lost as f64 / sent as f64;
        ensure!(loss <= LOSS_MAX, "the relay lost {lost} of {sent} packets; use a smaller window");
        Ok(Self {
            packets,
            per_second: packets as f64 / elapsed.as_secs_f64(),
            loss,
            median: quantile(&latencies, 0.5),
            p99: quantile(&latencies, 0.99),
        })
    }
}

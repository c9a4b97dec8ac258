//! Row `registrations`: durable registrations of new nodes on three replicas, over connections that
//! are already open, beside puts of the same size into etcd.

mod etcd;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hydrascale_benches::{Rate, Registrations};
use hydrascale_kit::cluster::{Cluster, Options, nodes_of};
use hydrascale_kit::load::{Activity, cpu_time};

use crate::bench::{Bench, Sample, Side};

const WORKLOAD: &str = "registrations";
const SIDES: [Side; 3] = [Side::Current, Side::Baseline, Side::Etcd];
/// Numbers of requests in flight.
const CLIENTS: [usize; 4] = [1, 16, 64, 256];
/// Number of clients that gets [`PAIRS`] pairs; the others get one.
const MAIN_CLIENTS: usize = 64;
const PAIRS: usize = 5;
const WRITES_PER_CLIENT: usize = 2000;
/// Maximum number of writes in one run. Each registration needs an open file.
const WRITES_MAX: usize = 12_000;

/// Size of one run.
#[derive(Clone, Copy)]
struct Load {
    clients: usize,
    writes: usize,
}

/// Result of one run.
struct Measured {
    rate: Rate,
    /// CPU time of all server processes.
    server_cpu: Duration,
    wake_ups: u64,
    /// CPU time of this process, which shares the cores with the servers.
    generator_cpu: Duration,
}

pub(crate) async fn run(bench: &Bench) -> Result<()> {
    for clients in bench.sizes(&CLIENTS) {
        let writes = WRITES_MAX.min(clients * WRITES_PER_CLIENT);
        let load = Load { clients, writes };
        let pairs = if clients == MAIN_CLIENTS { PAIRS } else { 1 };
        for pair in bench.missing_pairs(WORKLOAD, clients, pairs) {
            let mut samples = Vec::new();
            for side in bench.sides(&SIDES) {
                let measured = match side == Side::Etcd {
                    true => etcd::put(bench, load).await?,
                    false => register(bench, side, load).await?,
                };
                samples.extend(measured.samples(side, load));
            }
            bench.record(pair, &samples)?;
        }
    }
    Ok(())
}

async fn register(bench: &Bench, side: Side, load: Load) -> Result<Measured> {
    let cluster = bench.cluster(side, 3, Options::PRODUCTION).await?;
    let registrations = Registrations {
        servers: cluster.client_addresses(),
        auth_key: cluster.create_auth_key("people").await?,
        clients: load.clients,
        count: load.writes,
        seed: rand::random(),
    };
    let mut connected = registrations.connect().await?;
    let measured = measure(bench, &cluster.pids(), connected.register()).await?;
    check_nodes(&cluster, &registrations.node_keys().collect()).await?;
    Ok(measured)
}

/// Runs the writes, and measures the CPU time of the processes meanwhile.
async fn measure(
    bench: &Bench,
    pids: &[u32],
    writes: impl Future<Output = Result<Rate>>,
) -> Result<Measured> {
    let own = [std::process::id()];
    let work = async {
        let generator_before = cpu_time(&own)?;
        let mut rate = None;
        let writing = async {
            rate = Some(writes.await?);
            Ok(())
        };
        let servers = Activity::during(pids, writing).await?;
        Ok(Measured {
            rate: rate.context("the writes have no result")?,
            server_cpu: servers.iter().map(|server| server.cpu).sum(),
            wake_ups: servers.iter().map(|server| server.wake_ups).sum(),
            generator_cpu: cpu_time(&own)? - generator_before,
        })
    };
    bench.profiled(WORKLOAD, pids, work).await?
}

/// Checks that each replica lists exactly the acknowledged nodes.
async fn check_nodes(cluster: &Cluster, acknowledged: &BTreeSet<String>) -> Result<()> {
    for replica in cluster.replicas() {
        let nodes = nodes_of(&replica.command(&["nodes", "list"]).await?)?;
        let count = nodes.len();
        let listed: BTreeSet<String> = nodes.into_iter().map(|node| node.node_key).collect();
        ensure!(
            count == acknowledged.len() && listed == *acknowledged,
            "replica {} lists {count} nodes, and lacks {} of the {} acknowledged ones",
            replica.name(),
            acknowledged.difference(&listed).count(),
            acknowledged.len()
        );
    }
    Ok(())
}

impl Measured {
    fn samples(&self, side: Side, load: Load) -> [Sample; 6] {
        let each = |cpu: Duration| cpu.as_secs_f64() * 1e6 / load.writes as f64;
        let figures = [
            ("rate", self.rate.per_second, "1/s"),
            ("p50", self.rate.median.as_secs_f64() * 1e3, "ms"),
            ("p99", self.rate.p99.as_secs_f64() * 1e3, "ms"),
            ("cpu per write", each(self.server_cpu), "us"),
            ("wake-ups per write", self.wake_ups as f64 / load.writes as f64, ""),
            ("generator cpu per write", each(self.generator_cpu), "us"),
        ];
        figures.map(|(metric, value, unit)| Sample {
            workload: WORKLOAD,
            n: load.clients,
            side,
            metric,
            value,
            unit,
        })
    }
}

//! Row `start`: time from the start of a replica with many stored nodes to its readiness.
//!
//! Each side has a cluster of one replica, which waits for no other. The sides use the same
//! addresses, so only one runs at a time.

mod backup;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::cluster::{Cluster, Options};
use hydrascale_kit::fleet::{Fleet, Plan, Policy};
use hydrascale_kit::load::resident_bytes;
use hydrascale_kit::process::Signal;
use hydrascale_kit::{Context, http, runner};
use tokio::task::block_in_place;

use crate::bench::{Bench, Sample, Side};

const WORKLOAD: &str = "start";
const NODES: [usize; 4] = [12_500, 25_000, 50_000, 100_000];
/// Number of nodes that gets [`PAIRS`] pairs; the others get one.
const MAIN_NODES: usize = 100_000;
const PAIRS: usize = 5;
const READY_LIMIT: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_millis(1);

/// Stopped cluster of one side.
struct Store {
    side: Side,
    cluster: Cluster,
    auth_key: String,
    nodes: usize,
    /// Resident memory of the replica without nodes.
    empty_bytes: u64,
    /// Backup with the same rows.
    backup: PathBuf,
}

pub(crate) async fn run(bench: &Bench) -> Result<()> {
    let mut sizes = bench.sizes(&NODES);
    sizes.sort_unstable();
    let mut stores = Vec::new();
    for nodes in sizes {
        let pairs = if nodes == MAIN_NODES { PAIRS } else { 1 };
        let pairs = bench.missing_pairs(WORKLOAD, nodes, pairs);
        if pairs.is_empty() {
            continue;
        }
        if stores.is_empty() {
            stores = create_stores(bench).await?;
        }
        for store in &mut stores {
            store.fill(bench.context(), nodes).await?;
        }
        for pair in pairs {
            bench.record(pair, &measure_pair(bench, &mut stores, nodes).await?)?;
        }
    }
    Ok(())
}

async fn create_stores(bench: &Bench) -> Result<Vec<Store>> {
    runner::wait_until_alone().await?;
    let context = bench.fresh_context()?;
    let mut stores = Vec::new();
    for side in bench.sides(&[Side::Current, Side::Baseline]) {
        let context = context.in_subdir(&side.to_string())?;
        let executable = bench.executable(side)?;
        let mut cluster =
            Cluster::start_executable(&context, &executable, 1, Options::PRODUCTION).await?;
        let auth_key = cluster.create_auth_key("people").await?;
        let empty_bytes = resident_bytes(&cluster.pids())?;
        cluster.terminate(0).await?;
        stores.push(Store {
            side,
            cluster,
            auth_key,
            nodes: 0,
            empty_bytes,
            backup: PathBuf::new(),
        });
    }
    Ok(stores)
}

async fn measure_pair(bench: &Bench, stores: &mut [Store], nodes: usize) -> Result<Vec<Sample>> {
    let sample = |side, metric, took: Duration| Sample {
        workload: WORKLOAD,
        n: nodes,
        side,
        metric,
        value: took.as_secs_f64() * 1e3,
        unit: "ms",
    };
    let mut samples = Vec::new();
    for store in stores.iter_mut() {
        let (took, resident) = store.restart(bench).await?;
        samples.push(sample(store.side, "time", took));
        let per_node = resident.saturating_sub(store.empty_bytes) as f64 / nodes as f64;
        samples.push(Sample {
            value: per_node / 1024.0,
            unit: "KiB",
            ..sample(store.side, "memory per node", took)
        });
        samples.push(sample(store.side, "backup verify", store.verify().await?));
    }
    for side in bench.sides(&[Side::Floor]) {
        let store = stores.first().context("the floor needs a server's rows")?;
        let begin = Instant::now();
        let rows = block_in_place(|| backup::decode_nodes(&store.backup))?;
        samples.push(sample(side, "time", begin.elapsed()));
        ensure!(rows.len() == nodes, "the backup has {} nodes", rows.len());
    }
    Ok(samples)
}

impl Store {
    /// Registers nodes with their endpoints until there are `nodes`, and writes a backup.
    async fn fill(&mut self, context: &Context, nodes: usize) -> Result<()> {
        self.cluster.up(0).await?;
        let size = nodes - self.nodes;
        let plan = Plan {
            servers: self.cluster.client_addresses().into_iter().map(Into::into).collect(),
            policy: Policy::AllowAll,
            auth_keys: vec![self.auth_key.clone()],
            size,
            limit: READY_LIMIT,
        };
        let begin = Instant::now();
        Fleet::new(plan).await?.register().await?;
        let rate = size as f64 / begin.elapsed().as_secs_f64();
        self.nodes = nodes;
        let replica = self.cluster.replica(0)?;
        self.backup = replica.dir().join(format!("{nodes}.backup"));
        let file = self.backup.to_string_lossy();
        replica.command(&["backup", "create", &file]).await?;
        self.cluster.terminate(0).await?;

        // Only the first start recovers recent writes. Without it, the pairs would not be alike.
        let first = self.cluster.up(0).await?;
        context.step(&format!(
            "{}: {nodes} nodes, registered at {rate:.0}/s; the first start took {first:.0?}",
            self.side
        ));
        self.cluster.terminate(0).await
    }

    /// Starts and stops the replica. Returns the time to readiness, and the resident bytes then.
    async fn restart(&mut self, bench: &Bench) -> Result<(Duration, u64)> {
        let begin = Instant::now();
        self.cluster.start_replica(0)?;
        let replica = self.cluster.replica(0)?;
        if bench.is_profiled() {
            replica.signal(Signal::Stop).await?;
        }
        let ready = async {
            if bench.is_profiled() {
                replica.signal(Signal::Continue).await?;
            }
            self.wait_ready().await.map(|()| begin.elapsed())
        };
        let pids = self.cluster.pids();
        let took = bench.profiled(WORKLOAD, &pids, ready).await??;
        let resident = resident_bytes(&pids)?;
        let found = replica.metric("hydrascale_nodes").await?;
        ensure!(
            found == self.nodes as f64,
            "{} has {found} of {} nodes after its start",
            self.side,
            self.nodes
        );
        self.cluster.terminate(0).await?;
        Ok((took, resident))
    }

    /// Like [`Cluster::wait_ready`], with a finer resolution.
    async fn wait_ready(&self) -> Result<()> {
        let replica = self.cluster.replica(0)?;
        let socket = replica.socket();
        let begin = Instant::now();
        loop {
            let answer = http::get_local(&socket, "/health/ready", READY_LIMIT).await;
            if answer.is_ok_and(|answer| answer.status == 200) {
                return Ok(());
            }
            ensure!(
                begin.elapsed() < READY_LIMIT,
                "the replica is not ready: see {}",
                replica.dir().display()
            );
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Returns the duration of `backup verify`, which builds the same state with its indexes, but
    /// has no database, consensus or listeners.
    async fn verify(&self) -> Result<Duration> {
        let replica = self.cluster.replica(0)?;
        let file = self.backup.to_string_lossy();
        let begin = Instant::now();
        replica.command(&["backup", "verify", &file]).await?;
        Ok(begin.elapsed())
    }
}

//! What the soak measures, and how much each measurement may still grow at the end.

use std::{fs, path::Path, time::Duration};

use anyhow::Result;
use futures::future::try_join_all;
use hydrascale_kit::{
    cluster::{Cluster, Replica, sum_of},
    wait,
};
use tokio::time::Instant;

use super::{
    churn::Latencies,
    verdict::{Rule, Series, percentile},
};

const MIB: f64 = 1024.0 * 1024.0;
/// Time limit for the metrics of a replica.
const SCRAPE_LIMIT: Duration = Duration::from_secs(60);
/// RocksDB flushes when its write-ahead logs reach 128 MiB, and writes on during the flush.
const WAL_MIB_MAX: f64 = 128.0 + 8.0;
/// Size of the four tables that RocksDB collects before it compacts them, for one table.
const COMPACTION_MIB: f64 = 16.0;

/// Series that are metrics of the replicas: name, metric, and growth that counts as noise.
const GAUGES: [(&str, &str, f64); 8] = [
    ("file descriptors", "process_open_fds", 5.0),
    ("threads", "process_threads", 3.0),
    ("nodes", "hydrascale_nodes", 5.0),
    // Retention deletes the keys of a minute at once.
    ("pre-auth keys", "hydrascale_stored_pre_auth_keys", 60.0),
    ("API keys", "hydrascale_stored_api_keys", 3.0),
    ("pending logins", "hydrascale_stored_pending_logins", 3.0),
    ("policy versions", "hydrascale_stored_policy_versions", 0.0),
    ("audit records", "hydrascale_stored_audit_records", 0.0),
];

/// Returns the metrics of each replica.
pub(super) async fn scrape(cluster: &Cluster) -> Result<Vec<String>> {
    let ask = async |replica: &Replica| {
        let answers = async || replica.metrics().await.ok();
        let (text, _) = wait::until("a replica shows its metrics", SCRAPE_LIMIT, answers).await?;
        anyhow::Ok(text)
    };
    try_join_all(cluster.replicas().iter().map(ask)).await
}

/// Measurements since the last sample.
#[derive(Default)]
pub(super) struct Sampler {
    latencies: Vec<Latencies>,
    /// Time of the last sample, and the CPU seconds of each replica until then.
    cpu: Option<(Instant, Vec<f64>)>,
}

impl Sampler {
    pub(super) fn note(&mut self, latencies: Latencies) {
        self.latencies.push(latencies);
    }

    /// Appends one sample to every series.
    pub(super) fn sample(
        &mut self,
        cluster: &Cluster,
        metrics: &[String],
        all: &mut Vec<Series>,
    ) -> Result<()> {
        let each =
            |metric| -> Vec<f64> { metrics.iter().map(|scrape| sum_of(scrape, metric)).collect() };
        let mut memory = Vec::new();
        let mut disk = Vec::new();
        let mut wal = Vec::new();
        for replica in cluster.replicas() {
            // Without the pages of the executable, which the kernel loads and drops at any time.
            memory.push(replica.memory("RssAnon")? as f64 / MIB);
            let is_wal = |path: &Path| path.extension().is_some_and(|extension| extension == "log");
            disk.push(size(&replica.data(), &|path| !is_wal(path)) as f64 / MIB);
            wal.push(size(&replica.data(), &is_wal) as f64 / MIB);
        }
        let stored = Vec::from_iter(each("hydrascale_stored_bytes").iter().map(|sum| sum / MIB));
        let other = Vec::from_iter(memory.iter().zip(&stored).map(|(total, part)| total - part));
        let mut add = |name, rule, values: &[f64]| Series::named(all, name, rule).push(values);
        add("stored data, MiB", Rule::Peak(0.0), &stored);
        add("other memory, MiB", Rule::Peak(0.0), &other);
        add("disk without WAL, MiB", Rule::Peak(COMPACTION_MIB), &disk);
        add("write-ahead log, MiB", Rule::AtMost(WAL_MIB_MAX), &wal);
        for (name, metric, noise) in GAUGES {
            add(name, Rule::Peak(noise), &each(metric));
        }
        if let Some(load) = self.load(each("process_cpu_seconds_total")) {
            add("CPU, % of a core", Rule::Floor(1.0), &load);
        }
        let latencies = std::mem::take(&mut self.latencies);
        let median = |of: fn(&Latencies) -> Duration| {
            let ms = latencies.iter().map(|one| of(one).as_secs_f64() * 1000.0);
            percentile(&ms.collect::<Vec<_>>(), 50)
        };
        if let (Some(write), Some(join)) =
            (median(|sample| sample.write), median(|sample| sample.join))
        {
            add("median write, ms", Rule::Floor(10.0), &[write]);
            add("median join of a node, ms", Rule::Floor(30.0), &[join]);
        }
        Ok(())
    }

    /// Returns the load of each replica since the last call, in percent of a core.
    fn load(&mut self, seconds: Vec<f64>) -> Option<Vec<f64>> {
        let (since, before) = self.cpu.replace((Instant::now(), seconds.clone()))?;
        let used = seconds.iter().zip(before).map(|(now, before)| now - before);
        let elapsed = since.elapsed().as_secs_f64();
        Some(used.map(|used| used * 100.0 / elapsed).collect())
    }
}

/// Returns the size of the chosen files below a directory. Files may disappear meanwhile.
fn size(dir: &Path, chosen: &dyn Fn(&Path) -> bool) -> u64 {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let sizes = entries.map(|entry| match entry.metadata() {
        Ok(found) if found.is_dir() => size(&entry.path(), chosen),
        Ok(found) if chosen(&entry.path()) => found.len(),
        Ok(_) | Err(_) => 0,
    });
    sizes.sum()
}

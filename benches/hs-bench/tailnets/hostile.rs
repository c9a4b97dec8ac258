//! Row `hostile`: the cluster and another tailnet while one tenant sends expensive inputs.

mod attacks;
mod tenant;

use std::convert::Infallible;
use std::net::{Ipv4Addr, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::ValueEnum;
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::load::Figure;
use hydrascale_kit::network::netns;
use hydrascale_kit::rest::Rest;
use serde_json::json;
use tokio::time::sleep;

use self::tenant::Tenant;
use super::fairness::observe;
use super::{as_operator, create_with_key, memory};
use crate::bench::{Bench, OPTIONS, Sample, Side};

/// Duration of the quiet period, and of each attack after its preparation: 1,000 calls for a p99.
const SECONDS: Duration = Duration::from_secs(20);
/// Resident memory of a replica at which the row stops, to protect the machine.
const MEMORY_MAX: u64 = 3 << 30;
const MEMORY_INTERVAL: Duration = Duration::from_millis(100);
/// Public address from which the tenant hoards connections (RFC 2544).
const SOURCE: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 1);

/// Kind of expensive input. `benches/DESIGN.md` describes each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Attack {
    Tags,
    Grant,
    Routes,
    Connections,
    Credentials,
    Issuers,
    Storms,
    All,
}

impl Attack {
    /// Returns the name of the workload and of the hostile tailnet.
    const fn name(self) -> &'static str {
        match self {
            Self::Tags => "hostile-tags",
            Self::Grant => "hostile-grant",
            Self::Routes => "hostile-routes",
            Self::Connections => "hostile-connections",
            Self::Credentials => "hostile-credentials",
            Self::Issuers => "hostile-issuers",
            Self::Storms => "hostile-storms",
            Self::All => "hostile-all",
        }
    }

    /// Returns a number of revocations, at two per second, that outlasts the attack.
    const fn revocations(self) -> usize {
        if matches!(self, Self::Routes | Self::All) { 480 } else { 120 }
    }
}

/// Latencies in the observed tailnet.
struct Latencies {
    duration: Duration,
    revocations: [Figure; 3],
    read_p99: Duration,
    write_p99: Duration,
}

impl Latencies {
    fn figures(&self) -> Vec<Figure> {
        let mut figures = self.revocations.to_vec();
        figures.push(Figure::seconds("duration", self.duration));
        figures.push(Figure::millis("api read p99", self.read_p99));
        figures.push(Figure::millis("api write p99", self.write_p99));
        figures
    }
}

/// Cluster with its operator.
struct Provider<'a> {
    bench: &'a Bench,
    cluster: Cluster,
    operator: Rest,
}

pub(crate) async fn run(bench: &Bench) -> Result<()> {
    netns::ip(&format!("route replace local {SOURCE} dev lo"))?;
    let cluster = bench.cluster(Side::Current, 3, OPTIONS).await?;
    // The name server of the namespace, which never answers.
    let _name_server = UdpSocket::bind((Ipv4Addr::LOCALHOST, 53))?;
    let operator = as_operator(&cluster, Rest::with_tls(&cluster).await?).await?;
    let mut provider = Provider { bench, cluster, operator };
    let term = provider.cluster.term().await?;
    let pause = async {
        sleep(bench.seconds(SECONDS)).await;
        Ok(())
    };
    let quiet = Box::pin(provider.observe(Attack::Storms.revocations(), pause)).await?;
    bench.record(0, &Sample::all("hostile-quiet", 1, Side::Current, &quiet.figures()))?;
    for &attack in Attack::value_variants().iter().filter(|attack| bench.wants_attack(**attack)) {
        let figures = Box::pin(provider.measure(attack, &quiet)).await.context(attack.name())?;
        bench.record(0, &Sample::all(attack.name(), 1, Side::Current, &figures))?;
    }
    ensure!(provider.cluster.term().await? == term, "the attacks caused an election");
    provider.cluster.check_alive()
}

impl Provider<'_> {
    /// Runs an attack in a new tailnet, and deletes that tailnet.
    async fn measure(&self, attack: Attack, quiet: &Latencies) -> Result<Vec<Figure>> {
        let Self { bench, cluster, operator } = self;
        let key = create_with_key(operator, attack.name()).await?;
        let tenant = Tenant::new(bench, cluster, &key).await?;
        let term = cluster.term().await?;
        let mut growth = 0;
        let work = async {
            let pids = cluster.pids();
            tokio::select! {
                Err(error) = watch_memory(cluster, &mut growth) => Err(error),
                done = bench.profiled(attack.name(), &pids, tenant.attack(attack)) => done?,
            }
        };
        let loaded = self.observe(attack.revocations(), Box::pin(work)).await?;
        let path = format!("/tailnet/{}", attack.name());
        let shown = operator.ok("GET", &path, json!({})).await?;
        operator.ok("DELETE", &path, json!({})).await?;

        let stored = |part: &str| shown[part]["stored_bytes"].as_u64().unwrap_or_default();
        let mib = |metric, bytes: u64| Figure::new(metric, bytes as f64 / 1_048_576.0, "MiB");
        let mut figures = loaded.figures();
        figures.extend([
            Figure::new("read p99 / quiet", loaded.read_p99.div_duration_f64(quiet.read_p99), "1"),
            Figure::new(
                "write p99 / quiet",
                loaded.write_p99.div_duration_f64(quiet.write_p99),
                "1",
            ),
            Figure::new("elections", (cluster.term().await? - term) as f64, "1"),
            Figure::new("joins", shown["usage"]["nodes"].as_f64().unwrap_or_default(), "1"),
            mib("memory growth", growth),
            mib("stored", stored("usage")),
            mib("stored quota", stored("quotas")),
        ]);
        Ok(figures)
    }

    /// Returns the latencies of a new tailnet during `work`.
    async fn observe(
        &self,
        revocations: usize,
        work: impl Future<Output = Result<()>>,
    ) -> Result<Latencies> {
        let name = format!("calm{:08x}", rand::random::<u32>());
        let key = create_with_key(&self.operator, &name).await?;
        let (revoker, [reads, writes]) = observe(&self.cluster, &key, revocations).await?;
        // The joins have used up the tailnet's own quota of changes.
        sleep(Duration::from_secs(1)).await;
        let begin = Instant::now();
        revoker.begin();
        work.await?;
        let end = Instant::now();
        Ok(Latencies {
            duration: end - begin,
            revocations: revoker.finish().await?,
            read_p99: reads.finish().await?.p99(begin..end)?,
            write_p99: writes.finish().await?.p99(begin..end)?,
        })
    }
}

/// Keeps the largest growth of a replica's resident memory in `growth`.
async fn watch_memory(cluster: &Cluster, growth: &mut u64) -> Result<Infallible> {
    let before = memory(cluster)?;
    loop {
        sleep(MEMORY_INTERVAL).await;
        for (now, before) in memory(cluster)?.into_iter().zip(&before) {
            ensure!(now <= MEMORY_MAX, "a replica uses {} MiB", now >> 20);
            *growth = now.saturating_sub(*before).max(*growth);
        }
    }
}

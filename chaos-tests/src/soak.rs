//! Soak: three replicas under steady churn, without faults. Resources must level off, certificates
//! must be renewed, and retention must delete what has ended.

mod churn;
mod samples;
mod tailnets;
mod verdict;

use std::time::Duration;

use anyhow::{Result, ensure};
use hydrascale_kit::cluster::{Cluster, Options, Tls, sum_of};
use hydrascale_kit::network::address::{CONTROL_NAME, replica_ip};
use hydrascale_kit::network::netns;
use hydrascale_kit::pebble::{self, Pebble, Settings};
use hydrascale_kit::program::Program;
use hydrascale_kit::runner::Context;
use serde_json::json;
use tokio::time::{Instant, MissedTickBehavior, interval};

use crate::{results, summary::Conclusion};
use churn::Churn;
use samples::Sampler;
use tailnets::Tailnets;
use verdict::{Counts, Observed};

const REPLICAS: usize = 3;
/// Number of samples of a soak of any length.
const SAMPLES: u32 = 120;
/// Interval between two rounds of churn.
const ROUND_EVERY: Duration = Duration::from_secs(1);
/// Lifetime of the certificate for clients. Clients verify it, so they fail if a renewal is late.
const CERTIFICATE_LIFETIME: Duration = Duration::from_mins(5);
/// Number of samples between two renewals of the certificates between replicas. Their lifetime of
/// a year is not a setting, so the soak requests the renewals.
const ROTATE_EVERY: u32 = 10;
/// Time limit at the end until all replicas have the same state.
const EQUAL_LIMIT: Duration = Duration::from_secs(60);

const OPTIONS: Options = Options {
    tls: Tls::Acme,
    snapshot_every: Some(1000),
    log_level: "info",
    blocks: "\
tls_letsencrypt_hostname: control.test
tls_letsencrypt_listen: $ADDRESS:80
acme_url: https://127.0.0.1:14001/dir
acme_profile: test
node: {ephemeral: {inactivity_timeout: 70s}}
preauth_keys: {revoked_retention: 1m, expired_retention: 1m}
tuning: {register_cache_expiration: 1m}
audit: {max_size_mib: 1}
",
    ..Options::PRODUCTION
};

/// Performs a soak, prints its figures and returns its conclusion.
pub async fn run(context: &Context, time: Duration) -> Result<Conclusion> {
    let needs = [Program::Haproxy, Program::Pebble, Program::Curl];
    let missing: Vec<String> = needs.iter().filter_map(|program| program.missing()).collect();
    ensure!(missing.is_empty(), "missing: {}", missing.join(", "));
    // Without a balancer, whose health checks would cost as much CPU time as a replica.
    netns::add_host(CONTROL_NAME, &replica_ip(0).to_string())?;
    let settings = Settings { lifetime: CERTIFICATE_LIFETIME, ..Settings::default() };
    let pebble = pebble::start(context, settings).await?;
    let cluster = Cluster::start_with(context, REPLICAS, OPTIONS).await?;
    let mut soak = Soak {
        context,
        tailnets: Tailnets::start(Churn::start(&cluster, context.seed()).await?).await?,
        sampler: Sampler::default(),
        observed: Observed::default(),
        cluster,
        pebble,
    };
    context.step(&format!("churn for {time:?}"));
    if let Err(error) = soak.run(time).await {
        soak.observed.failure = Some(format!("{error:#}"));
    }
    soak.save()?;
    print!("{}", soak.observed);
    Ok(soak.observed.conclusion())
}

struct Soak<'a> {
    context: &'a Context,
    cluster: Cluster,
    pebble: Pebble,
    tailnets: Tailnets,
    sampler: Sampler,
    observed: Observed,
}

impl Soak<'_> {
    async fn run(&mut self, time: Duration) -> Result<()> {
        let begin = Instant::now();
        let mut rounds = interval(ROUND_EVERY);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for sample in 1..=SAMPLES {
            while begin.elapsed() < time * sample / SAMPLES {
                rounds.tick().await;
                self.round().await;
            }
            self.cluster.check_alive()?;
            self.sample().await?;
            self.observed.time = time * sample / SAMPLES;
            if sample == SAMPLES / 2 {
                self.observed.first_half = self.observed.counts.clone();
            }
            if sample % ROTATE_EVERY == ROTATE_EVERY / 2 {
                let words = ["cluster", "rotate-certificates"];
                self.cluster.retry_command(0, &words).await?;
                self.observed.rotations += 1;
            }
            self.save()?;
        }
        self.cluster.wait_equal(EQUAL_LIMIT).await?;
        self.observed.finished = true;
        Ok(())
    }

    async fn round(&mut self) {
        self.observed.rounds += 1;
        match self.tailnets.round().await {
            Ok(latencies) => self.sampler.note(latencies),
            Err(error) => {
                self.observed.failed_rounds += 1;
                let round = self.observed.rounds;
                self.context.step(&format!("round {round}: {error:#}"));
            }
        }
    }

    async fn sample(&mut self) -> Result<()> {
        let metrics = samples::scrape(&self.cluster).await?;
        let series = &mut self.observed.series;
        self.sampler.sample(&self.cluster, &metrics, series)?;
        let all = metrics.concat();
        let applied = |command: &str| {
            let labels = format!("{{command=\"{command}\",result=\"applied\"}}");
            sum_of(&all, &format!("hydrascale_commands_total{labels}")) as u64
        };
        let issued = self.pebble.times("Issued certificate").len() as u64;
        let purged = sum_of(&all, "hydrascale_raft_purged_index") as u64 / REPLICAS as u64;
        let evicted = sum_of(&all, "hydrascale_proposal_bound_hits_total{bound=\"UndoJournal\"}");
        self.observed.counts = Counts::from([
            ("renewals by ACME", issued.saturating_sub(1)),
            ("registrations with a key", applied("RegisterNode")),
            ("approved logins", applied("ApproveLogin")),
            ("policies", applied("SetPolicy")),
            ("keys deleted by retention", applied("DeletePreAuthKey")),
            ("deletions of old audit records", applied("TrimAudit")),
            ("evictions from undo journals", evicted as u64 / REPLICAS as u64),
            ("purged log entries", purged),
            ("deleted tailnets", self.tailnets.deleted),
        ]);
        Ok(())
    }

    fn save(&self) -> Result<()> {
        let observed = &self.observed;
        let series = observed
            .series
            .iter()
            .map(|one| json!({"name": one.name, "lines": one.lines, "level": one.level()}));
        let figures = json!({
            "seconds": observed.time.as_secs(),
            "rounds": observed.rounds,
            "failed_rounds": observed.failed_rounds,
            "rotations": observed.rotations,
            "counts": observed.counts,
            "series": series.collect::<Vec<_>>(),
            "conclusion": observed.verdict(),
        });
        results::write("soak", &figures)
    }
}

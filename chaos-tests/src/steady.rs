//! Steady writes on three continents with lossy links. There is no other fault, so there must be no
//! election and no failed write.

use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::future::try_join_all;
use hydrascale_kit::Context;
use hydrascale_kit::cluster::Replica;
use hydrascale_kit::network::sites::{A, B, C, NAMES, Site};
use hydrascale_kit::regions::Regions;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::summary::Conclusion;

/// Shortest interval between two writes at one site.
const WRITE_EVERY: Duration = Duration::from_millis(200);
/// Time limit for a write, longer than a replica's own.
const WRITE_LIMIT: Duration = Duration::from_secs(30);
/// Interval between two queries of a replica. Terms only grow, so no election is missed.
const WATCH_EVERY: Duration = Duration::from_secs(2);

/// Writes at every site for `time`. Prints each election and failed write, and continues.
pub async fn run(context: &Context, time: Duration) -> Result<Conclusion> {
    let regions = Regions::start(context).await?;
    let first_term = regions.cluster.term().await?;
    regions.network.add_loss_and_jitter();
    let run = Run { context, regions: &regions, begin: Instant::now(), time };
    run.print(&format!("writing for {time:?}, in term {first_term}"));
    let replicas = regions.cluster.replicas().iter();
    let (failures, terms) = tokio::try_join!(
        try_join_all([A, B, C].map(|site| run.write(site))),
        try_join_all(replicas.map(|replica| run.watch(replica, first_term))),
    )?;
    context.measured("from site a to site b", format!("{:?}", regions.network.traffic(A, B)));
    let failed: usize = failures.iter().sum();
    let elections = terms.into_iter().fold(first_term, u64::max) - first_term;
    let is_green = failed == 0 && elections == 0;
    let verdict = if is_green { "GREEN" } else { "RED" };
    println!("{verdict}: {elections} elections and {failed} failed writes in {time:?}");
    Ok(if is_green { Conclusion::Green } else { Conclusion::Red })
}

struct Run<'a> {
    context: &'a Context,
    regions: &'a Regions,
    begin: Instant,
    time: Duration,
}

impl Run<'_> {
    /// Keeps renaming a user through the replica of a site. Returns the number of failed writes.
    async fn write(&self, site: Site) -> Result<usize> {
        let name = NAMES[site];
        let rest = self.regions.rest(site).await?;
        let made = rest.ok("POST", "/user", json!({ "name": format!("site-{name}") })).await?;
        let user = made["user"]["id"].as_str().context("the created user has no id")?;
        let mut times = Vec::new();
        let mut failed = 0;
        while self.begin.elapsed() < self.time {
            let sent = Instant::now();
            let path = format!("/user/{user}/rename/site-{name}-{}", times.len());
            let write = async { timeout(WRITE_LIMIT, rest.ok("POST", &path, Value::Null)).await? };
            if let Err(error) = write.await {
                failed += 1;
                self.print(&format!("FAILED WRITE after {:.1?}: {error:#}", sent.elapsed()));
            }
            times.push(sent.elapsed());
            sleep_until(sent + WRITE_EVERY).await;
        }
        times.sort_unstable();
        let longest = times.last().context("the run ended before the first write")?;
        let [median, p99] = [50, 99].map(|percent| times[times.len() * percent / 100]);
        self.context.measured(
            &format!("{} writes at site {name}", times.len()),
            format!("median {median:.0?}, p99 {p99:.2?}, longest {longest:.2?}"),
        );
        Ok(failed)
    }

    /// Prints the new terms of a replica, and the log lines that may explain them. Returns its last term.
    async fn watch(&self, replica: &Replica, mut term: u64) -> Result<u64> {
        let name = replica.name();
        let log = replica.log()?;
        let is_relevant = |line: &str| {
            ["WARN", "ERROR", "leader", "elect"].iter().any(|word| line.contains(word))
        };
        let mut mark = log.mark();
        while self.begin.elapsed() < self.time {
            sleep(WATCH_EVERY).await;
            let status = replica.get("/cluster/status").await?;
            for line in log.lines_since(std::mem::replace(&mut mark, log.mark()), is_relevant) {
                self.print(&format!("replica {name}: {}", line.text));
            }
            let current = status["term"].as_u64().context("the cluster status has no term")?;
            if current != term {
                term = current;
                self.print(&format!(
                    "ELECTION: replica {name} is {} in term {term}",
                    status["role"]
                ));
            }
        }
        Ok(term)
    }

    fn print(&self, what: &str) {
        self.context.step(&format!("{:>4} s  {what}", self.begin.elapsed().as_secs()));
    }
}

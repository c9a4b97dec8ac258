//! Latency and rate of writes at each site.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use hydrascale_benches::closed_loop;
use hydrascale_kit::network::sites::{A, Site};

use super::deployment::{Deployment, SITES, Writer};
use super::part::wait_for_turn;
use crate::bench::{Bench, Side};

/// Number of sequential writes at each site.
const SAMPLES: usize = 15;
const WRITERS: usize = 64;
/// Duration of the concurrent writes at each site.
const SECONDS: Duration = Duration::from_secs(4);
/// Time in which the writers connect and TCP opens its windows.
const WARM_UP: Duration = Duration::from_millis(1500);

pub(super) async fn run(bench: &Bench, side: Side, entries: usize) -> Result<Vec<f64>> {
    let deployment = Deployment::start(bench, side, entries).await?;
    let writer = deployment.writer(entries).await?;
    wait_for_turn().await?;
    deployment.lead_at_a().await?;
    let mut values = Vec::new();
    for site in SITES {
        writer.write(site).await?;
        let writes = (0..bench.samples(SAMPLES)).map(|_| writer.write(site));
        values.push(closed_loop(1, writes).await?.median.as_secs_f64() * 1e3);
    }
    for site in SITES {
        let rates = (0..WRITERS).map(|_| rate(&writer, site, bench.seconds(SECONDS)));
        values.push(try_join_all(rates).await?.iter().sum());
    }
    ensure!(deployment.leader().await? == A, "the leader has left site A");
    Ok(values)
}

/// Returns the rate of one writer. Its window begins and ends with a response, so that the result does
/// not depend on how many round trips fit into `duration`.
async fn rate(writer: &Writer, site: Site, duration: Duration) -> Result<f64> {
    let write_for = async |duration| {
        let begin = Instant::now();
        let mut count = 0.0;
        while begin.elapsed() < duration {
            writer.write(site).await?;
            count += 1.0;
        }
        anyhow::Ok(count / begin.elapsed().as_secs_f64())
    };
    write_for(WARM_UP).await?;
    write_for(duration).await
}

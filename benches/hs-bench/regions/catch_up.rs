//! Time until a new replica behind a narrow link has applied the whole log.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use hydrascale_kit::cluster::{Options, sum_of};
use hydrascale_kit::http;
use hydrascale_kit::network::address::{METRICS_PORT, replica_ip};
use hydrascale_kit::network::sites::{A, B, C, Link};
use hydrascale_kit::regions::Regions;
use tokio::time::sleep;

use super::deployment::{LAST_INDEX, POLICIES, start_server};
use super::part::wait_for_turn;
use crate::bench::{Bench, Side};

const MBIT: u32 = 10;
const NARROW: Link = Link { mbit: Some(MBIT), ..Link::with_round_trip(200) };
/// One in this many entries is a large policy, which makes about 36 MB of 20,000 entries.
const ENTRIES_PER_POLICY: usize = 64;
/// Time after which a catch-up counts as this long; less than the kit waits for a new replica.
const CAP: Duration = Duration::from_secs(58);
const POLL_EVERY: Duration = Duration::from_millis(100);

pub(super) async fn run(bench: &Bench, side: Side, entries: usize) -> Result<Vec<f64>> {
    let options = Options { sites: &[A, B, C, A, A], ..Regions::OPTIONS };
    let policies = POLICIES.max(entries / ENTRIES_PER_POLICY);
    let mut regions = start_server(bench, side, options, entries, policies).await?;
    // A replica on a perfect link shows how many bytes the transfer needs.
    let needed = add_replica(&mut regions, Link::default()).await?;
    ensure!(needed.took < CAP, "a replica on a perfect link has not caught up");
    wait_for_turn().await?;
    let narrow = add_replica(&mut regions, NARROW).await?;
    let transfer_time = needed.megabytes * 8.0 / f64::from(MBIT);
    let ratio = narrow.took.as_secs_f64() / transfer_time;
    Ok(vec![ratio, transfer_time, narrow.megabytes, f64::from(narrow.took >= CAP)])
}

struct CatchUp {
    /// Time from the creation of the join token.
    took: Duration,
    /// Size of the packets that the replica has received.
    megabytes: f64,
}

async fn add_replica(regions: &mut Regions, link: Link) -> Result<CatchUp> {
    let ip = replica_ip(regions.cluster.size());
    regions.network.set_access(ip, link);
    let last = regions.cluster.replica(A)?.metric(LAST_INDEX).await?;
    let begin = Instant::now();
    tokio::select! {
        Err(error) = regions.cluster.grow_non_voting() => return Err(error),
        () = wait_applied(SocketAddr::from((ip, METRICS_PORT)), last) => {}
        () = sleep(CAP) => {}
    }
    Ok(CatchUp {
        took: begin.elapsed(),
        megabytes: regions.network.received(ip).bytes as f64 / 1e6,
    })
}

async fn wait_applied(metrics: SocketAddr, index: f64) {
    let has_applied =
        |answer: http::Answer| sum_of(&answer.body, "hydrascale_raft_applied_index") >= index;
    while !http::get(metrics, "/metrics", CAP).await.is_ok_and(has_applied) {
        sleep(POLL_EVERY).await;
    }
}

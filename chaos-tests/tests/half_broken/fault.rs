//! Faults of the table.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use hydrascale_kit::cluster::{Cluster, Options};
use hydrascale_kit::network::links::Defect;
use hydrascale_kit::process::Signal;
use tokio::time::sleep;

use super::site::{OPTIONS, Site};
use crate::faults::checks::{eventually, start_writes};

/// Longer than the lifetime of the nodes' keys.
const LEAP: Duration = Duration::from_secs(200 * 24 * 3600);
/// Longer than a replica waits for its disk or a link.
const PAUSED: Duration = Duration::from_millis(2500);
const RUNNING: Duration = Duration::from_millis(500);
const SNAPSHOT_EVERY: u64 = 50;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// The links of the victim have this defect.
    Links(Defect),
    /// Each sync of the victim takes this much longer.
    Disk(Duration),
    /// The same on all replicas.
    AllDisks(Duration),
    /// All replicas pause together, again and again.
    Pauses,
    /// The monotonic clock of the victim leaps.
    Leap,
    /// A byte of the victim's snapshot is wrong, and a follower needs that snapshot. The follower
    /// starts when the fault ends.
    DamagedSnapshot,
}

impl Fault {
    pub(super) fn options(self) -> Options {
        Options {
            leap: self == Self::Leap,
            snapshot_every: (self == Self::DamagedSnapshot).then_some(SNAPSHOT_EVERY),
            ..OPTIONS
        }
    }

    pub(super) async fn begin(self, site: &mut Site) -> Result<()> {
        let cluster = &site.tailnet.cluster;
        match self {
            Self::Links(defect) => site.tailnet.links()?.impair(site.victim, defect),
            Self::Disk(delay) => cluster.replica(site.victim)?.slow_sync()?.set(delay)?,
            Self::AllDisks(delay) => {
                for replica in cluster.replicas() {
                    replica.slow_sync()?.set(delay)?;
                }
            }
            Self::Pauses => {}
            Self::Leap => cluster.replica(site.victim)?.leap()?.set(LEAP)?,
            Self::DamagedSnapshot => {
                damage_snapshot(&mut site.tailnet.cluster, site.victim, site.others[1]).await?;
            }
        }
        Ok(())
    }

    /// Keeps the fault for `duration`.
    pub(super) async fn sustain(self, cluster: &Cluster, duration: Duration) -> Result<()> {
        let begin = Instant::now();
        while self == Self::Pauses && begin.elapsed() < duration {
            for (signal, time) in [(Signal::Stop, PAUSED), (Signal::Continue, RUNNING)] {
                try_join_all(cluster.replicas().iter().map(|replica| replica.signal(signal)))
                    .await?;
                sleep(time).await;
            }
        }
        sleep(duration.saturating_sub(begin.elapsed())).await;
        Ok(())
    }

    pub(super) fn end(self, site: &mut Site) -> Result<()> {
        let cluster = &site.tailnet.cluster;
        match self {
            Self::Links(_) => site.tailnet.links()?.heal(),
            Self::Disk(_) => drop(cluster.replica(site.victim)?.slow_sync()?.end()?),
            Self::AllDisks(_) => {
                for replica in cluster.replicas() {
                    replica.slow_sync()?.end()?;
                }
            }
            Self::Pauses | Self::Leap => {}
            Self::DamagedSnapshot => site.tailnet.cluster.start_replica(site.others[1])?,
        }
        Ok(())
    }
}

/// Kills a follower, and writes until the leader has purged entries that the follower lacks. A purge
/// follows a snapshot, so no regular snapshot replaces the damaged one soon.
async fn damage_snapshot(cluster: &mut Cluster, leader: usize, follower: usize) -> Result<()> {
    cluster.kill(follower).await?;
    let replica = cluster.replica(leader)?;
    let last = replica.metric("hydrascale_raft_last_log_index").await?;
    let writer = start_writes(cluster, leader, 1)?;
    eventually(async || {
        let purged = replica.metric("hydrascale_raft_purged_index").await?;
        ensure!(purged > last, "the log is purged up to {purged} of {last}");
        Ok(())
    })
    .await?;
    writer.finish().await?;
    let mut damaged = 0;
    for entry in fs::read_dir(replica.data().join("snap"))? {
        let path = entry?.path();
        let mut bytes = fs::read(&path)?;
        let middle = bytes.len() / 2;
        if let Some(byte) = bytes.get_mut(middle) {
            *byte ^= 0xff;
            fs::write(path, bytes)?;
            damaged += 1;
        }
    }
    ensure!(damaged > 0, "the leader has no snapshot");
    Ok(())
}

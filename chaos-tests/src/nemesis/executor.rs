//! Injects faults into a running cluster and removes them.

mod churn;
mod clock;
mod disk;
mod rollback;

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use anyhow::{Context as _, Result, bail};
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::network::address::replica_ip;
use hydrascale_kit::network::blocked::Blocked;
use hydrascale_kit::network::links::Links;
use hydrascale_kit::process::Signal;
use hydrascale_kit::wait;
use tokio::time::{Instant, sleep, sleep_until};

use super::fault::Fault;

/// Interval between two leadership transfers, and between two attempts of a membership change.
const TRANSFER_EVERY: Duration = Duration::from_millis(500);
/// Time limit for a membership change, including elections and restarts.
const CHANGE_LIMIT: Duration = Duration::from_secs(90);

/// Injector of faults. It has exclusive access to the cluster during a run.
pub struct Executor<'a> {
    cluster: &'a mut Cluster,
    links: &'a Links,
    voters: usize,
    /// Ids of the replicas with damaged files, by index. They may exit because of the damage.
    damaged: BTreeMap<usize, String>,
    /// File that fills the disk of a replica.
    filler: Option<PathBuf>,
    /// Routing rules that drop the packets of a dead host.
    blocked: Blocked,
}

impl<'a> Executor<'a> {
    /// Creates an executor for this cluster and its links.
    pub fn new(cluster: &'a mut Cluster, links: &'a Links) -> Self {
        let voters = cluster.size();
        Self {
            cluster,
            links,
            voters,
            damaged: BTreeMap::new(),
            filler: None,
            blocked: Blocked::default(),
        }
    }

    /// Returns the cluster.
    pub const fn cluster(&self) -> &Cluster {
        self.cluster
    }

    /// Injects a fault. Faults that consist of steps are performed by [`Self::sustain`].
    pub async fn inject(&mut self, fault: &Fault) -> Result<()> {
        for part in fault.parts() {
            match part {
                Fault::Kill(victims) => {
                    for victim in victims {
                        self.cluster.kill(*victim).await?;
                    }
                }
                Fault::Pause(victim) => self.signal(*victim, Signal::Stop).await?,
                Fault::DeadHost(victim) => {
                    match self.cluster.replica(*victim)?.host() {
                        Some(host) => self.blocked.silence(host)?,
                        None => self.blocked.drop_packets(replica_ip(*victim))?,
                    }
                    self.signal(*victim, Signal::Stop).await?;
                }
                Fault::SlowDisk(victim, delay) => {
                    let disk = self.cluster.replica(*victim)?.slow_sync()?;
                    disk.begin(*delay).await?;
                }
                Fault::Partition(blocked) => self.links.block(blocked),
                Fault::Link(replica, modes) => self.links.set(*replica, *modes),
                Fault::Defect(replica, defect) => self.links.impair(*replica, *defect),
                Fault::AllLinks(modes) => self.links.set_all(*modes),
                Fault::ClientLink(replica, modes) => self.links.set_client_link(*replica, *modes),
                Fault::Clock(victim, skew) => self.set_clock(*victim, *skew)?,
                Fault::FillDisk(victim) => self.fill_disk(*victim)?,
                // These consist of steps, which `sustain` performs.
                Fault::ClockSteps(_, _)
                | Fault::Churn(_, _)
                | Fault::Transfer(_)
                | Fault::Restart(_)
                | Fault::Damage(_, _)
                | Fault::Rollback(_, _)
                | Fault::All(_) => {}
            }
        }
        Ok(())
    }

    /// Keeps a fault active for `duration`, or performs its steps. Returns a note for the history,
    /// if any.
    pub async fn sustain(&mut self, fault: &Fault, duration: Duration) -> Result<Option<String>> {
        let end = Instant::now() + duration;
        let mut note = None;
        match fault {
            Fault::ClockSteps(victim, skews) => self.step_clock(*victim, skews).await?,
            Fault::Churn(victim, step) => self.churn(*victim, *step).await?,
            Fault::Transfer(order) => self.transfer(order, end).await?,
            Fault::Restart(order) => self.restart(order).await?,
            Fault::Damage(victim, damage) => {
                note = Some(self.damage(*victim, *damage, end).await?);
            }
            Fault::Rollback(victim, rollback) => {
                self.roll_back(*victim, *rollback, duration).await?
            }
            Fault::Kill(_)
            | Fault::Pause(_)
            | Fault::DeadHost(_)
            | Fault::SlowDisk(_, _)
            | Fault::Partition(_)
            | Fault::Link(_, _)
            | Fault::Defect(_, _)
            | Fault::AllLinks(_)
            | Fault::ClientLink(_, _)
            | Fault::Clock(_, _)
            | Fault::FillDisk(_)
            | Fault::All(_) => sleep_until(end).await,
        }
        Ok(note)
    }

    /// Removes a fault and waits until killed replicas are ready again. Returns a note for the
    /// history, if any.
    pub async fn heal(&mut self, fault: &Fault) -> Result<Option<String>> {
        let mut note = None;
        for part in fault.parts() {
            match part {
                Fault::Kill(victims) => {
                    for victim in victims {
                        self.cluster.start_replica(*victim)?;
                    }
                    for victim in victims {
                        let ready = self.cluster.wait_ready(*victim).await;
                        ready.with_context(|| format!("after {fault}"))?;
                    }
                }
                Fault::Pause(victim) => self.signal(*victim, Signal::Continue).await?,
                Fault::DeadHost(victim) => {
                    self.cluster.kill(*victim).await?;
                    self.blocked = Blocked::default();
                    self.cluster.up(*victim).await?;
                }
                Fault::SlowDisk(victim, _) => {
                    let count = self.cluster.replica(*victim)?.slow_sync()?.end()?;
                    note = Some(format!("{count} syncs were delayed"));
                }
                Fault::Partition(_)
                | Fault::Link(_, _)
                | Fault::Defect(_, _)
                | Fault::AllLinks(_)
                | Fault::ClientLink(_, _) => self.links.heal(),
                Fault::Clock(victim, _) | Fault::ClockSteps(victim, _) => {
                    self.reset_clock(*victim).await?
                }
                Fault::FillDisk(victim) => note = Some(self.free_disk(*victim).await?),
                Fault::Churn(_, _)
                | Fault::Transfer(_)
                | Fault::Restart(_)
                | Fault::Damage(_, _)
                | Fault::Rollback(_, _)
                | Fault::All(_) => {}
            }
        }
        self.check_replicas().await?;
        Ok(note)
    }

    /// Checks that no replica has exited by itself. A replica with damaged files may exit if it
    /// logs the reason; it is then replaced.
    pub async fn check_replicas(&mut self) -> Result<()> {
        let damaged: Vec<usize> = self.damaged.keys().copied().collect();
        for index in damaged {
            if self.cluster.has_exited(index)? {
                self.replace(index).await?;
            }
        }
        self.cluster.check_alive()
    }

    /// Transfers leadership to every replica in turn until `end`, and at least once to each. A refused
    /// or failed transfer is not an error; a run in which the leader never changes is void.
    async fn transfer(&self, order: &[usize], end: Instant) -> Result<()> {
        for (turn, index) in order.iter().cycle().enumerate() {
            if turn >= order.len() && Instant::now() >= end {
                break;
            }
            let pause = sleep(TRANSFER_EVERY);
            let next = self.cluster.replica(*index)?;
            let words = ["cluster", "transfer-leader", next.name()];
            if let Err(error) = next.command(&words).await {
                println!("     transfer: {error:#}");
            }
            pause.await;
        }
        Ok(())
    }

    async fn restart(&mut self, order: &[usize]) -> Result<()> {
        for index in order {
            self.cluster.terminate(*index).await?;
            self.cluster.up(*index).await?;
        }
        Ok(())
    }

    async fn signal(&self, victim: usize, signal: Signal) -> Result<()> {
        self.cluster.replica(victim)?.signal(signal).await
    }

    /// Runs a repeatable membership command on any replica but `except` until it succeeds, as an
    /// operator would.
    async fn retry_command(
        &self,
        words: &[&str],
        except: Option<usize>,
    ) -> Result<serde_json::Value> {
        let begin = Instant::now();
        loop {
            let mut last = None;
            for (_, replica) in self.cluster.running().filter(|(one, _)| Some(*one) != except) {
                match replica.command(words).await {
                    Ok(done) => return Ok(done),
                    Err(error) => last = Some(error),
                }
            }
            let last = last.context("no replica runs")?;
            if begin.elapsed() >= CHANGE_LIMIT {
                bail!("command failed for {CHANGE_LIMIT:?}, last error: {last:#}");
            }
            sleep(TRANSFER_EVERY).await;
        }
    }

    /// Waits until a replica other than `except` reports `count` voters and no membership change in
    /// progress.
    async fn wait_voters(&self, count: usize, except: usize) -> Result<()> {
        let settled = async || {
            for (index, _) in self.cluster.running().filter(|(one, _)| *one != except) {
                if self.cluster.members(index).await.is_some_and(|(voters, _)| voters == count) {
                    return Some(());
                }
            }
            None
        };
        wait::until(&format!("the cluster has {count} voters"), CHANGE_LIMIT, settled)
            .await
            .map(drop)
    }
}

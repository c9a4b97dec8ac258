//! Single events in a small tailnet, and their cost for each replica.

use std::time::Duration;

use crate::fleet::{Fleet, Policy, Start};
use crate::load::Activity;
use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;

use crate::cluster::Cluster;
use crate::fleet;

/// Time in which the replicas finish the work of their start and of the first joins.
const SETTLE: Duration = Duration::from_secs(3);
/// Time after an event in which its remaining work ends, so that no two events share a batch.
const PAUSE: Duration = Duration::from_millis(300);
const LAST_LOG_INDEX: &str = "hydrascale_raft_last_log_index";

/// Event whose cost is counted.
#[derive(Clone, Copy, Debug)]
pub enum Event {
    /// The clients only read their streams for one second.
    IdleSecond,
    /// A node reports a changed endpoint.
    EndpointChange,
    /// A new node connects, registers, opens its map stream and reports its endpoints.
    Join,
}

/// Work of one replica during some events, including its idle work.
#[derive(Clone, Copy, Debug)]
pub struct Cost {
    /// Number of entries that the replica appended to its log.
    pub log_entries: f64,
    /// CPU time and wake-ups.
    pub activity: Activity,
}

/// Simulated clients that all see each other. Consecutive events use the replicas in turn.
pub struct SmallTailnet {
    /// The first nodes, and then one part for each join.
    parts: Vec<Fleet>,
    /// Number of parts that have joined.
    joined: usize,
}

impl SmallTailnet {
    /// Joins `size` nodes to an empty cluster that terminates TLS, and prepares `joins` more.
    pub async fn start(cluster: &Cluster, size: usize, joins: usize) -> Result<Self> {
        let plan = fleet::prepare(cluster, Policy::AllowAll, size + joins).await?;
        let mut parts = vec![Fleet::part(plan.clone(), 0..size).await?];
        for number in size..plan.size {
            parts.push(Fleet::part(plan.clone(), number..number + 1).await?);
        }
        let mut tailnet = Self { parts, joined: 0 };
        tailnet.run(Event::Join, 1).await?;
        tailnet.parts[0].hold(SETTLE).await?;
        Ok(tailnet)
    }

    /// Like [`Self::run`], and returns the cost of all events for each replica.
    pub async fn cost(
        &mut self,
        cluster: &Cluster,
        event: Event,
        count: usize,
    ) -> Result<Vec<Cost>> {
        let before = last_log_indexes(cluster).await?;
        let activities = Activity::during(&cluster.pids(), self.run(event, count)).await?;
        let after = last_log_indexes(cluster).await?;
        let cost = |(index, activity): (usize, Activity)| Cost {
            log_entries: after[index] - before[index],
            activity,
        };
        Ok(activities.into_iter().enumerate().map(cost).collect())
    }

    /// Causes `count` events, and waits after each until all netmaps equal the model.
    pub async fn run(&mut self, event: Event, count: usize) -> Result<()> {
        for turn in 0..count {
            match event {
                Event::IdleSecond => self.parts[0].hold(Duration::from_secs(1) - PAUSE).await?,
                Event::EndpointChange => self.parts[0].change_endpoint(turn).await?,
                Event::Join => {
                    let part = self.parts.get_mut(self.joined).context("too many joins")?;
                    part.connect(Start::default()).await;
                    self.joined += 1;
                }
            }
            let parts = &mut self.parts[..self.joined];
            let nodes = try_join_all(parts.iter_mut().map(Fleet::nodes)).await?;
            try_join_all(parts.iter_mut().map(|part| part.converge_with(&nodes))).await?;
            try_join_all(parts.iter_mut().map(|part| part.hold(PAUSE))).await?;
        }
        Ok(())
    }
}

async fn last_log_indexes(cluster: &Cluster) -> Result<Vec<f64>> {
    let replicas = cluster.replicas().iter();
    let indexes = try_join_all(replicas.map(|replica| replica.metric(LAST_LOG_INDEX))).await?;
    ensure!(!indexes.contains(&0.0), "a replica lacks {LAST_LOG_INDEX}");
    Ok(indexes)
}

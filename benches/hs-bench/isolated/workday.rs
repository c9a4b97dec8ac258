//! Row `workday`: changes that few nodes see, or none. Row `filters`: a change of most filters.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::fleet::Fleet;
use hydrascale_kit::load::{Figure, cpu_time};
use hydrascale_kit::rest::Rest;
use serde_json::{Value, json};
use tokio::time::{interval, sleep};

use super::idle_share;
use crate::ci_node::CiNode;

/// Number of changes of each kind. It is even, so that the last rename restores the name.
const CHANGES: usize = 24;
/// Number of rounds of the mixed load, and of changes of all filters.
const ROUNDS: usize = 8;
/// Minimum time between two changes: longer than any window in which a replica batches them.
const INTERVAL: Duration = Duration::from_millis(300);
/// The next change waits until the replicas use less than half of a core for this time.
const QUIET: Duration = Duration::from_millis(100);
/// Time in which each stream gets one ping, so that the idle work is measured evenly.
pub(crate) const PING_PERIOD: Duration = Duration::from_secs(25);
const SERVERS: usize = 20;
const NODES_PER_USER: usize = 5;
/// Numbers of laptops that change, and of nodes that join and leave, in a round of the mixed load.
const LAPTOPS_PER_ROUND: usize = 10;
const CI_NODES_PER_ROUND: usize = 2;

/// Connected fleet whose idle cost is known.
pub(super) struct Workday<'a> {
    fleet: &'a mut Fleet,
    rest: Rest,
    pids: Vec<u32>,
    policy: Value,
    ci_nodes: Vec<CiNode>,
    /// Share of a core that the replicas use without changes.
    idle: f64,
}

impl<'a> Workday<'a> {
    pub(super) async fn prepare(cluster: &Cluster, fleet: &'a mut Fleet) -> Result<Self> {
        let rest = Rest::with_tls(cluster).await?;
        let pids = cluster.pids();
        let (_, stored) = rest.call("GET", "/policy", None).await?;
        let ci_nodes =
            CiNode::prepare(cluster, "ci", CHANGES + ROUNDS * CI_NODES_PER_ROUND).await?;
        until_quiet(fleet, &pids).await?;
        Ok(Self {
            policy: stored["policy"].as_str().context("no policy")?.parse()?,
            idle: idle_share(fleet, &pids, PING_PERIOD).await?,
            fleet,
            rest,
            pids,
            ci_nodes,
        })
    }

    /// Measures each kind of change, and checks all netmaps after it.
    pub(super) async fn changes(&mut self) -> Result<Vec<Figure>> {
        let mut figures = Vec::from(self.change_users_and_policy().await?);
        figures.push(self.rename().await?);
        figures.extend(self.join_and_leave().await?);
        figures.push(self.mix().await?);
        Ok(figures)
    }

    /// Measures a change of the ports of the laptops and the shared servers.
    pub(super) async fn filters(&mut self) -> Result<Figure> {
        let text = self.policy.to_string();
        let narrow = async |rest: &Rest, _: &Fleet, turn: usize| {
            let text = text.replace(":*\"", [":1-1024\"", ":*\""][turn % 2]);
            set_policy(rest, &text.parse()?).await
        };
        let receivers = SERVERS + self.fleet.laptops().len();
        self.cost("cpu per change", ROUNDS, receivers, narrow).await
    }

    /// Returns the CPU time of one of `count` changes without the idle work. Each must cause a message
    /// to at least `receivers` clients of the fleet.
    async fn cost(
        &mut self,
        name: &'static str,
        count: usize,
        receivers: usize,
        mut change: impl AsyncFnMut(&Rest, &Fleet, usize) -> Result<()>,
    ) -> Result<Figure> {
        let deltas = self.fleet.traffic().deltas;
        let before = cpu_time(&self.pids)?;
        let begin = Instant::now();
        for turn in 0..count {
            change(&self.rest, self.fleet, turn).await.context(name)?;
            until_quiet(self.fleet, &self.pids).await?;
        }
        let cpu = cpu_time(&self.pids)? - before;
        let above_idle = cpu.saturating_sub(begin.elapsed().mul_f64(self.idle));
        self.fleet.converge().await?;
        let deltas = self.fleet.traffic().deltas - deltas;
        ensure!(deltas >= receivers * count, "{name}: {deltas} messages");
        Ok(Figure::millis(name, above_idle / u32::try_from(count)?))
    }

    async fn change_users_and_policy(&mut self) -> Result<[Figure; 3]> {
        let policy = self.policy.clone();
        let user = async |rest: &Rest, _: &Fleet, turn| {
            let user = json!({"name": format!("new{turn}")});
            rest.ok("POST", "/user", user).await.map(drop)
        };
        let group = async |rest: &Rest, _: &Fleet, turn| {
            let mut policy = policy.clone();
            policy["groups"][format!("group:unused{turn}")] = json!(["user1@"]);
            set_policy(rest, &policy).await
        };
        // Every second change removes the rule again.
        let rule = async |rest: &Rest, _: &Fleet, turn: usize| {
            let mut policy = policy.clone();
            let rule = json!({"action": "accept", "src": ["user1@"], "dst": ["user2@:22"]});
            let rules = policy["acls"].as_array_mut().context("no rules")?;
            rules.extend(turn.is_multiple_of(2).then_some(rule));
            set_policy(rest, &policy).await
        };
        Ok([
            self.cost("cpu per user", CHANGES, 0, user).await?,
            self.cost("cpu per unused group", CHANGES, 0, group).await?,
            self.cost("cpu per rule", CHANGES, 2 * NODES_PER_USER, rule).await?,
        ])
    }

    async fn rename(&mut self) -> Result<Figure> {
        let (id, name) = node_of(&self.rest, "user1").await?;
        let rename = async |rest: &Rest, _: &Fleet, turn: usize| {
            let path = format!("/node/{id}/rename/{}", ["renamed", &name][turn % 2]);
            rest.ok("POST", &path, json!({})).await.map(drop)
        };
        let receivers = SERVERS + NODES_PER_USER;
        self.cost("cpu per rename", CHANGES, receivers, rename).await
    }

    async fn join_and_leave(&mut self) -> Result<[Figure; 2]> {
        let mut nodes = Vec::from_iter(self.ci_nodes.drain(..CHANGES));
        let join = async |_: &Rest, _: &Fleet, turn: usize| nodes[turn].join().await;
        let joins = self.cost("cpu per join", CHANGES, SERVERS, join).await?;
        let leave = async |rest: &Rest, _: &Fleet, turn: usize| nodes[turn].leave(rest).await;
        Ok([joins, self.cost("cpu per leave", CHANGES, SERVERS, leave).await?])
    }

    /// In each round of a second, ten laptops change, and two nodes join and leave again.
    async fn mix(&mut self) -> Result<Figure> {
        let mut nodes = std::mem::take(&mut self.ci_nodes);
        let laptops = self.fleet.laptops();
        let round = async |rest: &Rest, fleet: &Fleet, turn: usize| {
            let changes = async {
                let mut ticks =
                    interval(Duration::from_secs(1) / u32::try_from(LAPTOPS_PER_ROUND)?);
                for step in 0..LAPTOPS_PER_ROUND {
                    ticks.tick().await;
                    let laptop = (turn * LAPTOPS_PER_ROUND + step) * NODES_PER_USER % laptops.len();
                    fleet.change_endpoint(laptops.start + laptop).await?;
                }
                anyhow::Ok(())
            };
            let visits = async {
                for node in &mut nodes[turn * CI_NODES_PER_ROUND..][..CI_NODES_PER_ROUND] {
                    node.join().await?;
                    sleep(INTERVAL).await;
                    node.leave(rest).await?;
                }
                Ok(())
            };
            tokio::try_join!(changes, visits).map(drop)
        };
        self.cost("cpu per mixed second", ROUNDS, SERVERS, round).await
    }
}

/// Waits until the replicas have finished the work of a change.
pub(crate) async fn until_quiet(fleet: &mut Fleet, pids: &[u32]) -> Result<()> {
    fleet.hold(INTERVAL.saturating_sub(QUIET)).await?;
    while idle_share(fleet, pids, QUIET).await? >= 0.5 {}
    Ok(())
}

/// Replaces the policy.
pub(crate) async fn set_policy(rest: &Rest, policy: &Value) -> Result<()> {
    let body = json!({"policy": policy.to_string()});
    rest.ok("PUT", "/policy", body).await.map(drop)
}

/// Returns the ID and the name of the first node of a user.
async fn node_of(rest: &Rest, user: &str) -> Result<(String, String)> {
    let (_, list) = rest.call("GET", &format!("/node?user={user}"), None).await?;
    let field = |name: &str| Some(list["nodes"][0][name].as_str()?.to_owned());
    let found = field("id").zip(field("givenName"));
    found.with_context(|| format!("{user} has no node: {list}"))
}

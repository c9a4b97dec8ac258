//! Row `workday`: changes that few nodes see, or none.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::fleet::{self, Fleet, Plan, Policy, Start};
use hydrascale_kit::load::{Figure, cpu_time};
use hydrascale_kit::rest::Rest;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{SETTLE, idle_share};

/// Number of changes of each kind. It is even, so that the last rename restores the name.
const CHANGES: usize = 16;
/// Time between two changes: longer than any window in which a replica batches them.
const INTERVAL: Duration = Duration::from_millis(600);
const SERVERS: usize = 20;
const NODES_PER_USER: usize = 5;
/// Number of laptops that change in each second of the mixed load.
const LAPTOPS_PER_SECOND: usize = 10;

struct Workday<'a> {
    cluster: &'a Cluster,
    fleet: &'a mut Fleet,
    rest: Rest,
    pids: Vec<u32>,
    /// Share of a core that the replicas use without changes.
    idle: f64,
}

/// Measures each kind of change, and checks all netmaps after it.
pub(super) async fn measure(cluster: &Cluster, fleet: &mut Fleet, n: usize) -> Result<Vec<Figure>> {
    let pids = cluster.pids();
    let mut day = Workday {
        rest: Rest::with_tls(cluster).await?,
        idle: idle_share(fleet, &pids, 4 * SETTLE).await?,
        cluster,
        fleet,
        pids,
    };
    let mut figures = Vec::from(day.change_users_and_policy().await?);
    figures.push(day.rename().await?);
    figures.extend(day.join_and_leave().await?);
    figures.push(day.mix(n).await?);
    Ok(figures)
}

impl Workday<'_> {
    /// Returns the CPU time of one change without the idle work. Each change must cause a message to at
    /// least `receivers` clients of the fleet.
    async fn cost(
        &mut self,
        name: &'static str,
        receivers: usize,
        mut change: impl AsyncFnMut(&Rest, &Fleet, usize) -> Result<()>,
    ) -> Result<Figure> {
        let deltas = self.fleet.traffic().deltas;
        let (before, begin) = (cpu_time(&self.pids)?, Instant::now());
        for turn in 0..CHANGES {
            change(&self.rest, self.fleet, turn).await.context(name)?;
            self.fleet.hold(INTERVAL).await?;
        }
        self.fleet.hold(INTERVAL).await?;
        let cpu = cpu_time(&self.pids)? - before;
        let above_idle = cpu.saturating_sub(begin.elapsed().mul_f64(self.idle));
        let deltas = self.fleet.traffic().deltas - deltas;
        ensure!(deltas >= receivers * CHANGES, "{name}: {deltas} messages");
        self.fleet.converge().await?;
        Ok(Figure::millis(name, above_idle / u32::try_from(CHANGES)?))
    }

    async fn change_users_and_policy(&mut self) -> Result<[Figure; 3]> {
        let (_, stored) = self.rest.call("GET", "/policy", None).await?;
        let policy: Value = stored["policy"].as_str().context("no policy")?.parse()?;
        let user = async |rest: &Rest, _: &Fleet, turn| {
            let user = json!({"name": format!("new{turn}")});
            rest.ok("POST", "/user", user).await.map(drop)
        };
        let group = async |rest: &Rest, _: &Fleet, turn| {
            let mut policy = policy.clone();
            policy["groups"] = json!({ format!("group:unused{turn}"): ["user1@"] });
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
            self.cost("cpu per user", 0, user).await?,
            self.cost("cpu per unused group", 0, group).await?,
            self.cost("cpu per rule", 2 * NODES_PER_USER, rule).await?,
        ])
    }

    async fn rename(&mut self) -> Result<Figure> {
        let (id, name) = node_of(&self.rest, "user1").await?;
        let rename = async |rest: &Rest, _: &Fleet, turn: usize| {
            let path = format!("/node/{id}/rename/{}", ["renamed", &name][turn % 2]);
            rest.ok("POST", &path, json!({})).await.map(drop)
        };
        let receivers = SERVERS + NODES_PER_USER;
        self.cost("cpu per rename", receivers, rename).await
    }

    async fn join_and_leave(&mut self) -> Result<[Figure; 2]> {
        let mut runners = self.runners("ci").await?;
        let join = async |_: &Rest, _: &Fleet, turn: usize| join(&mut runners[turn]).await;
        let joins = self.cost("cpu per join", SERVERS, join).await?;
        let mut ids = Vec::new();
        for turn in 0..CHANGES {
            ids.push(node_of(&self.rest, &format!("ci{turn}")).await?.0);
        }
        let leave = async |rest: &Rest, _: &Fleet, turn: usize| delete(rest, &ids[turn]).await;
        Ok([joins, self.cost("cpu per leave", SERVERS, leave).await?])
    }

    /// In each round of about a second, ten laptops change, one node joins and another one leaves.
    async fn mix(&mut self, n: usize) -> Result<Figure> {
        let mut runners = self.runners("mixed").await?;
        let round = async |rest: &Rest, fleet: &Fleet, turn: usize| {
            join(&mut runners[turn]).await?;
            for step in 0..LAPTOPS_PER_SECOND {
                let laptop = (turn * LAPTOPS_PER_SECOND + step) * NODES_PER_USER % (n - SERVERS);
                fleet.change_endpoint(SERVERS + laptop).await?;
                sleep(Duration::from_millis(100)).await;
            }
            delete(rest, &node_of(rest, &format!("mixed{turn}")).await?.0).await
        };
        self.cost("cpu per mixed second", SERVERS, round).await
    }

    /// Returns ephemeral nodes that have not joined yet, each of another user.
    async fn runners(&self, prefix: &str) -> Result<Vec<Fleet>> {
        let (certificate, addresses) =
            (self.cluster.certificate(), self.cluster.client_addresses());
        let mut servers = fleet::servers(&certificate, &addresses).await?;
        let mut runners = Vec::new();
        for turn in 0..CHANGES {
            let (user, key) = (format!("{prefix}{turn}"), json!({"ephemeral": true}));
            servers.rotate_left(1);
            let plan = Plan {
                servers: servers.clone(),
                policy: Policy::AllowAll,
                auth_keys: vec![self.rest.user_with_key(&user, key).await?],
                size: 1,
                limit: fleet::LIMIT,
            };
            runners.push(Fleet::new(plan).await?);
        }
        sleep(SETTLE).await;
        Ok(runners)
    }
}

async fn join(runner: &mut Fleet) -> Result<()> {
    let begin = Instant::now();
    runner.connect(Start::default()).await;
    runner.full_maps(begin).await.map(drop)
}

async fn delete(rest: &Rest, id: &str) -> Result<()> {
    let path = format!("/node/{id}");
    rest.ok("DELETE", &path, json!({})).await.map(drop)
}

async fn set_policy(rest: &Rest, policy: &Value) -> Result<()> {
    let body = json!({"policy": policy.to_string()});
    rest.ok("PUT", "/policy", body).await.map(drop)
}

/// Returns the ID and the name of the first node of a user.
async fn node_of(rest: &Rest, user: &str) -> Result<(String, String)> {
    let (_, list) = rest
        .call("GET", &format!("/node?user={user}"), None)
        .await?;
    let field = |name: &str| Some(list["nodes"][0][name].as_str()?.to_owned());
    let found = field("id").zip(field("givenName"));
    found.with_context(|| format!("{user} has no node: {list}"))
}

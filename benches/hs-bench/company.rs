//! Row `company`: everyday changes under a company's policy.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hydrascale_company::{Company, PolicyEdit};
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::fleet::{self, Fleet, Plan, Policy, Start};
use hydrascale_kit::load::{Activity, Figure};
use hydrascale_kit::rest::Rest;
use serde_json::{Value, json};

use crate::bench::{Bench, Side, VERSIONS};
use crate::ci_node::CiNode;
use crate::isolated::workday::{PING_PERIOD, set_policy, until_quiet};
use crate::storm::OPTIONS;

const WORKLOAD: &str = "company";
const SIZES: [usize; 2] = [1000, 10_000];
/// Number of rounds of each kind of change. After a round, the tailnet is as it was before.
const ROUNDS: usize = 3;
const CHANGES_PER_ROUND: usize = 4;
/// Users who get temporary access. None is in [`Company::SUPPORTED_TEAM`].
const ON_CALL_USERS: [&str; CHANGES_PER_ROUND] = ["user0", "user1", "user2", "user4"];
const ACCESS_MS: u64 = 3_600_000;
/// Time after the last join in which the replicas finish their work.
const SETTLE: Duration = Duration::from_secs(5);

/// Kind of change.
#[derive(Clone, Copy)]
enum Change {
    Edit(PolicyEdit),
    Service,
    Route,
    Access,
    CiJoin,
}

macro_rules! changes {
    ($($name:literal => $change:expr,)*) => {
        &[$(($change, [concat!($name, ": cpu"), concat!($name, ": woken"), concat!($name, ": receivers")])),*]
    };
}

/// Changes with the names of their metrics.
const CHANGES: &[(Change, [&str; 3])] = changes! {
    "rule" => Change::Edit(PolicyEdit::Rule),
    "ssh rule" => Change::Edit(PolicyEdit::SshRule),
    "unused service" => Change::Service,
    "route" => Change::Route,
    "unused group" => Change::Edit(PolicyEdit::UnusedGroup),
    "team change" => Change::Edit(PolicyEdit::TeamChange),
    "temporary access" => Change::Access,
    "ci join" => Change::CiJoin,
};

pub(crate) async fn run(bench: &Bench) -> Result<()> {
    for n in bench.sizes(&SIZES) {
        let one = async |side| measure(bench, side, n).await;
        bench.compare(WORKLOAD, n, 1, &VERSIONS, one).await?;
    }
    Ok(())
}

async fn measure(bench: &Bench, side: Side, n: usize) -> Result<Vec<Figure>> {
    let cluster = bench.cluster(side, 3, OPTIONS).await?;
    let pids = cluster.pids();
    let mut tailnet = Box::pin(Tailnet::start(&cluster, n)).await?;
    bench.context().step(&format!("{side}: {n} nodes have joined"));
    let retries = tailnet.fleet.traffic().retries;
    let idle = Activity::during(&pids, tailnet.fleet.hold(bench.seconds(PING_PERIOD))).await?;
    let rounds = bench.samples(ROUNDS);
    let mut figures = Vec::new();
    for &(change, [cpu, woken, receivers]) in CHANGES {
        let work = Box::pin(tailnet.cost(change, rounds, &idle));
        let cost = bench.profiled(WORKLOAD, &pids, work).await?.context(cpu)?;
        let count = (rounds * CHANGES_PER_ROUND) as f64;
        figures.extend([
            Figure::millis(cpu, cost.cpu.div_f64(count)),
            Figure::new(woken, cost.woken / count, "streams"),
            Figure::new(receivers, cost.receivers as f64 / count, "streams"),
        ]);
    }
    let lost = tailnet.fleet.traffic().retries - retries;
    ensure!(lost == 0, "streams were lost after the join: {lost} retries");
    Ok(figures)
}

/// Total cost of several changes.
#[derive(Default)]
struct Cost {
    cpu: Duration,
    woken: f64,
    receivers: usize,
}

/// Company whose nodes are all connected.
struct Tailnet<'a> {
    cluster: &'a Cluster,
    company: Company,
    plan: Plan,
    fleet: Fleet,
    rest: Rest,
    on_call_ids: Vec<Value>,
    /// IDs of the access requests that the current round has created.
    requests: Vec<String>,
    ci_nodes: Vec<CiNode>,
}

impl<'a> Tailnet<'a> {
    async fn start(cluster: &'a Cluster, n: usize) -> Result<Self> {
        let plan = fleet::prepare(cluster, Policy::Company, n).await?;
        let rest = Rest::with_tls(cluster).await?;
        let group = json!({"requesters": ["autogroup:member"], "approvers": ["group:team0"],
            "maxDurationMs": ACCESS_MS});
        rest.ok("PUT", &format!("/access/group/{}", Company::ON_CALL), group).await?;
        let mut on_call_ids = Vec::new();
        for name in ON_CALL_USERS {
            let (_, list) = rest.call("GET", &format!("/user?name={name}"), None).await?;
            on_call_ids.push(list["users"][0]["id"].clone());
        }
        let mut fleet = Fleet::new(plan.clone()).await?;
        fleet.register().await?;
        fleet.connect(Start { reconnects: true, ..Start::default() }).await;
        fleet.converge().await?;
        fleet.hold(SETTLE).await?;
        Ok(Self {
            cluster,
            company: Company::new(n),
            plan,
            fleet,
            rest,
            on_call_ids,
            requests: Vec::new(),
            ci_nodes: Vec::new(),
        })
    }

    /// Measures rounds of a change without the idle work, and then checks all netmaps.
    async fn cost(&mut self, change: Change, rounds: usize, idle: &[Activity]) -> Result<Cost> {
        let pids = self.cluster.pids();
        let mut cost = Cost::default();
        for round in 0..rounds {
            let woken = self.woken().await?;
            let changes = async {
                for turn in 0..CHANGES_PER_ROUND {
                    cost.receivers +=
                        self.deliver(change, round * CHANGES_PER_ROUND + turn).await?;
                }
                Ok(())
            };
            let busy = Activity::during(&pids, changes).await?;
            let cpu = busy.iter().zip(idle).map(|(busy, idle)| busy.cpu_above(idle));
            cost.cpu += cpu.sum::<Duration>();
            cost.woken += self.woken().await? - woken;
            self.end_round().await?;
        }
        self.fleet.converge().await?;
        Ok(cost)
    }

    /// Makes a change, and waits for its messages. Returns the number of nodes that got any.
    async fn deliver(&mut self, change: Change, turn: usize) -> Result<usize> {
        let affected = match change {
            Change::Edit(edit) => self.company.affected_by(edit),
            Change::Service => Vec::new(),
            Change::Route => self.company.peers(Company::ROUTER),
            Change::Access => self.company.servers_of(Company::SUPPORTED_TEAM).collect(),
            Change::CiJoin => self.company.peers(self.plan.size),
        };
        let begin = Instant::now();
        Box::pin(self.apply(change, turn)).await?;
        self.fleet.messages(&affected, begin).await?;
        until_quiet(&mut self.fleet, &self.cluster.pids()).await?;
        Ok(self.fleet.receivers(begin))
    }

    async fn apply(&mut self, change: Change, turn: usize) -> Result<()> {
        let rest = &self.rest;
        let is_undo = turn % 2 == 1;
        match change {
            Change::Edit(_) if is_undo => set_policy(rest, &self.company.policy()).await?,
            Change::Edit(edit) => set_policy(rest, &self.company.policy_with(edit)).await?,
            Change::Service => {
                let method = if is_undo { "DELETE" } else { "PUT" };
                let body = (!is_undo).then(|| json!({"name": "svc:unused", "ports": ["tcp:80"]}));
                rest.call_v2(method, "/tailnet/-/services/svc:unused", body).await?;
            }
            Change::Route => {
                // Each route is new, so that the leader must approve it.
                let routes = [0, u8::try_from(turn + 1)?].map(Company::subnet);
                self.fleet.advertise(Company::ROUTER, &routes).await?;
            }
            Change::Access => {
                let grant = json!({"user": self.on_call_ids[turn % CHANGES_PER_ROUND],
                    "group": Company::ON_CALL, "reason": "incident", "durationMs": ACCESS_MS});
                let request = rest.ok("POST", "/access/grant", grant).await?;
                self.requests.push(request["id"].as_str().context("no request ID")?.to_owned());
            }
            Change::CiJoin => {
                let mut node = CiNode::of_company(&self.plan, turn).await?;
                node.join().await?;
                self.ci_nodes.push(node);
            }
        }
        Ok(())
    }

    /// Ends all temporary access, and deletes the CI nodes.
    async fn end_round(&mut self) -> Result<()> {
        for id in self.requests.drain(..) {
            self.rest.ok("POST", &format!("/access/request/{id}/end"), json!({})).await?;
        }
        for node in self.ci_nodes.drain(..) {
            node.leave(&self.rest).await?;
        }
        until_quiet(&mut self.fleet, &self.cluster.pids()).await
    }

    /// Returns how often the replicas have woken a stream.
    async fn woken(&self) -> Result<f64> {
        let mut sum = 0.0;
        for replica in self.cluster.replicas() {
            sum += replica.metric("hydrascale_map_streams_woken_total").await?;
        }
        Ok(sum)
    }
}

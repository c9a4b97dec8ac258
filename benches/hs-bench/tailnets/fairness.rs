//! Latencies in one tailnet while another sends join storms and large policies.

use std::cell::Cell;
use std::convert::Infallible;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use futures::future::select_all;
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::fleet::{self, Fleet, Plan, Policy, Start};
use hydrascale_kit::load::Figure;
use hydrascale_kit::noise::Server;
use hydrascale_kit::rest::Rest;
use serde_json::json;
use tokio::time::sleep;

use super::{as_operator, create_with_key};
use crate::bench::{Bench, OPTIONS, Sample, Side};
use crate::prober::Prober;
use crate::revoker::{REVOCATIONS, Revoker};

const WORKLOAD: &str = "tailnets-fairness";
/// Number of nodes of one storm.
const NODES: usize = 1000;
/// Size of a policy; the default quota is 1,000,000 bytes.
const POLICY_BYTES: usize = 950_000;
/// Number of policies in flight: two for each replica.
const POLICIES_AT_A_TIME: usize = 6;
/// Duration of the quiet period, and of the load.
const SECONDS: Duration = Duration::from_secs(20);

pub(super) async fn run(bench: &Bench) -> Result<()> {
    for pair in bench.missing_pairs(WORKLOAD, NODES, 1) {
        bench.record(pair, &measure(bench).await?)?;
    }
    Ok(())
}

/// Returns the figures under load, and the quiet latencies of the API as [`Side::Floor`].
async fn measure(bench: &Bench) -> Result<Vec<Sample>> {
    let cluster = bench.cluster(Side::Current, 3, OPTIONS).await?;
    let operator = as_operator(&cluster, Rest::with_tls(&cluster).await?).await?;
    let noisy = client(&cluster, &create_with_key(&operator, "noisy").await?).await?;
    let key = create_with_key(&operator, "calm").await?;
    let (revoker, [reads, writes]) = observe(&cluster, &key, REVOCATIONS).await?;

    let seconds = bench.seconds(SECONDS);
    let servers = fleet::servers(&cluster.certificate(), &noisy.servers).await?;
    let pids = cluster.pids();
    let begin = Instant::now();
    sleep(seconds).await;
    let middle = Instant::now();
    revoker.begin();
    let work = overload(servers, &noisy, seconds);
    let policies = bench.profiled(WORKLOAD, &pids, work).await??;
    let end = Instant::now();

    let mut loaded = revoker.finish().await?.to_vec();
    let mut quiet = Vec::new();
    for (metric, prober) in [("api read p99", reads), ("api write p99", writes)] {
        let probes = prober.finish().await?;
        quiet.push(Figure::millis(metric, probes.p99(begin..middle)?));
        loaded.push(Figure::millis(metric, probes.p99(middle..end)?));
    }
    let shown = operator.ok("GET", "/tailnet/noisy", json!({})).await?;
    let joins = shown["usage"]["nodes"].as_f64().context("no usage")?;
    ensure!(
        joins > 0.0 && policies > 0,
        "the load had only {joins} joins and {policies} policies; raise --seconds"
    );
    loaded.push(Figure::new("joins", joins, "1"));
    loaded.push(Figure::new("policies", policies.into(), "1"));
    let sides = [(Side::Current, loaded), (Side::Floor, quiet)];
    let samples = sides.map(|(side, figures)| Sample::all(WORKLOAD, NODES, side, &figures));
    Ok(samples.concat())
}

/// Returns a client with its own connections for the tailnet of an API key.
pub(super) async fn client(cluster: &Cluster, key: &str) -> Result<Rest> {
    let mut rest = Rest::with_tls(cluster).await?;
    key.clone_into(&mut rest.key);
    Ok(rest)
}

/// Prepares revocations in the tailnet of an API key, and starts reads and writes in it.
pub(super) async fn observe(
    cluster: &Cluster,
    key: &str,
    revocations: usize,
) -> Result<(Revoker, [Prober; 2])> {
    let rest = client(cluster, key).await?;
    let made = rest.ok("POST", "/user", json!({ "name": "probe" })).await?;
    let user = made["user"]["id"].as_str().context("no user")?.to_owned();
    let rename = move || format!("/user/{user}/rename/u{:x}", rand::random::<u64>());
    let auth_key = rest.user_with_key("witness", json!({ "reusable": true })).await?;
    let revoker = Revoker::with_client(cluster, rest, auth_key, revocations).await?;
    let reader = client(cluster, key).await?;
    let writer = client(cluster, key).await?;
    let reads = Prober::with_client(reader, "GET", || "/user".to_owned());
    let writes = Prober::with_client(writer, "POST", rename);
    Ok((revoker, [reads, writes]))
}

/// Sends storms and policies for `duration`. Returns the number of accepted policies.
pub(super) async fn overload(servers: Vec<Server>, rest: &Rest, duration: Duration) -> Result<u32> {
    let key = rest.user_with_key("people", json!({ "reusable": true }));
    let plan = Plan {
        servers,
        policy: Policy::AllowAll,
        auth_keys: vec![key.await?],
        size: NODES,
        limit: fleet::LIMIT,
    };
    let rules = rules();
    let accepted = Cell::new(0);
    let senders = (0..POLICIES_AT_A_TIME).map(|_| Box::pin(send_policies(rest, &rules, &accepted)));
    tokio::select! {
        Err(error) = send_storms(plan) => Err(error.context("join storm")),
        (Err(error), ..) = select_all(senders) => Err(error),
        () = sleep(duration) => Ok(accepted.get()),
    }
}

/// Starts a storm of new nodes whenever all nodes of the last storm have a full map.
async fn send_storms(plan: Plan) -> Result<Infallible> {
    let start = Start { server: None, at_once: true, reconnects: true };
    loop {
        let mut fleet = Fleet::new(plan.clone()).await?;
        let begin = Instant::now();
        fleet.connect(start).await;
        fleet.full_maps(begin).await?;
    }
}

/// Sends one policy after another. Each has `rules`, and a rule for all nodes with a new port.
async fn send_policies(rest: &Rest, rules: &str, accepted: &Cell<u32>) -> Result<Infallible> {
    loop {
        let ports = format!("*:{}", rand::random_range(1..=u16::MAX));
        let last = json!({ "action": "accept", "src": ["*"], "dst": [ports] });
        let body = json!({ "policy": format!(r#"{{"acls":[{rules}{last}]}}"#) });
        match rest.call("PUT", "/policy", Some(body)).await? {
            // With status 409, the policy was set and later ones have already replaced it.
            (200 | 409, _) => accepted.update(|count| count + 1),
            (429 | 503, _) => {}
            (status, answer) => bail!("PUT /policy: status {status}: {answer}"),
        }
    }
}

/// Returns [`POLICY_BYTES`] of different rules, each followed by a comma.
fn rules() -> String {
    let mut text = String::new();
    let mut number = 0_u16;
    while text.len() < POLICY_BYTES {
        let [high, low] = number.to_be_bytes();
        let source = format!("100.64.{high}.{low}");
        let target = format!("10.{high}.{low}.0/24:443");
        text += &json!({ "action": "accept", "src": [source], "dst": [target] }).to_string();
        text.push(',');
        number += 1;
    }
    text
}

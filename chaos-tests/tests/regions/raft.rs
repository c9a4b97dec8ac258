//! Replication and failover on long, lossy and narrow links.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::future::{try_join, try_join_all};
use hydrascale_kit::cluster::Options;
use hydrascale_kit::network::address::replica_ip;
use hydrascale_kit::network::sites::{A, B, C, Link};
use hydrascale_kit::program::Program;
use hydrascale_kit::regions::{Regions, Setup};
use hydrascale_kit::rest::Rest;
use hydrascale_kit::wait::until_ok;
use hydrascale_kit::{Context, Scenario, scenarios};
use serde_json::{Value, json};

const LIMIT: Duration = Duration::from_secs(300);
const WAIT_LIMIT: Duration = Duration::from_secs(60);

pub(super) fn weekly() -> Vec<Scenario> {
    let all = scenarios![LIMIT, &[Program::Server];
        "replication: one election replaces a killed leader, whatever the log holds" => killed_leader,
        "replication: one election replaces the leader of a lost site" => lost_site,
        "replication: each site writes a large policy over lossy links" => lossy_links,
        "replication: each site writes a large policy through a leader behind 1 Mbit/s" => narrow_leader,
        "replication: a new replica behind 10 Mbit/s receives the log once" => catch_up,
        "replication: a replica behind 1 Mbit/s receives a snapshot once" => snapshot,
        "replication: a new replica does not vote while it lacks a few large entries" => late_vote,
        "replication: an overloaded link is named, and large writes wait or are refused" => overload,
        "replication: a tenant's large policies leave a slow link to other tailnets" => shared_link,
        "replication: a replica that is far behind is not ready while it catches up" => far_behind,
        "replication: steady writes survive 3 % loss" => steady_writes,
    ];
    all.into_iter()
        .map(|scenario| scenario.alone("counts elections at the default timing"))
        .collect()
}

async fn killed_leader(context: Context) -> Result<()> {
    fail_over(&context, async |regions| regions.cluster.kill(A).await).await
}

async fn lost_site(context: Context) -> Result<()> {
    fail_over(&context, async |regions| {
        regions.network.cut_site(A);
        Ok(())
    })
    .await
}

async fn fail_over(
    context: &Context,
    fail: impl AsyncFnOnce(&mut Regions) -> Result<()>,
) -> Result<()> {
    let mut regions = Regions::start(context).await?;
    let rest = regions.rest(B).await?;
    fill_log(&regions, 24).await?;
    create_user(&rest).await?;
    let term = regions.cluster.term().await?;
    regions.network.change_links(|link| link.loss = 0.01);
    let exchanged = |regions: &Regions| {
        regions.network.traffic(B, C).bytes + regions.network.traffic(C, B).bytes
    };
    let before = exchanged(&regions);
    let began = Instant::now();
    fail(&mut regions).await?;
    until_ok("a write succeeds", WAIT_LIMIT, async || create_user(&rest).await).await?;
    context.measured("next write", format!("{:.2?}", began.elapsed()));
    let bytes = exchanged(&regions) - before;
    ensure!(bytes < 300_000, "the remaining replicas exchanged {bytes} bytes");
    let next = regions.cluster.status(B).await?["term"].take();
    ensure!(next == term + 1, "term {next} followed term {term}");
    Ok(())
}

async fn lossy_links(context: Context) -> Result<()> {
    let regions = Regions::start(&context).await?;
    regions.network.change_links(|link| link.loss = 0.01);
    write_at_each_site(&context, &regions, 900).await
}

async fn narrow_leader(context: Context) -> Result<()> {
    let regions = Regions::start(&context).await?;
    regions.network.set_access(replica_ip(A), Link { mbit: Some(1), ..Link::default() });
    write_at_each_site(&context, &regions, 600).await
}

async fn write_at_each_site(context: &Context, regions: &Regions, kilobytes: usize) -> Result<()> {
    undisturbed(regions, async {
        for site in [A, B, C] {
            let rest = regions.rest(site).await?;
            let began = Instant::now();
            rest.ok("PUT", "/policy", policy(kilobytes)).await?;
            context.measured(&format!("write at site {site}"), format!("{:.1?}", began.elapsed()));
            wait_applied(regions).await?;
        }
        Ok(())
    })
    .await
}

async fn catch_up(context: Context) -> Result<()> {
    let mut regions = Regions::start(&context).await?;
    fill_log(&regions, 150).await?;
    join_behind(&context, &mut regions, 10).await
}

async fn snapshot(context: Context) -> Result<()> {
    let options = Options { snapshot_every: Some(10), ..Regions::OPTIONS };
    let mut regions = Regions::start_with(&context, Setup { options, ..Setup::default() }).await?;
    fill_log(&regions, 30).await?;
    join_behind(&context, &mut regions, 1).await
}

/// Adds a replica, which must not need much more data than a follower has received so far.
async fn join_behind(context: &Context, regions: &mut Regions, mbit: u32) -> Result<()> {
    let needed = regions.network.received(replica_ip(B)).bytes;
    let term = regions.cluster.term().await?;
    let host = replica_ip(regions.cluster.size());
    regions.network.set_access(host, Link { mbit: Some(mbit), ..Link::with_round_trip(200) });
    let began = Instant::now();
    regions.cluster.grow_non_voting().await?;
    wait_applied(regions).await?;
    let received = regions.network.received(host).bytes;
    context.measured("join", format!("{received} bytes in {:.1?}", began.elapsed()));
    ensure!(received < needed * 13 / 10, "received {received} bytes for a log of {needed}");
    ensure!(regions.cluster.term().await? == term, "the leader changed");
    Ok(())
}

async fn late_vote(context: Context) -> Result<()> {
    let mut regions = Regions::start(&context).await?;
    let rest = regions.rest(A).await?;
    fill_log(&regions, 60).await?;
    let host = replica_ip(regions.cluster.size());
    regions.network.set_access(host, Link { mbit: Some(4), ..Link::default() });
    let promoted = until_ok("the new replica votes", WAIT_LIMIT, async || {
        let (_, status) = rest.call("GET", "/cluster/status", None).await?;
        ensure!(status["members"][3]["voter"] == true, "{status}");
        Ok(regions.network.received(host).bytes)
    });
    let (_, received) = tokio::try_join!(Box::pin(regions.cluster.grow()), promoted)?;
    ensure!(received > 6_000_000, "it votes after {received} bytes of a log of 6 MB");
    Ok(())
}

async fn overload(context: Context) -> Result<()> {
    let regions = Regions::start(&context).await?;
    // The API limits the concurrent policy changes of each key.
    let mut clients = Vec::new();
    for _ in 0..16 {
        clients.push(regions.rest(A).await?);
    }
    regions.network.change_links(|link| link.mbit = Some(1));
    let wait_for_warning = async |is_expected: bool| {
        until_ok("the warning follows the load", WAIT_LIMIT, async || {
            let findings = regions.cluster.status(C).await?["findings"].to_string();
            let warning = "from replica a to replica b and to replica c is too slow";
            ensure!(findings.contains(warning) == is_expected, "{findings}");
            Ok(())
        })
        .await
    };
    undisturbed(&regions, async {
        let writes =
            try_join_all(clients.iter().map(|rest| rest.call("PUT", "/policy", Some(policy(250)))));
        let (responses, ()) = tokio::try_join!(writes, wait_for_warning(true))?;
        let mut codes: Vec<u16> = responses.iter().map(|(code, _)| *code).collect();
        codes.sort_unstable();
        codes.dedup();
        ensure!(codes == [200, 503], "{codes:?}");
        wait_for_warning(false).await
    })
    .await
}

async fn far_behind(context: Context) -> Result<()> {
    let regions = Regions::start(&context).await?;
    let rest = regions.rest(A).await?;
    let term = regions.cluster.term().await?;
    regions.network.set_access(replica_ip(C), Link { mbit: Some(1), ..Link::default() });
    for _ in 0..12 {
        rest.ok("PUT", "/policy", policy(900)).await?;
    }
    let wait_for_fault = async |is_expected: bool| {
        until_ok("the fault follows the lag", WAIT_LIMIT, async || {
            let findings = regions.cluster.status(A).await?["findings"].to_string();
            ensure!(findings.contains("replica c is far behind") == is_expected, "{findings}");
            Ok(())
        })
        .await
    };
    wait_for_fault(true).await?;
    let ready = regions.cluster.replicas()[C].readiness().await?.status;
    ensure!(ready == 503, "the readiness check responded with {ready}");
    regions.network.set_access(replica_ip(C), Link::default());
    wait_for_fault(false).await?;
    ensure!(regions.cluster.term().await? == term, "the leader changed");
    Ok(())
}

async fn shared_link(context: Context) -> Result<()> {
    let regions = Regions::start(&context).await?;
    let first = regions.rest(A).await?;
    let words = ["apikeys", "create", "--scope=tailnets"];
    let made = regions.cluster.replica(A)?.command(&words).await?;
    let key = made.as_str().or_else(|| made["apiKey"].as_str()).context("no API key")?;
    let mut operator = first.clone();
    key.clone_into(&mut operator.key);
    operator.ok("POST", "/tailnet", json!({"name": "evil"})).await?;
    let mut evil = operator.in_tailnet("evil");
    evil.servers = [A, B, C].map(|site| regions.front(site)).to_vec();
    try_join_all((0..3).map(|_| create_user(&evil))).await?;
    regions.network.change_links(|link| link.mbit = Some(2));

    let is_flooding = Cell::new(true);
    let flood = async {
        let policies = (0..3).map(|_| evil.call("PUT", "/policy", Some(policy(970))));
        let responses = try_join_all(policies).await;
        is_flooding.set(false);
        responses
    };
    let writes = async {
        let mut longest = Duration::ZERO;
        while is_flooding.get() {
            let began = Instant::now();
            create_user(&first).await?;
            longest = longest.max(began.elapsed());
        }
        anyhow::Ok(longest)
    };
    let (responses, longest) = Box::pin(try_join(flood, writes)).await?;
    context.measured("longest write of another tailnet", format!("{longest:.1?}"));
    ensure!(responses.iter().any(|(status, _)| *status == 200), "no policy was accepted");
    wait_applied(&regions).await?;

    for site in [A, B, C] {
        evil.servers = vec![regions.front(site)];
        let (status, _) = evil.call("PUT", "/policy", Some(policy(100))).await?;
        ensure!(status == 503, "a further policy at site {site} got status {status}");
        create_user(&evil).await?;
        let busiest = regions.cluster.status(site).await?["busiestTailnets"].take();
        let is_named =
            |usage: &Value| usage["resource"] == "log_percent" && usage["tailnet"] == "evil";
        ensure!(busiest.as_array().is_some_and(|all| all.iter().any(is_named)), "{busiest}");
    }
    Ok(())
}

async fn steady_writes(context: Context) -> Result<()> {
    let regions = Regions::start(&context).await?;
    regions.network.change_links(|link| {
        link.loss = 0.03;
        link.jitter = Duration::from_millis(20);
    });
    let writers = [A, B, C].map(async |site| {
        let rest = regions.rest(site).await?;
        for _ in 0..200 {
            create_user(&rest).await?;
        }
        anyhow::Ok(())
    });
    Box::pin(undisturbed(&regions, async { try_join_all(writers).await.map(drop) })).await
}

/// Checks that there is no election and no outage during `work`.
async fn undisturbed(regions: &Regions, work: impl Future<Output = Result<()>>) -> Result<()> {
    let cluster = &regions.cluster;
    let term = cluster.term().await?;
    let marks: Vec<_> = cluster
        .replicas()
        .iter()
        .map(|replica| Ok(replica.log()?.mark()))
        .collect::<Result<_>>()?;
    work.await?;
    ensure!(cluster.term().await? == term, "the leader changed");
    for (replica, mark) in cluster.replicas().iter().zip(marks) {
        let outages = replica.count_lines(mark, |line| line.contains("do not commit"));
        ensure!(outages == 0, "replica {} had {outages} outages", replica.name());
    }
    Ok(())
}

async fn fill_log(regions: &Regions, policies: usize) -> Result<()> {
    let rest = regions.rest(A).await?;
    for _ in 0..policies {
        rest.ok("PUT", "/policy", policy(100)).await?;
    }
    wait_applied(regions).await
}

/// Waits until all replicas have applied what the first one has.
async fn wait_applied(regions: &Regions) -> Result<()> {
    let applied = async |index| {
        regions.cluster.status(index).await?["appliedIndex"].as_u64().context("no applied index")
    };
    until_ok("all replicas catch up", WAIT_LIMIT, async || {
        let wanted = applied(A).await?;
        for index in 1..regions.cluster.size() {
            ensure!(applied(index).await? >= wanted, "replica {index} is behind");
        }
        Ok(())
    })
    .await
}

async fn create_user(rest: &Rest) -> Result<Value> {
    rest.ok("POST", "/user", json!({"name": format!("user{}", rand::random::<u64>())})).await
}

/// Returns a request with a policy that is random, so that compression cannot make it small.
fn policy(kilobytes: usize) -> Value {
    let comment: String =
        (0..kilobytes * 1000 / 16).map(|_| format!("{:016x}", rand::random::<u64>())).collect();
    json!({"policy": format!("// {comment}\n{{}}")})
}

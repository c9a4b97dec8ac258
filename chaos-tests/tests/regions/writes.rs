//! Writes without a read before them. Times are reported, and only rounds are checked.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use hydrascale_kit::network::sites::{A, B, C};
use hydrascale_kit::program::Program;
use hydrascale_kit::regions::Regions;
use hydrascale_kit::rest::Rest;
use hydrascale_kit::{Context, Scenario, scenarios};
use serde_json::json;

const LIMIT: Duration = Duration::from_secs(180);
const REQUESTS_PER_CLIENT: u32 = 15;

pub(super) fn ci() -> Vec<Scenario> {
    scenarios![LIMIT, &[Program::Server];
        "a key works at every site once it is created, and at none once it is revoked" => revocation,
    ]
}

pub(super) fn release() -> Vec<Scenario> {
    scenarios![LIMIT, &[Program::Server];
        "a write takes one round at every site, also with 64 writers" => one_round,
    ]
}

async fn revocation(context: Context) -> Result<()> {
    let regions = Regions::start(&context).await?;
    let admin = regions.rest(A).await?;
    for site in [B, C] {
        let mut remote = regions.rest(site).await?;
        // With an open connection, each request reaches its replica before the commit does.
        remote.ok("GET", "/user", json!({})).await?;
        // A valid write, a write that the replica itself refuses, and a read.
        let requests =
            [("POST", json!({"name": "thief"})), ("POST", json!({})), ("GET", json!({}))];
        for (number, (method, body)) in requests.into_iter().enumerate() {
            let created = admin.ok("POST", "/apikey", json!({"lifetimeMs": 600_000})).await?;
            created["apiKey"].as_str().context("no key")?.clone_into(&mut remote.key);
            remote.ok("POST", "/user", json!({"name": format!("user-{site}-{number}")})).await?;
            admin.ok("POST", "/apikey/expire", json!({"prefix": remote.key})).await?;
            let (status, answer) = remote.call(method, "/user", Some(body)).await?;
            ensure!(status == 401, "{method} at site {site}: {status} {answer}");
        }
    }
    let thieves = admin.ok("GET", "/user?name=thief", json!({})).await?;
    ensure!(thieves["users"] == json!([]), "{thieves}");
    Ok(())
}

async fn one_round(context: Context) -> Result<()> {
    let regions = Regions::start(&context).await?;
    for site in [A, B, C] {
        let rest = regions.rest(site).await?;
        let replica = regions.cluster.replica(site)?;
        let rounds = async || {
            let reads = replica.metric("hydrascale_raft_reads_total").await?;
            anyhow::Ok(reads + replica.metric("hydrascale_commands_total").await?)
        };
        for clients in [1, 64] {
            let before = rounds().await?;
            let time = median_time(&rest, "POST", "/apikey", clients).await?;
            context.measured(&format!("{clients} writers at site {site}"), format!("{time:.1?}"));
            // The replica also reads by itself every two seconds.
            let per_write = (rounds().await? - before) / f64::from(clients * REQUESTS_PER_CLIENT);
            ensure!(per_write < 1.7, "a write at site {site} took {per_write:.2} rounds");
        }
        let time = median_time(&rest, "GET", "/user", 16).await?;
        context.measured(&format!("16 readers at site {site}"), format!("{time:.1?}"));
    }
    Ok(())
}

async fn median_time(rest: &Rest, method: &str, path: &str, clients: u32) -> Result<Duration> {
    let client = async || {
        let mut times = Vec::new();
        for _ in 0..REQUESTS_PER_CLIENT {
            let start = Instant::now();
            rest.ok(method, path, json!({"lifetimeMs": 600_000})).await?;
            times.push(start.elapsed());
        }
        anyhow::Ok(times)
    };
    let mut times = try_join_all((0..clients).map(|_| client())).await?.concat();
    times.sort_unstable();
    Ok(times[times.len() / 2])
}

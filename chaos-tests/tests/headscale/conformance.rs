//! Replays headscale's golden responses over HTTP, each request on another of three replicas.
//!
//! The cases expect ids from 1, so a cluster serves the cases of one seed until one changes it.

#[path = "../../../src/api/conformance/cases.rs"]
mod cases;

use std::time::Duration;

use anyhow::{Context as _, Result};
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::http::{self, Endpoint};
use hydrascale_kit::program::Program;
use hydrascale_kit::rest::Rest;
use hydrascale_kit::{Context, Scenario};
use serde_json::{Value, json};

use self::cases::{AUTH, Case, POLICY, Seed};

const LIMIT: Duration = Duration::from_secs(900);
/// Prefix of the first API key in the requests of the cases.
const FIRST_KEY: &str = "hskey-api-010101010101-***";

pub(crate) fn release_scenarios() -> Vec<Scenario> {
    let claim = "three replicas give headscale's golden responses";
    let scenario =
        Scenario::new(claim, LIMIT, &[Program::Server], |context| Box::pin(replay_all(context)));
    vec![scenario.with_input(cases::DATA)]
}

async fn replay_all(context: Context) -> Result<()> {
    let mut cases = cases::load()?;
    let writes = |case: &Case| case.golden["status"] == 200 && !case.request.starts_with("GET");
    cases.sort_by_key(|case| (case.seed, writes(case)));
    for group in cases.chunk_by_mut(|one, next| one.seed == next.seed && !writes(one)) {
        let mut cluster = Cluster::start(&context, 3).await?;
        let rest = seed(&cluster, group[0].seed).await?;
        for case in group {
            replay(&rest, case).await?;
        }
        for index in 0..cluster.size() {
            cluster.kill(index).await?;
            std::fs::remove_dir_all(cluster.replica(index)?.dir())?;
        }
    }
    context.measured("responses that equal headscale's", cases.len());
    Ok(())
}

async fn replay(rest: &Rest, case: &mut Case) -> Result<()> {
    if case.request.contains(FIRST_KEY) {
        let (_, keys) = rest.call("GET", "/apikey", None).await?;
        let prefix = keys["apiKeys"][0]["prefix"].as_str().context("no key")?;
        case.request = case.request.replace(FIRST_KEY, prefix);
    }
    let (method, path, body) = case.parts()?;
    let (status, mut body) = rest.call(method, path, body).await?;
    if let Some(Value::Array(keys)) = body.get_mut("apiKeys") {
        // The newest key belongs to this test.
        keys.pop();
        // This seed has keys without an expiration. The API gives them the zero time, as
        // headscale's does; only the replay in memory can store none.
        for key in keys {
            if case.seed != Seed::ZeroApiKey && key["expiration"] == "0001-01-01T00:00:00Z" {
                key["expiration"] = Value::Null;
            }
        }
    }
    case.check(status, body)
}

async fn seed(cluster: &Cluster, seed: Seed) -> Result<Rest> {
    let api_keys =
        if let Seed::ApiKeys(count) = seed { count } else { u8::from(seed == Seed::ZeroApiKey) };
    for replica in cluster.replicas().iter().take(api_keys.into()) {
        http::post(&Endpoint::Local(replica.socket()), "/api/v1/apikey", "{}", LIMIT).await?;
    }
    let rest = Rest::new(cluster).await?;
    let post = async |path: &str, body: Value| rest.ok("POST", path, body).await;
    match seed {
        Seed::Nothing | Seed::ApiKeys(_) | Seed::ZeroApiKey => {}
        Seed::Users(names) => {
            for name in names {
                post("/user", json!({"name": name})).await?;
            }
        }
        Seed::Nodes(nodes) => {
            for (user, hostname, tags) in nodes {
                let key = rest.user_with_key(user, json!({"aclTags": tags})).await?;
                rest.register(&key, hostname, &[]).await?;
            }
        }
        Seed::TwoKeys => {
            post("/user", json!({"name": "alice"})).await?;
            post("/preauthkey", json!({"user": "1", "reusable": true})).await?;
            post("/preauthkey", json!({"ephemeral": true, "aclTags": ["tag:test"]})).await?;
        }
        Seed::Login(user, name) => {
            post("/user", json!({"name": user})).await?;
            post("/debug/node", json!({"user": user, "key": AUTH, "name": name})).await?;
        }
        Seed::Policy => drop(rest.ok("PUT", "/policy", json!({"policy": POLICY})).await?),
    }
    Ok(rest)
}

//! Delivery of events to an endpoint in Python, which verifies the signatures.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::cluster::Options;
use hydrascale_kit::log::Mark;
use hydrascale_kit::process::Process;
use hydrascale_kit::program::Program;
use hydrascale_kit::tailnet::Tailnet;
use hydrascale_kit::{Context, Scenario, scenarios, wait};
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::time::{Instant, sleep_until};

const OUTAGE: Duration = Duration::from_secs(30);
const LIMIT: Duration = Duration::from_secs(90);
const PORT: &str = "7800";
const SECRET_PATH: &str = "path-that-is-a-credential";

const EXPECTED: [&str; 10] = [
    "Webhook 1 updated",
    "Node laptop.tail.test created",
    "User bob created",
    "User bob suspended",
    "Tailnet policy file updated",
    "Node laptop.tail.test key recently expired",
    "User bob restored",
    "Node laptop.tail.test deleted",
    "User bob deleted",
    "This is a test event",
];

pub(crate) fn scenarios() -> Vec<Scenario> {
    scenarios! {
        3 * LIMIT, &[Program::Server, Program::Haproxy, Program::Tailscale, Program::Python];
        "a webhook that was down for 30 s gets every event over two leader changes" => outage,
    }
}

async fn outage(context: Context) -> Result<()> {
    let options =
        Options { blocks: "webhooks:\n  allowed_networks: [127.0.0.1/32]", ..Options::default() };
    let mut tailnet = Tailnet::start_with(&context, options).await?;
    let create = format!("webhooks create http://localhost:{PORT}/{SECRET_PATH}");
    tailnet.administer(&create).await?;
    let rotated = tailnet.administer("webhooks rotate 1").await?;
    let secret = rotated["secret"].as_str().context("there is no secret")?;
    let end = Instant::now() + OUTAGE;
    change_tailnet_and_leader(&mut tailnet).await?;
    expect_alarm(&mut tailnet, true).await?;
    sleep_until(end).await;

    context.step("the endpoint starts, and the leader dies before its first answer");
    let mut python = Command::new(Program::Python.path());
    python.args(["-c", include_str!("webhook_endpoint.py"), PORT, secret]);
    let endpoint = Process::start("endpoint", python, &context.scratch().join("endpoint.log"))?;
    receive(&endpoint, "userRestored").await?;
    tailnet.kill_leader().await?;
    for line in ["nodes delete -i 1", "users destroy -n bob", "webhooks test 1 --wait 0s"] {
        tailnet.administer(line).await?;
    }
    check_events(&receive(&endpoint, "test event").await?)?;
    expect_alarm(&mut tailnet, false).await?;

    let leaks = |line: &str| line.contains(secret) || line.contains(SECRET_PATH);
    for replica in tailnet.cluster.replicas() {
        ensure!(replica.count_lines(Mark::START, leaks) == 0, "a secret was logged");
    }
    tailnet.cluster.wait_equal(LIMIT).await.map(drop)
}

async fn change_tailnet_and_leader(tailnet: &mut Tailnet) -> Result<()> {
    let _laptop = tailnet.join("laptop", "").await?;
    tailnet.administer("users create bob").await?;
    tailnet.administer("users suspend bob").await?;
    let leader = tailnet.cluster.leader().await?;
    tailnet.kill_leader().await?;
    tailnet.set_policy(&json!({ "acls": [] })).await?;
    tailnet.cluster.up(leader).await?;
    tailnet.administer("nodes expire -i 1").await?;
    tailnet.administer("users restore bob").await.map(drop)
}

async fn expect_alarm(tailnet: &mut Tailnet, is_raised: bool) -> Result<()> {
    let changed = wait::until("the alarm follows the endpoint", LIMIT, async || {
        tokio::time::sleep(Duration::from_millis(200)).await;
        let status = tailnet.administer("cluster status").await.ok()?;
        (status.to_string().contains("webhook 1: ") == is_raised).then_some(())
    });
    changed.await.map(drop)
}

/// Waits for a body that contains `text`, and returns all events so far.
async fn receive(endpoint: &Process, text: &str) -> Result<Vec<Value>> {
    let log = endpoint.log();
    log.wait_for(text, Mark::START, LIMIT, |line| line.contains(text)).await?;
    let mut events = Vec::new();
    for line in log.lines_since(Mark::START, |line| line.starts_with('[')) {
        events.extend(serde_json::from_str::<Vec<Value>>(&line.text)?);
    }
    Ok(events)
}

fn check_events(events: &[Value]) -> Result<()> {
    let mut unique: Vec<&Value> = Vec::new();
    for event in events {
        match unique.iter().find(|first| first["id"] == event["id"]) {
            Some(first) => ensure!(*first == event, "{first} was repeated as {event}"),
            None => unique.push(event),
        }
    }
    ensure!(unique.len() < events.len(), "no event was repeated");
    let messages: Vec<_> = unique.iter().filter_map(|event| event["message"].as_str()).collect();
    ensure!(messages == EXPECTED, "the events are {messages:?}");
    let deleted = &unique[7]["data"];
    let fields = ["nodeID", "managedBy", "actor"].map(|key| &deleted[key]);
    ensure!(fields == ["1", "alice", "local socket, uid 0"], "the data is {deleted}");
    Ok(())
}

//! Commands report which nodes have not received a revocation.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::Context;
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::process::Signal;
use hydrascale_kit::program::Program;
use hydrascale_kit::tailnet::Tailnet;
use serde_json::json;
use tokio::process::Command;

pub(crate) async fn revocations(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    let grant = json!({"src": ["autogroup:member"], "dst": ["tag:server"], "ip": ["*"]});
    tailnet.set_policy(&json!({"tagOwners": {"tag:server": []}, "grants": [grant]})).await?;
    let server_key = tailnet.create_key("--reusable --tags tag:server").await?;
    let leader = tailnet.cluster.leader().await?;
    let [here, far] = [1, 2].map(|step| (leader + step) % 3);
    let join_server = async |name: &str, replica: usize| -> Result<Tailscaled> {
        let mut options = tailnet.client(name);
        options.auth_key.clone_from(&server_key);
        tailnet.join_through(replica, &options).await
    };
    join_server("spare", leader).await?.run("down").await?;
    let db = join_server("db", far).await?;
    let wiki = join_server("wiki", leader).await?;
    let laptop = tailnet.join("laptop", "").await?;
    let _phone = tailnet.join("phone", "").await?;
    let address = db.run("ip -4").await?;
    laptop.reach(&address).await?;
    hydrascale_kit::wait::until_ok("spare is offline", Duration::from_secs(60), async || {
        let (_, text) = run(&tailnet, here, "nodes check spare").await?;
        ensure!(text.contains("Offline: spare"), "{text}");
        Ok(())
    })
    .await?;

    context.step("a stopped client stays listed");
    db.process().signal(Signal::Stop).await?;
    let (succeeded, text) = run(&tailnet, here, "nodes expire laptop --wait 4s").await?;
    ensure!(!succeeded && text.contains("no confirmation from db within 4s"), "{text}");
    ensure!(text.contains("Received by 1 of 3 nodes") && text.contains("Offline: spare"), "{text}");
    for (line, missing) in [("nodes expire laptop", "db"), ("nodes check wiki spare", "spare")] {
        let (succeeded, text) = run(&tailnet, here, &format!("{line} --wait 2s")).await?;
        ensure!(!succeeded && text.contains(&format!("from {missing} within")), "{line}: {text}");
    }
    db.process().signal(Signal::Continue).await?;
    let begin = Instant::now();
    let (succeeded, text) = run(&tailnet, leader, "nodes check db wiki --wait").await?;
    ensure!(succeeded && text.contains("Received by 2 of 2 nodes"), "{text}");
    context.measured("two confirmations", format!("{:.1?}", begin.elapsed()));

    context.step("a client of a frozen replica is told from an offline one");
    // The balancer would close the connections of a replica that it finds dead.
    db.process().signal(Signal::Stop).await?;
    tailnet.balancer.route_to(|index| index != far).await?;
    tailnet.cluster.replica(far)?.signal(Signal::Stop).await?;
    let (succeeded, text) = run(&tailnet, here, "users suspend alice").await?;
    ensure!(succeeded && text.contains(" db") && text.contains("Offline: spare"), "{text}");
    // On a busy host, one check can end before the replica counts as silent.
    hydrascale_kit::wait::until_ok("db is lost", Duration::from_secs(60), async || {
        let (_, text) = run(&tailnet, here, "nodes check db wiki spare").await?;
        ensure!(text.contains("not yet reconnected: db\nOffline: spare"), "{text}");
        Ok(())
    })
    .await?;
    tailnet.cluster.kill(far).await?;
    db.process().signal(Signal::Continue).await?;
    let (succeeded, text) = run(&tailnet, here, "nodes check db wiki --wait").await?;
    ensure!(succeeded && text.contains("Received by 2 of 2 nodes"), "{text}");

    context.step("a change of the policy concerns only the destinations that it closes");
    tailnet.administer("users restore alice").await?;
    let file = context.scratch().join("closed.json");
    let grant = json!({"src": ["alice@"], "dst": [address.trim()], "ip": ["*"]});
    std::fs::write(&file, json!({"tagOwners": {"tag:server": []}, "grants": [grant]}).to_string())?;
    let line = format!("policy set -f {} --wait", file.display());
    let (succeeded, text) = run(&tailnet, here, &line).await?;
    ensure!(succeeded && text.contains("Received by 1 of 2 nodes"), "{text}");
    wiki.check_registered_once()
}

/// Runs a command with text output. Returns true if it succeeds, and all that it has printed.
async fn run(tailnet: &Tailnet, replica: usize, line: &str) -> Result<(bool, String)> {
    let output = Command::new(Program::Server.path())
        .args(line.split(' '))
        .args(["--yes", "--config"])
        .arg(tailnet.cluster.replica(replica)?.dir().join("config.yaml"))
        .kill_on_drop(true)
        .output()
        .await
        .with_context(|| format!("run `{line}`"))?;
    Ok((output.status.success(), String::from_utf8([output.stdout, output.stderr].concat())?))
}

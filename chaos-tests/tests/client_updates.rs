//! Staged updates of clients. The clients are simulated, so that no real updater runs.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::noise::{
    CAPVER, Connection, Identity, MapStream, Registration, fetch_server_key,
};
use hydrascale_kit::program::Program::Server;
use hydrascale_kit::rest::Rest;
use hydrascale_kit::{Context, Group, scenarios, wait};
use serde_json::{Value, json};
use tokio::task::JoinSet;

const LIMIT: Duration = Duration::from_secs(300);
const WAIT_LIMIT: Duration = Duration::from_secs(60);
const OLD: &str = "1.98.4-t0a1b2c3d4";
const NEW: &str = "1.102.5";

pub(crate) fn group() -> Group {
    Group::new("client_updates").ci(scenarios! {
        LIMIT, &[Server];
        "an update goes in stages, spares the last router, and stops at a node that is lost" => staged,
    })
}

/// What a client does when it is asked to update.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reaction {
    Succeeds,
    Forbids,
    Refuses,
    KeepsInstalling,
    NeverReturns,
}

/// Name, reaction and subnet of each node, in the order of their IDs.
const NODES: [(&str, Reaction, Option<&str>); 10] = [
    ("router-a", Reaction::Succeeds, Some("10.1.0.0/16")),
    ("router-b", Reaction::Succeeds, Some("10.1.0.0/16")),
    ("laptop", Reaction::Succeeds, None),
    ("lone-router", Reaction::Succeeds, Some("10.2.0.0/16")),
    ("slow-router", Reaction::KeepsInstalling, Some("10.3.0.0/16")),
    ("standby", Reaction::Succeeds, Some("10.3.0.0/16")),
    ("pinned", Reaction::Forbids, None),
    ("busy", Reaction::Refuses, None),
    ("broken", Reaction::NeverReturns, None),
    ("next", Reaction::Succeeds, None),
];

struct Client {
    server: SocketAddr,
    identity: Identity,
    hostinfo: Value,
    reaction: Reaction,
}

impl Client {
    async fn open(&self) -> Result<Connection> {
        let key = fetch_server_key(self.server).await?;
        Connection::open(self.server, &key, &self.identity, CAPVER).await
    }

    async fn start(&self, version: &str) -> Result<(Connection, MapStream)> {
        let mut fields = json!({"Hostinfo": self.hostinfo});
        fields["Hostinfo"]["IPNVersion"] = version.into();
        let mut connection = self.open().await?;
        connection.update_with(fields.clone()).await?;
        let stream = connection.stream_with(fields).await?;
        Ok((connection, stream))
    }

    async fn run(self) -> Result<()> {
        for version in [OLD, NEW] {
            let (connection, mut stream) = self.start(version).await?;
            let mut is_installing = false;
            while !is_installing || self.reaction == Reaction::KeepsInstalling {
                let ping = stream.next_request().await?;
                let payload = ping["Payload"].as_str().context("no payload")?;
                let request = data_encoding::BASE64.decode(payload.as_bytes())?;
                is_installing |=
                    request.starts_with(b"POST /update") && self.reaction != Reaction::Refuses;
                let error = if is_installing { "" } else { "active SSH connections" };
                let status = json!({"Enabled": true, "Supported": true, "Started": is_installing, "Err": error});
                connection.answer(&ping, &status).await?;
            }
            if self.reaction == Reaction::NeverReturns {
                break;
            }
        }
        Ok(())
    }
}

async fn start_clients(cluster: &Cluster, tasks: &mut JoinSet<Result<()>>) -> Result<()> {
    cluster.retry_command(0, &["users", "create", "ann"]).await?;
    let created =
        cluster.retry_command(0, &["preauthkeys", "create", "--reusable", "--user", "ann"]).await?;
    let auth_key = created["key"].as_str().context("no key")?;
    for ((name, reaction, subnet), server) in
        NODES.into_iter().zip(cluster.client_addresses().into_iter().cycle())
    {
        let routes = Vec::from_iter(subnet.map(str::to_owned));
        let allows = reaction != Reaction::Forbids;
        let hostinfo = json!({"Hostname": name, "RoutableIPs": routes, "AllowsUpdate": allows});
        let identity = Identity::generate(&mut rand::rng());
        let client = Client { server, identity, hostinfo, reaction };
        let registration = Registration {
            auth_key: auth_key.to_owned(),
            hostname: name.to_owned(),
            routes,
            ..Registration::default()
        };
        client.open().await?.register(&registration).await?;
        tasks.spawn(client.run());
        if let Some(subnet) = subnet {
            cluster
                .retry_command(0, &["nodes", "approve-routes", name, "--routes", subnet])
                .await?;
        }
    }
    let replica = cluster.replica(0)?;
    wait::until("all clients are connected", WAIT_LIMIT, async || {
        let list = replica.get("/node/clients").await.ok()?;
        let is_ready = |client: &Value| client["online"] == true && client["version"] == "1.98.4";
        list["clients"].as_array()?.iter().all(is_ready).then_some(())
    })
    .await
    .map(drop)
}

/// Returns these members of each object in a list, as one line.
fn summary(list: &Value, members: &[&str]) -> String {
    let line = |object: &Value| {
        Vec::from_iter(members.iter().map(|member| object[member].to_string())).join(":")
    };
    Vec::from_iter(list.as_array().into_iter().flatten().map(line)).join(" ").replace('"', "")
}

async fn staged(context: Context) -> Result<()> {
    let cluster = Cluster::start(&context, 3).await?;
    let mut tasks = JoinSet::new();
    start_clients(&cluster, &mut tasks).await?;
    let replica = cluster.replica(1)?;
    let run = async |line: &str| replica.command(&Vec::from_iter(line.split(' '))).await;
    run(&format!("settings set node.client_version.recommended {NEW}")).await?;
    ensure!(run("status").await?["nodes"]["outdated"] == NODES.len(), "not all are outdated");

    context.step("the dry run names the obstacles");
    let plan = run("nodes update lone-router pinned --dry-run").await?;
    let reasons = summary(&plan, &["reason"]);
    ensure!(reasons.contains("--auto-update") && reasons.contains("10.2.0.0/16"), "{plan}");

    context.step("the routers of a subnet take turns");
    let done = run("nodes update router-a router-b laptop").await?;
    let stages = summary(&done, &["name", "stage", "version"]);
    ensure!(stages == "laptop:1:1.102.5 router-a:2:1.102.5 router-b:3:1.102.5", "{done}");

    context.step("the server refuses for a client, and for a subnet");
    let rest = Rest::new(&cluster).await?;
    for (id, expected) in [(8, "active SSH"), (5, "null"), (6, "10.3.0.0/16"), (4, "10.2.0.0/16")] {
        let answer = rest.ok("POST", &format!("/node/{id}/update"), json!({})).await?;
        ensure!(answer["refusal"].to_string().contains(expected), "node {id}: {answer}");
    }
    run("nodes update lone-router --allow-outage").await?;

    context.step("a lost node stops the update");
    let stopped = run("nodes update busy broken next --timeout 15s").await;
    let is_stopped = |error: &anyhow::Error| error.to_string().contains("broken did not come back");
    ensure!(stopped.as_ref().is_err_and(is_stopped), "{stopped:?}");
    let left = summary(&run("nodes list --outdated").await?, &["givenName"]);
    ensure!(left == "slow-router standby pinned busy broken next", "{left}");
    std::iter::from_fn(|| tasks.try_join_next()).try_for_each(|ended| ended?)
}

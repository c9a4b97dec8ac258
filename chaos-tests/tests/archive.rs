//! The archive with real replicas and a real bucket. Simulated nodes upload, so that there can be many.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use hydrascale_kit::cluster::{Cluster, Options};
use hydrascale_kit::noise::{CAPVER, Connection, Identity, Registration, fetch_server_key};
use hydrascale_kit::program::Program::{Curl, SeaweedFs, Server};
use hydrascale_kit::rest::Rest;
use hydrascale_kit::{Context, Group, scenarios, seaweedfs, wait};
use serde_json::{Value, json};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

const LIMIT: Duration = Duration::from_secs(600);
const WAIT_LIMIT: Duration = Duration::from_secs(180);
/// Enough for a compaction, which a full inbox starts.
const SESSIONS: u64 = 120;

pub(crate) fn group() -> Group {
    Group::new("archive")
        .release(scenarios! {
            LIMIT, &[Server];
            "the disks keep all records through a compaction and the loss of the leader" => on_disks,
        })
        .release(scenarios! {
            LIMIT, &[Server, SeaweedFs, Curl];
            "a bucket keeps all records through a compaction, the loss of the leader and a restore" => in_bucket,
        })
        .on_request(scenarios! {
            LIMIT, &[Server];
            "measure the reports of 1,000 servers" => many_servers,
        })
}

/// Node with `tag:server`, which is also the tag of recorders.
struct Sender {
    id: u64,
    address: String,
    token: String,
    http: reqwest::Client,
}

impl Sender {
    /// Turns on connection logs, and registers the senders.
    async fn prepare(cluster: &Cluster, rest: &Rest, count: usize) -> Result<Vec<Self>> {
        let rule = json!({"action": "accept", "src": ["tag:server"], "dst": ["tag:server"], "users": ["root"], "recorder": ["tag:server"]});
        let policy = json!({"tagOwners": {"tag:server": []}, "grants": [], "ssh": [rule]});
        rest.ok("PUT", "/policy", json!({"policy": policy.to_string()})).await?;
        cluster.retry_command(0, &["settings", "set", "connection_logs.enabled", "true"]).await?;
        let created = cluster
            .retry_command(0, &["preauthkeys", "create", "--reusable", "--tags", "tag:server"])
            .await?;
        let auth_key = created["key"].as_str().context("no key")?;
        let server = cluster.replica(0)?.client_address();
        let key = fetch_server_key(server).await?;
        let join = |number: usize| {
            wait::until_ok("a server joins", WAIT_LIMIT, async move || {
                Self::join(server, &key, auth_key, number).await
            })
        };
        stream::iter(0..count).map(join).buffered(8).try_collect().await
    }

    async fn join(
        server: SocketAddr,
        key: &[u8; 32],
        auth_key: &str,
        number: usize,
    ) -> Result<Self> {
        let identity = Identity::generate(&mut rand::rng());
        let mut connection = Connection::open(server, key, &identity, CAPVER).await?;
        let (auth_key, hostname) = (auth_key.to_owned(), format!("server{number}"));
        connection
            .register(&Registration { auth_key, hostname, ..Registration::default() })
            .await?;
        let request = json!({"NodeKey": identity.node_key(), "Audience": "hydrascale-archive"});
        let reply: Value =
            serde_json::from_slice(&connection.post("/machine/id-token", &request).await?)?;
        let token = reply["id_token"].as_str().context("no token")?.to_owned();
        let encoded = token.split('.').nth(1).context("no claims")?;
        let claims: Value =
            serde_json::from_slice(&data_encoding::BASE64URL_NOPAD.decode(encoded.as_bytes())?)?;
        let address = claims["addresses"][0].as_str().context("no address")?.to_owned();
        let http = reqwest::Client::builder().no_proxy().tls_certs_only([]).build()?;
        Ok(Self { id: claims["nid"].as_u64().context("no ID")?, address, token, http })
    }

    async fn upload(&self, to: SocketAddr, kind: &str, body: &str) -> Result<Value> {
        let request =
            self.http.post(format!("http://{to}/archive/{kind}")).bearer_auth(&self.token);
        let response = request.body(zstd::bulk::compress(body.as_bytes(), 1)?).send().await?;
        let (status, text) = (response.status(), response.text().await?);
        ensure!(status == 200, "{status}: {text}");
        Ok(text.parse()?)
    }

    /// Reports one connection from `source` to each of these many ports.
    async fn report(&self, to: SocketAddr, id: u64, source: &Self, ports: u16) -> Result<()> {
        let now = OffsetDateTime::now_utc().format(&Rfc3339)?;
        let flows = Vec::from_iter((1..=ports).map(|port| {
            json!({
                "source": source.address, "sourceNode": source.id, "destination": self.address, "protocol": 6,
                "port": port, "first": now, "last": now, "connections": 1, "sent": 100, "received": 1000,
            })
        }));
        let reports = json!({"reports": [{"id": id, "from": now, "until": now, "flows": flows}]});
        self.upload(to, "connections", &reports.to_string()).await.map(drop)
    }

    async fn record(&self, to: SocketAddr, session: u64) -> Result<()> {
        let now = OffsetDateTime::now_utc().format(&Rfc3339)?;
        let head = json!({
            "session": session, "part": 1, "senderNode": self.id, "senderAddress": self.address,
            "started": now, "ended": now, "ending": "complete",
        });
        let body = format!(
            "{head}\n{}\n[0.1, \"o\", \"hello\"]\n",
            json!({"version": 2, "width": 80, "height": 24})
        );
        self.upload(to, "recordings", &body).await.map(drop)
    }
}

async fn count_connections(cluster: &Cluster, replica: usize) -> Result<u64> {
    let found =
        cluster.retry_command(replica, &["connections", "list", "--to", "tag:server"]).await?;
    Ok(found["rows"]
        .as_array()
        .context("no rows")?
        .iter()
        .filter_map(|row| row["connections"].as_u64())
        .sum())
}

async fn check(context: &Context, cluster: &Cluster, replica: usize) -> Result<()> {
    let count = count_connections(cluster, replica).await?;
    ensure!(count == 30, "{count} connections");
    let sessions = cluster.retry_command(replica, &["sessions", "list", "--limit", "1000"]).await?;
    ensure!(sessions.as_array().map(|all| all.len() as u64) == Some(SESSIONS), "{sessions}");
    let file = context.scratch().join(format!("{}.cast", rand::random::<u64>()));
    let id = sessions[0]["id"].as_str().context("no ID")?;
    cluster
        .retry_command(replica, &["sessions", "export", id, "--file", &file.display().to_string()])
        .await?;
    ensure!(std::fs::read_to_string(file)?.contains("hello"), "another recording");
    Ok(())
}

/// Uploads each record to two replicas, as a sender does whose answer was lost.
async fn survive(context: &Context, options: Options) -> Result<Cluster> {
    let mut cluster = Cluster::start_with(context, 3, options).await?;
    let senders = Sender::prepare(&cluster, &Rest::new(&cluster).await?, 2).await?;
    let (sender, replicas) = (&senders[0], cluster.client_addresses());
    for id in 0..3 {
        futures::future::try_join_all(
            replicas[..2].iter().map(|to| sender.report(*to, id, &senders[1], 10)),
        )
        .await?;
    }
    for (session, to) in (0..SESSIONS).chain(0..3).zip(replicas[1..].iter().cycle().skip(1)) {
        sender.record(*to, session).await?;
    }
    let leader = cluster.leader().await?;
    check(context, &cluster, leader).await?;

    context.step("the leader compacts the inbox");
    let is_compact = async || {
        let line = cluster
            .replica(leader)
            .ok()?
            .count_lines(hydrascale_kit::log::Mark::START, |line| line.contains("inbox compacted"));
        (line > 0).then_some(())
    };
    wait::until("the inbox is compacted", WAIT_LIMIT, is_compact).await?;
    cluster.kill(leader).await?;
    check(context, &cluster, (leader + 1) % 3).await?;
    cluster.up(leader).await?;
    Ok(cluster)
}

async fn on_disks(context: Context) -> Result<()> {
    survive(&context, Options { log_level: "debug", ..Options::default() }).await.map(drop)
}

async fn in_bucket(context: Context) -> Result<()> {
    let _storage = seaweedfs::start(&context).await?;
    let blocks = "archive: {url: \"s3://example-backups/archive\"}\n";
    let options = Options {
        blocks,
        variables: &seaweedfs::VARIABLES,
        log_level: "debug",
        ..Options::default()
    };
    let mut cluster = survive(&context, options).await?;
    ensure!(!cluster.replica(0)?.data().join("archive").exists(), "objects on the disk");

    context.step("the cluster is restored from a backup");
    let backup = context.scratch().join("backup").display().to_string();
    cluster.retry_command(0, &["backup", "create", &backup]).await?;
    for index in 0..3 {
        cluster.kill(index).await?;
    }
    cluster.restore(0, Path::new(&backup)).await?;
    check(&context, &cluster, 0).await
}

/// Each round has what the servers send in a minute. They send it all at once, to one replica.
async fn many_servers(context: Context) -> Result<()> {
    const ROUNDS: u64 = 3;
    const FLOWS: u16 = 20;
    let cluster = Cluster::start(&context, 3).await?;
    let senders = Sender::prepare(&cluster, &Rest::new(&cluster).await?, 1000).await?;
    let to = cluster.replica(0)?.client_address();
    let begin = Instant::now();
    for id in 0..ROUNDS {
        futures::future::try_join_all(
            senders.iter().map(|sender| sender.report(to, id, &senders[0], FLOWS)),
        )
        .await?;
    }
    context.measured(
        "seconds for a minute of reports",
        format!("{:.1}", begin.elapsed().as_secs_f64() / ROUNDS as f64),
    );
    let count = count_connections(&cluster, 1).await?;
    ensure!(count == 1000 * ROUNDS * u64::from(FLOWS), "{count} connections");
    Ok(())
}

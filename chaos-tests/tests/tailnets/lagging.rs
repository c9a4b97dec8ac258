//! A token for one tailnet, at a follower that has not applied it yet and may not look it up.

use anyhow::{Result, ensure};
use hydrascale_kit::Context;
use hydrascale_kit::cluster::{Cluster, Replica};
use hydrascale_kit::http::{self, Answer, Endpoint};
use hydrascale_kit::process::Signal;
use reqwest::Method;
use reqwest::header::CONTENT_TYPE;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::commands::{STEP_LIMIT, get, run, text};

/// Route that only an operator may use.
const ALL_TAILNETS: &str = "/api/v2/organizations/-/tailnets";
/// More requests than the burst of lookups that a replica allows.
const LOOKUPS: usize = 250;
/// More requests than that limit regains during a pause.
const REQUESTS: usize = 100;
/// The resumed follower can catch up before it reads the requests, so one round may prove nothing.
const ROUNDS: usize = 5;

pub(super) async fn token_is_no_operator(context: Context) -> Result<()> {
    let cluster = Cluster::start(&context, 3).await?;
    let tailnet_id = text(&run(&cluster, "tailnets create acme").await?["id"])?;
    let secret = create_client(cluster.replica(0)?).await?;
    let mut has_lagged = false;
    for _ in 0..ROUNDS {
        let leader = cluster.leader().await?;
        let follower = cluster.replica((leader + 1) % cluster.size())?;
        let mut callers = Connections::open(follower, REQUESTS).await?;
        let mut strangers = Connections::open(follower, LOOKUPS).await?;
        strangers.send("/t/void/console", "none").await?;
        strangers.statuses().await?;

        follower.signal(Signal::Stop).await?;
        let token = create_token(cluster.replica(leader)?, &secret, &tailnet_id).await?;
        callers.send(ALL_TAILNETS, &token).await?;
        follower.signal(Signal::Continue).await?;
        let statuses = callers.statuses().await?;
        ensure!(!statuses.contains(&200), "the token has listed all tailnets: {statuses:?}");
        has_lagged |= statuses.contains(&429);

        // A read through the local socket makes the replica catch up.
        run(&cluster, "tailnets list").await?;
        let own = get(&cluster, "/api/v2/tailnet/-/users", &token).await?;
        ensure!(own.status == 200, "the token does not work in its own tailnet: {own:?}");
    }
    ensure!(has_lagged, "the follower knew the token in every round");
    Ok(())
}

/// Returns the secret of a new OAuth client of the operator.
async fn create_client(replica: &Replica) -> Result<String> {
    let body = json!({"keyType": "client", "scopes": ["tailnets"]}).to_string();
    let socket = Endpoint::Local(replica.socket());
    field(&http::post(&socket, "/api/v2/tailnet/-/keys", &body, STEP_LIMIT).await?, "key")
}

async fn create_token(replica: &Replica, secret: &str, tailnet_id: &str) -> Result<String> {
    let request = Endpoint::Tcp(replica.client_address())
        .request(Method::POST, &format!("/api/v2/oauth/token?tailnet={tailnet_id}"), STEP_LIMIT)?
        .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
        .body(format!("client_secret={secret}"));
    field(&http::send(request).await?, "access_token")
}

fn field(answer: &Answer, name: &str) -> Result<String> {
    ensure!(answer.status == 200, "{answer:?}");
    text(&serde_json::from_str::<Value>(&answer.body)?[name])
}

/// Connections on which requests can be queued while the replica is paused.
struct Connections(Vec<TcpStream>);

impl Connections {
    async fn open(replica: &Replica, count: usize) -> Result<Self> {
        let mut streams = Vec::new();
        for _ in 0..count {
            streams.push(TcpStream::connect(replica.client_address()).await?);
        }
        Ok(Self(streams))
    }

    async fn send(&mut self, path: &str, token: &str) -> Result<()> {
        let request =
            format!("GET {path} HTTP/1.1\r\nHost: h\r\nAuthorization: Bearer {token}\r\n\r\n");
        for stream in &mut self.0 {
            stream.write_all(request.as_bytes()).await?;
        }
        Ok(())
    }

    async fn statuses(self) -> Result<Vec<u16>> {
        let mut statuses = Vec::new();
        for mut stream in self.0 {
            let mut start = [0_u8; "HTTP/1.1 200".len()];
            stream.read_exact(&mut start).await?;
            statuses.push(String::from_utf8_lossy(&start).trim_start_matches("HTTP/1.1 ").parse()?);
        }
        Ok(statuses)
    }
}

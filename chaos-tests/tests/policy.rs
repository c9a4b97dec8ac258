//! A policy that is set on one replica opens and closes ports between real clients with map streams
//! at the other replicas. The test measures how long that takes.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt as _;
use hydrascale_kit::balancer::Balancer;
use hydrascale_kit::clients::{Caddy, ClientOptions, SINGLE_PORT};
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::program::Program;
use hydrascale_kit::{Context, Group, Scenario, homes, http};
use tokio::time::timeout;

const LIMIT: Duration = Duration::from_secs(180);
const NEEDS: &[Program] = &[Program::Server, Program::Haproxy, Program::Caddy];
/// Time limit for the first request between two nodes, including finding a path.
const REACH_LIMIT: Duration = Duration::from_secs(40);
/// Time limit for a policy to take effect, which usually takes well under a second.
const EFFECT_LIMIT: Duration = Duration::from_secs(15);
/// Time limit for nodes that become visible to each other again. Both may start a WireGuard
/// handshake at once and invalidate each other's; they retry after 5 s, when the same may happen.
const MEET_LIMIT: Duration = Duration::from_secs(40);
/// Time limit for an answer over an open path. It takes milliseconds, and at most this long on a
/// slow test machine.
const ANSWER_LIMIT: Duration = Duration::from_millis(250);
/// Time limit per request while a port is closed: dropped packets are not retransmitted for a long
/// time.
const ASK_AGAIN: Duration = Duration::from_millis(50);
const ROUNDS: usize = 10;
/// First user id of the clients.
const FIRST_USER: u32 = 2101;
const LOCAL_PORT: u16 = 18_101;

/// Closes one port; the nodes still see each other.
const PORT_SHUT: &str = r#"{"acls": [{"action": "accept", "src": ["*"], "dst": ["*:80"]}]}"#;
/// Hides the nodes from each other.
const ALL_SHUT: &str = r#"{"acls": []}"#;
const OPEN: &str = r#"{"acls": [{"action": "accept", "src": ["*"], "dst": ["*:80,81"]}]}"#;
/// Refused, because its own test fails.
const FAILS_ITS_TEST: &str = r#"{
    "acls": [],
    "tests": [{"src": "people@", "accept": ["100.64.0.1:81"]}],
}"#;

pub(crate) fn group() -> Group {
    Group::new("policy").ci([
        Scenario::new(
            "a policy set on one replica opens and closes a port between nodes on the others",
            LIMIT,
            NEEDS,
            |context| ports(context, PORT_SHUT).boxed_local(),
        ),
        Scenario::new(
            "a policy set on one replica hides and unhides nodes on the others",
            LIMIT,
            NEEDS,
            |context| ports(context, ALL_SHUT).boxed_local(),
        ),
    ])
}

/// Two nodes with map streams at two replicas, of which one sends requests to the other. Policies
/// are set on the third replica.
struct Pair {
    context: Context,
    cluster: Cluster,
    _balancer: Balancer,
    _server: Caddy,
    client: Caddy,
    path: SocketAddr,
}

impl Pair {
    async fn start(context: Context) -> Result<Self> {
        let cluster = Cluster::start(&context, 3).await?;
        let balancer = Balancer::start(&context).await?;
        let auth_key = cluster.create_auth_key("people").await?;
        let launch = |hostname: &str, number: usize| -> Result<ClientOptions> {
            let user = FIRST_USER + u32::try_from(number)?;
            homes::pin(user, number, 3)?;
            Ok(ClientOptions {
                hostname: hostname.to_owned(),
                control_url: Balancer::url(),
                auth_key: auth_key.clone(),
                user,
                scratch: context.scratch().to_owned(),
            })
        };
        balancer.route_to(|replica| replica == 1).await?;
        let server = Caddy::start(&launch("one", 1)?, &[])?;
        server.wait_up().await?;
        balancer.route_to(|replica| replica == 2).await?;
        let single = format!("one:{SINGLE_PORT}");
        let dials = [("one", LOCAL_PORT), (&*single, LOCAL_PORT + 1)];
        let client = Caddy::start(&launch("two", 2)?, &dials)?;
        client.wait_up().await?;
        let path = client.address_of(&single)?;
        let took = client.reach("one", REACH_LIMIT).await?;
        context.step(&format!(
            "without a policy, the node one answers after {took:.1?}"
        ));
        Ok(Self {
            context,
            cluster,
            _balancer: balancer,
            _server: server,
            client,
            path,
        })
    }

    /// Sets a policy with the command line on the first replica.
    async fn set(&self, text: &str) -> Result<()> {
        let file = self.context.scratch().join("policy.hujson");
        std::fs::write(&file, text)?;
        let file = file.to_str().context("the path is not valid UTF-8")?;
        let replica = self.cluster.replica(0)?;
        replica.command(&["policy", "set", "--file", file]).await?;
        Ok(())
    }

    /// Sets a policy while sending requests without pause. Returns the time from the start of the
    /// command to the first request with the expected result.
    async fn effect(&self, text: &str, opens: bool) -> Result<Duration> {
        let begin = Instant::now();
        let watch = async {
            loop {
                let asked = begin.elapsed();
                let limit = if opens { ASK_AGAIN } else { ANSWER_LIMIT };
                let answered = self.answers(limit).await;
                if answered == opens {
                    // For a closed port, the time at which the failed request was sent counts, not
                    // its timeout.
                    return if opens { begin.elapsed() } else { asked };
                }
            }
        };
        let both = async { tokio::join!(self.set(text), watch) };
        let limit = if opens { MEET_LIMIT } else { EFFECT_LIMIT };
        let (set, effect) = timeout(limit, both)
            .await
            .with_context(|| format!("the policy had no effect within {limit:?}: {text}"))?;
        set.map(|()| effect)
    }

    async fn answers(&self, limit: Duration) -> bool {
        let answer = http::get(self.path, "/", limit).await;
        answer.is_ok_and(|answer| answer.status == 200)
    }

    /// Checks that a policy that fails its own test changes nothing.
    async fn check_refusal(&self) -> Result<()> {
        let replica = self.cluster.replica(0)?;
        let before = replica.command(&["policy", "history"]).await?;
        let refused = self.set(FAILS_ITS_TEST).await;
        ensure!(
            refused.is_err(),
            "a policy that fails its own test was accepted"
        );
        let after = replica.command(&["policy", "history"]).await?;
        ensure!(before == after, "a refused policy created a version");
        let open = || self.answers(ANSWER_LIMIT);
        let opened = async { while !open().await {} };
        timeout(EFFECT_LIMIT, opened)
            .await
            .context("a refused policy closed the port")
    }
}

async fn ports(context: Context, shut: &str) -> Result<()> {
    let pair = Pair::start(context).await?;
    let mut opened = Vec::new();
    let mut closed = Vec::new();
    for _ in 0..ROUNDS {
        closed.push(pair.effect(shut, false).await?);
        opened.push(pair.effect(OPEN, true).await?);
    }
    pair.check_refusal().await?;
    pair.client.reach("one", REACH_LIMIT).await?;
    let context = &pair.context;
    context.measured(
        "time from the command to the closed port",
        summary(&mut closed),
    );
    context.measured(
        "time from the command to the open port",
        summary(&mut opened),
    );
    Ok(())
}

fn summary(times: &mut [Duration]) -> String {
    times.sort_unstable();
    let median = times.get(times.len() / 2).copied().unwrap_or_default();
    let worst = times.last().copied().unwrap_or_default();
    format!("median {median:.0?}, worst {worst:.0?} of {}", times.len())
}

//! Administrator of the hostile tailnet, with the operations that the attacks share.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::noise::{CAPVER, Connection, Identity, Registration, Server, fetch_server_key};
use hydrascale_kit::rest::Rest;
use hydrascale_kit::{Context, fleet};
use rustix::process::{getpriority_process, setpriority_process};
use serde_json::{Value, json};
use tokio::runtime::Runtime;
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::{Attack, SECONDS};
use crate::bench::Bench;
use crate::tailnets::fairness::client;

/// Pause after a refusal, so that the load generator does not take a processor.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// Nice value of the load generator: between the replicas' normal threads and their low-priority ones.
const NICE: i32 = 10;

/// Client of a tailnet's API and of the client port.
pub(super) struct Tenant {
    context: Context,
    pub(super) rest: Rest,
    pub(super) servers: Vec<Server>,
    server_key: [u8; 32],
    /// Time for which an attack repeats its requests.
    pub(super) duration: Duration,
}

impl Tenant {
    pub(super) async fn new(bench: &Bench, cluster: &Cluster, key: &str) -> Result<Self> {
        let rest = client(cluster, key).await?;
        let servers = fleet::servers(&cluster.certificate(), &rest.servers).await?;
        let server_key = fetch_server_key(&servers[0]).await?;
        let context = bench.context().clone();
        Ok(Self { context, rest, servers, server_key, duration: bench.seconds(SECONDS) })
    }

    /// Runs an attack on threads with a lower priority, because a real attacker uses the processors
    /// of another host. Dropping the future stops the attack.
    pub(super) async fn attack(self, attack: Attack) -> Result<()> {
        let (mut sender, result) = oneshot::channel();
        thread::spawn(move || {
            let outcome = self.block_on(attack, sender.closed());
            let _ = sender.send(outcome);
        });
        result.await?
    }

    fn block_on(&self, attack: Attack, stop: impl Future<Output = ()>) -> Result<()> {
        // On Linux, this applies to the calling thread and to the threads that it starts.
        setpriority_process(None, NICE.max(getpriority_process(None)?))?;
        Runtime::new()?.block_on(async {
            tokio::select! {
                done = self.run(attack) => done,
                () = stop => Ok(()),
            }
        })
    }

    /// Prints how much of an input the server has accepted.
    pub(super) fn report(&self, what: &str, accepted: usize, refusal: Option<anyhow::Error>) {
        let reason = refusal.map(|error| format!("; refused: {error:#}")).unwrap_or_default();
        self.context.step(&format!("{what}: {accepted}{reason:.300}"));
    }

    /// Sends an input of size `wanted`, or else of nearly the largest size that is accepted, which
    /// it returns.
    pub(super) async fn largest(
        &self,
        what: &str,
        wanted: usize,
        send: impl AsyncFn(usize) -> Result<Value>,
    ) -> Result<usize> {
        let mut accepted = 0;
        let mut refused = wanted + 1;
        let mut refusal = None;
        let mut size = wanted;
        while refused - accepted > 1 + accepted / 8 {
            match send(size).await {
                Ok(_) => accepted = size,
                Err(error) if size == 1 => bail!("{what}: no size is accepted: {error:#}"),
                Err(error) => (refused, refusal) = (size, Some(error)),
            }
            size = (accepted.max(1) * refused).isqrt().max(accepted + 1);
        }
        self.report(what, accepted, refusal);
        Ok(accepted)
    }

    /// Repeats `round` for the duration of an attack. Fails unless one round succeeds.
    pub(super) async fn repeat(
        &self,
        what: &str,
        mut round: impl AsyncFnMut() -> Result<()>,
    ) -> Result<()> {
        let end = Instant::now() + self.duration;
        let mut accepted = 0;
        let mut refusal = None;
        while Instant::now() < end {
            match round().await {
                Ok(()) => accepted += 1,
                Err(error) => {
                    refusal = Some(error);
                    sleep(RETRY_PAUSE).await;
                }
            }
        }
        self.report(what, accepted, refusal);
        ensure!(accepted > 0, "{what}: no round has succeeded");
        Ok(())
    }

    pub(super) async fn set_policy(&self, policy: Value) -> Result<Value> {
        self.rest.ok("PUT", "/policy", json!({ "policy": policy.to_string() })).await
    }

    /// Creates an OAuth client or a federated identity.
    pub(super) async fn create_client(&self, body: Value) -> Result<Value> {
        self.rest.ok("POST", "/../v2/tailnet/-/keys", body).await
    }

    pub(super) async fn connect(&self, server: &Server, node: &Identity) -> Result<Connection> {
        Connection::open(server, &self.server_key, node, CAPVER).await
    }

    /// Registers a new node.
    pub(super) async fn join(&self, auth_key: &str, routes: Vec<String>) -> Result<Identity> {
        let identity = Identity::generate(&mut rand::rng());
        let registration = Registration {
            auth_key: auth_key.to_owned(),
            hostname: format!("h{:08x}", rand::random::<u32>()),
            routes,
            ..Registration::default()
        };
        let answer =
            self.connect(&self.servers[0], &identity).await?.register(&registration).await?;
        answer.authorized.then_some(identity).ok_or_else(|| anyhow!(answer.error))
    }

    pub(super) async fn nodes_of(&self, user: &str) -> Result<Vec<Value>> {
        let mut listed = self.rest.ok("GET", &format!("/node?user={user}"), json!({})).await?;
        Ok(serde_json::from_value(listed["nodes"].take())?)
    }
}

/// Creates an API key with the key of `creator`, and returns a client that uses it.
pub(super) async fn create_key(creator: &Rest, scopes: &[String]) -> Result<Rest> {
    let body = json!({ "scopes": scopes, "expiration": "2999-01-01T00:00:00Z" });
    let made = creator.ok("POST", "/apikey", body).await?;
    let mut rest = creator.clone();
    text(&made["apiKey"])?.clone_into(&mut rest.key);
    Ok(rest)
}

/// Deletes the API key of `holder`.
pub(super) async fn delete_key(admin: &Rest, holder: &Rest) -> Result<()> {
    let prefix = holder.key.split('-').nth(2).context("the API key has no prefix")?;
    admin.ok("DELETE", &format!("/apikey/{prefix}"), json!({})).await.map(drop)
}

pub(super) fn text(value: &Value) -> Result<&str> {
    value.as_str().with_context(|| format!("expected a string in the response, got {value}"))
}

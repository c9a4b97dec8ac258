//! Workload `connections`: official clients behind HAProxy ping each other, while their access is
//! revoked and given back. The relays are behind the balancer too, as by default.
//!
//! ```text
//! server -> laptop   direct, always permitted       laptop -> server   follows the policy
//! server -> phone    relayed, always permitted      guest  -> server   expired, suspended, deleted
//! ```

mod access;
mod pings;

use std::{sync::Arc, time::Duration};

use anyhow::{Context as _, Result, bail};
use hydrascale_kit::balancer::Balancer;
use hydrascale_kit::clients::{ClientOptions, Tailscaled};
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::network::address::{BALANCER_IP, STUN_PORT};
use hydrascale_kit::process::Process;
use hydrascale_kit::program::Program;
use hydrascale_kit::runner::Context;
use hydrascale_kit::{homes, http, wait};
use serde_json::json;
use tokio::{process::Command, task::JoinSet, time::Instant};

use super::{api::ApiRequest, client::Client, nodes, policy::Policy};
use crate::history::Connection;
use access::Guest;
use pings::Pings;

/// Start of the names of the official clients, their tags and their user.
pub(super) const PREFIX: &str = "official-";
/// User ids of the processes of the clients.
const SERVER_USER: u32 = 2901;
const LAPTOP_USER: u32 = 2902;
const PHONE_USER: u32 = 2903;
const GUEST_USER: u32 = 2904;
/// Time limit for the connections to recover from a fault: longer than all limits of the checker.
const RECOVERY_LIMIT: Duration = Duration::from_secs(75);
/// Time limit for a debug page.
const ANSWER_LIMIT: Duration = Duration::from_secs(15);

/// Running official clients with their balancer.
pub struct Connections {
    pings: Vec<Pings>,
    /// Node id of the server.
    server: String,
    _processes: (Balancer, Process),
}

impl Connections {
    pub(super) async fn start(
        context: &Context,
        policy: &Policy,
        client: &mut impl FnMut() -> Client,
        tasks: &mut JoinSet<Result<()>>,
    ) -> Result<Self> {
        let mut admin = client();
        let balancer = Balancer::start_for(context, admin.apis.len()).await?;
        let stun = start_stun(context)?;
        balancer.wait_checked().await?;
        let user = nodes::user(&mut admin, &format!("{PREFIX}guest")).await?;
        let guest_key = auth_key(&mut admin, json!({ "user": user })).await?;
        let mut tagged = async |name: &str, user| {
            let tags = json!({ "aclTags": [format!("tag:{PREFIX}{name}")] });
            join(context, name, user, &auth_key(&mut admin, tags).await?).await
        };
        let server = tagged("server", SERVER_USER).await?;
        let laptop = tagged("laptop", LAPTOP_USER).await?;
        let phone = tagged("phone", PHONE_USER).await?;
        let guest = join(context, "guest", GUEST_USER, &guest_key).await?;
        let until_direct = format!("ping --c=3 --timeout=1s {}", laptop.hostname());
        server.expect(&until_direct, "pong").await?;

        let mut ping =
            async |connection, from, to| Pings::start(client(), connection, from, to, tasks).await;
        let direct = ping(Connection::Direct, &server, &laptop).await?;
        let relayed = ping(Connection::Relayed, &server, &phone).await?;
        let by_policy = ping(Connection::Policy, &laptop, &server).await?;
        let of_guest = ping(Connection::Guest, &guest, &server).await?;
        let changes = access::change_policy(client(), policy.clone(), by_policy.clone());
        tasks.spawn(changes);
        let guest = Guest { daemon: guest, user, auth_key: guest_key };
        tasks.spawn(access::change_guest(client(), guest, of_guest.clone()));
        Ok(Self {
            pings: vec![direct, relayed, by_policy, of_guest],
            server: server.id().await?,
            _processes: (balancer, stun),
        })
    }

    /// Waits until every connection behaves as it should, so that an outage belongs to one fault.
    pub async fn recover(&self) {
        let healed = Instant::now();
        let all = async || self.pings.iter().all(|one| one.was_right_after(healed));
        let recovered = async || all().await.then_some(());
        // The checker reports a connection that does not recover.
        let _ = wait::until("the connections recover", RECOVERY_LIMIT, recovered).await;
    }

    /// Returns the index of the replica that has the map stream of the server, which enforces the
    /// policy.
    pub async fn serving(&self, cluster: &Cluster, asked: usize) -> Result<usize> {
        let socket = cluster.replica(asked)?.socket();
        let page = http::get_local(&socket, "/debug/batcher", ANSWER_LIMIT).await?.body;
        let start = format!("Node {}:", self.server);
        let line = page.lines().find(|line| line.starts_with(&start));
        let id = line.and_then(|line| line.rsplit(' ').next());
        for (index, _) in cluster.running() {
            if id == Some(&cluster.id_of(index).await?) {
                return Ok(index);
            }
        }
        bail!("no replica has the map stream of the official server: {page}")
    }
}

/// Starts the STUN responder that `deploy/docs/how-to/configure-relays.md` recommends for the host
/// of a balancer.
fn start_stun(context: &Context) -> Result<Process> {
    let mut command = Command::new(Program::Server.path());
    command.args(["stun", "--listen", &format!("{BALANCER_IP}:{STUN_PORT}")]);
    Process::start("stun", command, &context.scratch().join("stun.log"))
}

/// Creates a reusable pre-auth key with these fields.
async fn auth_key(client: &mut Client, mut fields: serde_json::Value) -> Result<String> {
    fields["reusable"] = true.into();
    fields["expiration"] = "2100-01-01T00:00:00Z".into();
    let call = ApiRequest::of("POST", "/preauthkey", Some(fields));
    let made = client.retry_request(call).await?;
    let key = made.body["preAuthKey"]["key"].as_str();
    Ok(key.context("no pre-auth key in the response")?.to_owned())
}

async fn join(context: &Context, name: &str, user: u32, key: &str) -> Result<Arc<Tailscaled>> {
    if user == PHONE_USER {
        homes::forbid_direct_paths(user)?;
    } else {
        homes::avoid_replica_addresses(user)?;
    }
    let options = ClientOptions {
        hostname: format!("{PREFIX}{name}"),
        control_url: Balancer::url(),
        auth_key: key.to_owned(),
        user,
        scratch: context.scratch().to_owned(),
        host: None,
        has_tun: false,
    };
    let daemon = Tailscaled::start(Program::Tailscale, &options).await?;
    daemon.up(&format!("--auth-key={key}")).await?;
    Ok(Arc::new(daemon))
}

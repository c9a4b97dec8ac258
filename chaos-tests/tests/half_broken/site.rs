//! A cluster with TLS behind HAProxy, and an official client at each replica.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Result, ensure};
use hydrascale_kit::Context;
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::cluster::{Options, Tls};
use hydrascale_kit::log::Mark;
use hydrascale_kit::tailnet::Tailnet;
use tokio::time::sleep;

use crate::frozen::observe::{peer, until};

/// Ephemeral nodes have the shortest possible timeout, and all nodes expire.
pub(super) const OPTIONS: Options = Options {
    tls: Tls::Replicas,
    balanced_relays: true,
    proxied: true,
    slow_sync: true,
    blocks: "node:\n  expiry: 180d\n  ephemeral:\n    inactivity_timeout: 66s\n",
    ..Options::PRODUCTION
};
const WATCH_EVERY: Duration = Duration::from_millis(250);

/// Role of the replica that gets the fault.
#[derive(Clone, Copy)]
pub(super) enum Victim {
    Leader,
    Follower,
}

pub(super) struct Site {
    pub(super) tailnet: Tailnet,
    /// Index of the replica that gets the fault.
    pub(super) victim: usize,
    /// Indexes of the other replicas. The administrator uses the first, which is a follower.
    pub(super) others: [usize; 2],
}

pub(super) struct Clients {
    /// Ephemeral node at the victim.
    pub(super) laptop: Tailscaled,
    /// Node at the first of the other replicas.
    pub(super) server: Tailscaled,
    /// Node at the second of the other replicas, which the administrator deletes.
    pub(super) phone: Tailscaled,
}

pub(super) async fn start(
    context: &Context,
    options: Options,
    role: Victim,
) -> Result<(Site, Clients)> {
    let mut tailnet = Tailnet::start_with(context, options).await?;
    let mut ephemeral = tailnet.client("laptop");
    ephemeral.auth_key = tailnet.create_key("--user alice --ephemeral").await?;
    let leader = tailnet.cluster.leader().await?;
    let victim = match role {
        Victim::Leader => leader,
        Victim::Follower => (leader + 1) % 3,
    };
    let others = [(victim + 1) % 3, (victim + 2) % 3];
    let join = async |index, name| tailnet.join_through(index, &tailnet.client(name)).await;
    let clients = Clients {
        phone: join(others[1], "phone").await?,
        server: join(others[0], "server").await?,
        laptop: tailnet.join_through(victim, &ephemeral).await?,
    };
    let are_online = async || clients.check_online().await.is_ok();
    until("the clients see each other", are_online).await?;
    let phone = peer(&clients.laptop, "phone").await?;
    ensure!(phone.is_object(), "laptop lacks the peer phone");
    tailnet.cluster.wait_restartable(victim).await?;
    for index in 0..3 {
        let streams = tailnet.streams_at(index).await?;
        ensure!(streams == 1, "replica {index} has {streams} map streams");
    }
    let is_same = tailnet.cluster.leader().await? == leader;
    ensure!(is_same, "the leader has changed before the fault");
    let site = Site { tailnet, victim, others };
    Ok((site, clients))
}

impl Clients {
    /// Fails as soon as `laptop` or `server` sees the other as offline, expired or removed.
    pub(super) async fn watch(&self) -> Result<Infallible> {
        loop {
            self.check_online().await?;
            sleep(WATCH_EVERY).await;
        }
    }

    async fn check_online(&self) -> Result<()> {
        for (viewer, name) in [(&self.server, "laptop"), (&self.laptop, "server")] {
            let seen = peer(viewer, name).await?;
            let (online, expired) = (&seen["Online"], &seen["Expired"]);
            ensure!(
                online == true && expired != true,
                "the peer {name} of {} has Online: {online}, Expired: {expired}",
                viewer.hostname()
            );
        }
        Ok(())
    }

    /// Returns the number of map streams that each client has requested.
    pub(super) fn streams(&self) -> [usize; 3] {
        let is_request = |line: &str| line.contains("PollNetMap: stream=true");
        [&self.laptop, &self.server, &self.phone]
            .map(|client| client.log().lines_since(Mark::START, is_request).len())
    }
}

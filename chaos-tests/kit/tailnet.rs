//! Three replicas behind a balancer, and the clients that join them.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::balancer::Balancer;
use crate::clients::{ClientOptions, Tailscaled};
use crate::cluster::{Cluster, Options};
use crate::network::links::Links;
use crate::observer::Observer;
use crate::program::{Program, is_tailscale_at_least};
use crate::{Context, wait};

/// Time limit until clients have found another replica.
const STREAMS_LIMIT: Duration = Duration::from_secs(60);

/// Kind of the paths between clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Paths {
    /// Packets go from client to client.
    Direct,
    /// Packets go through the relays, because direct paths are blocked.
    Relayed,
}

/// Cluster with a balancer and the user `alice`.
pub struct Tailnet {
    /// Replicas.
    pub cluster: Cluster,
    /// Balancer at the control URL.
    pub balancer: Balancer,
    /// Links between the replicas, with [`Options::proxied`].
    links: Option<Links>,
    context: Context,
    control_url: String,
    /// Reusable key of the user `alice`.
    auth_key: String,
    /// Number of steps so far; it selects the replica of the next one.
    steps: usize,
}

impl Tailnet {
    /// Starts the replicas and the balancer.
    pub async fn start(context: &Context) -> Result<Self> {
        Self::start_with(context, Options::default()).await
    }

    /// Like [`Self::start`], with the given options.
    pub async fn start_with(context: &Context, options: Options) -> Result<Self> {
        Self::start_executable(context, &Program::Server.path(), options).await
    }

    /// Like [`Self::start_with`], with the given executable instead of the one under test.
    pub async fn start_executable(
        context: &Context,
        executable: &Path,
        options: Options,
    ) -> Result<Self> {
        let options = Options {
            // Without one, clients up to 1.94 resolve no names in userspace mode.
            global_nameserver: true,
            trusted_relays: options.trusted_relays || !is_tailscale_at_least(82),
            ..options
        };
        let links = match options.proxied {
            true => Some(Links::start(3).await?),
            false => None,
        };
        let cluster = Cluster::start_executable(context, executable, 3, options).await?;
        let balancer = Balancer::start_with(context, options.tls).await?;
        balancer.wait_checked().await?;
        Ok(Self {
            auth_key: cluster.create_auth_key("alice").await?,
            cluster,
            balancer,
            links,
            context: context.clone(),
            control_url: options.tls.url(),
            steps: 0,
        })
    }

    /// Returns the options of a new client of `alice`.
    pub fn client(&self, hostname: &str) -> ClientOptions {
        ClientOptions::new(&self.context, hostname, &self.control_url, &self.auth_key)
    }

    /// Like [`Self::client`], for a client with such paths whose home is the relay of replica `home`.
    pub fn client_at(&self, hostname: &str, home: usize, paths: Paths) -> Result<ClientOptions> {
        let options = self.client(hostname).home_at(home)?;
        match paths {
            Paths::Direct => Ok(options),
            Paths::Relayed => options.relay_only(),
        }
    }

    /// Joins two clients at once, each with its name and home. Waits until they answer each other's
    /// requests over such paths, for which [`crate::web::serve`] must run.
    pub async fn join_pair(
        &self,
        pair: [(&str, usize); 2],
        paths: Paths,
    ) -> Result<[Tailscaled; 2]> {
        let join = async |(hostname, home)| {
            Tailscaled::join(&self.client_at(hostname, home, paths)?).await
        };
        let (one, other) = tokio::try_join!(join(pair[0]), join(pair[1]))?;
        // One after the other: two WireGuard handshakes at once may invalidate each other.
        for (from, to) in [(&one, other.hostname()), (&other, one.hostname())] {
            match paths {
                Paths::Direct => from.reach_directly(to).await?,
                Paths::Relayed => from.route(to).reach().await?,
            }
        }
        Ok([one, other])
    }

    /// Starts a simulated node with a map stream at replica `first`, or later at the next one.
    pub async fn observer(&self, first: usize) -> Result<Observer> {
        let mut servers = self.cluster.client_addresses();
        servers.rotate_left(first);
        Observer::start(&format!("observer-{first}"), &servers, &self.auth_key).await
    }

    /// Returns the number of map streams at a replica.
    pub async fn streams_at(&self, replica: usize) -> Result<usize> {
        let metric = self.cluster.replica(replica)?.metric("hydrascale_map_streams");
        Ok(metric.await? as usize)
    }

    /// Waits until the running replicas together have `count` map streams.
    pub async fn wait_streams(&self, count: usize) -> Result<()> {
        wait::until_ok("every node has a map stream", STREAMS_LIMIT, async || {
            let mut streams = 0;
            for (index, _) in self.cluster.running() {
                streams += self.streams_at(index).await?;
            }
            ensure!(streams >= count, "{streams} of {count}");
            Ok(())
        })
        .await
    }

    /// Checks that neither a replica nor the balancer has exited by itself.
    pub fn check_alive(&mut self) -> Result<()> {
        self.cluster.check_alive()?;
        self.balancer.check()
    }

    /// Starts a client of the version under test and logs it in with these flags of `tailscale up`.
    pub async fn join(&mut self, hostname: &str, flags: &str) -> Result<Tailscaled> {
        self.join_with(Program::Tailscale, &self.client(hostname), flags).await
    }

    /// Starts a client and logs it in through another replica than the previous step used.
    pub async fn join_with(
        &mut self,
        program: Program,
        options: &ClientOptions,
        flags: &str,
    ) -> Result<Tailscaled> {
        self.route_to_next().await?;
        let client = Tailscaled::join_with(program, options, flags).await?;
        self.balancer.route_to(|_| true).await?;
        Ok(client)
    }

    /// Starts a client and logs it in through this replica.
    pub async fn join_through(
        &self,
        replica: usize,
        options: &ClientOptions,
    ) -> Result<Tailscaled> {
        self.balancer.route_to(|index| index == replica).await?;
        let client = Tailscaled::join(options).await?;
        self.balancer.route_to(|_| true).await?;
        Ok(client)
    }

    /// Sends new connections to another replica than the previous step used.
    pub async fn route_to_next(&mut self) -> Result<()> {
        let replica = self.next_replica();
        self.balancer.route_to(|index| index == replica).await
    }

    /// Returns the links between the replicas.
    pub fn links(&self) -> Result<&Links> {
        self.links.as_ref().context("set `Options::proxied`")
    }

    /// Cuts a replica off from the others, but not from clients. `None` restores all links.
    pub fn cut_off(&self, replica: Option<usize>) -> Result<()> {
        let links = self.links()?;
        let pairs = |one| (0..3).flat_map(move |other| [(one, other), (other, one)]);
        links.block(&replica.into_iter().flat_map(pairs).collect());
        Ok(())
    }

    /// Runs a command of an administrator on another replica than the previous step used.
    pub async fn administer(&mut self, line: &str) -> Result<Value> {
        let words: Vec<_> = line.split(' ').collect();
        let replica = self.next_replica();
        self.cluster.retry_command(replica, &words).await
    }

    /// Replaces the policy.
    pub async fn set_policy(&mut self, policy: &Value) -> Result<()> {
        let file = self.context.scratch().join("policy.json");
        std::fs::write(&file, policy.to_string())?;
        self.administer(&format!("policy set -f {}", file.display())).await.map(drop)
    }

    /// Creates a pre-auth key with these flags of `preauthkeys create`.
    pub async fn create_key(&mut self, flags: &str) -> Result<String> {
        let made = self.administer(&format!("preauthkeys create {flags}")).await?;
        Ok(made["key"].as_str().context("there is no key")?.to_owned())
    }

    /// Kills the leader and waits for the next one.
    pub async fn kill_leader(&mut self) -> Result<()> {
        let leader = self.cluster.leader().await?;
        self.cluster.kill(leader).await?;
        self.cluster.leader().await.map(drop)
    }

    /// Creates a backup, kills all replicas, and restores the first one from the backup.
    pub async fn restore_from_backup(&mut self) -> Result<()> {
        let file = self.context.scratch().join("tailnet.backup");
        self.administer(&format!("backup create {}", file.display())).await?;
        let running: Vec<_> = self.cluster.running().map(|(index, _)| index).collect();
        for index in running {
            self.cluster.kill(index).await?;
        }
        self.cluster.restore(0, &file).await
    }

    /// Stops the balancer, so that clients reach only the relays.
    pub fn without_balancer(self) -> Cluster {
        self.cluster
    }

    fn next_replica(&mut self) -> usize {
        let running: Vec<_> = self.cluster.running().map(|(index, _)| index).collect();
        let replica = running[self.steps % running.len()];
        self.steps += 1;
        replica
    }
}

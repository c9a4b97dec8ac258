//! Three replicas behind a balancer, and the clients that join them.

use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context as _, Result};
use serde_json::Value;

use crate::Context;
use crate::balancer::Balancer;
use crate::clients::{ClientOptions, Tailscaled};
use crate::cluster::{Cluster, Options};
use crate::links::Links;
use crate::program::{Program, is_tailscale_at_least};

/// User id of the next client. No id is used twice, because routing rules outlast their scenario.
static NEXT_USER: AtomicU32 = AtomicU32::new(2001);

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
        let cluster = Cluster::start_with(context, 3, options).await?;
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
        ClientOptions {
            hostname: hostname.to_owned(),
            control_url: self.control_url.clone(),
            auth_key: self.auth_key.clone(),
            user: NEXT_USER.fetch_add(1, Ordering::Relaxed),
            scratch: self.context.scratch().to_owned(),
        }
    }

    /// Starts a client of the version under test and logs it in with these flags of `tailscale up`.
    pub async fn join(&mut self, hostname: &str, flags: &str) -> Result<Tailscaled> {
        self.join_with(Program::Tailscale, &self.client(hostname), flags)
            .await
    }

    /// Starts a client and logs it in through another replica than the previous step used.
    pub async fn join_with(
        &mut self,
        program: Program,
        options: &ClientOptions,
        flags: &str,
    ) -> Result<Tailscaled> {
        self.route_to_next().await?;
        let client = Tailscaled::start(program, options).await?;
        client
            .up(&format!("--auth-key={} {flags}", options.auth_key))
            .await?;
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
        self.administer(&format!("policy set -f {}", file.display()))
            .await
            .map(drop)
    }

    /// Creates a pre-auth key with these flags of `preauthkeys create`.
    pub async fn create_key(&mut self, flags: &str) -> Result<String> {
        let made = self
            .administer(&format!("preauthkeys create {flags}"))
            .await?;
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
        self.administer(&format!("backup create {}", file.display()))
            .await?;
        let running: Vec<_> = self.cluster.running().map(|(index, _)| index).collect();
        for index in running {
            self.cluster.kill(index).await?;
        }
        self.cluster.restore(0, &file).await
    }

    /// Ends the balancer, so that clients reach only the relays.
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

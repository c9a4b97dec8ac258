//! Three replicas behind a balancer, and the clients that join them.

use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context as _, Result};
use hydrascale_chaos_tests::Context;
use hydrascale_chaos_tests::balancer::Balancer;
use hydrascale_chaos_tests::clients::{ClientOptions, Tailscaled};
use hydrascale_chaos_tests::cluster::{Cluster, Options};
use hydrascale_chaos_tests::program::{Program, is_tailscale_at_least};
use serde_json::Value;

/// User id of the next client. No id is used twice, because routing rules outlast their scenario.
static NEXT_USER: AtomicU32 = AtomicU32::new(2001);

pub(crate) struct Tailnet {
    pub(crate) cluster: Cluster,
    balancer: Balancer,
    context: Context,
    control_url: String,
    /// Reusable key of the user `alice`.
    auth_key: String,
    /// Number of steps so far; it selects the replica of the next one.
    steps: usize,
}

impl Tailnet {
    pub(crate) async fn start(context: &Context) -> Result<Self> {
        Self::start_with(context, Options::default()).await
    }

    pub(crate) async fn start_with(context: &Context, options: Options) -> Result<Self> {
        let options = Options {
            // Without one, clients up to 1.94 resolve no names in userspace mode.
            global_nameserver: true,
            trusted_relays: options.trusted_relays || !is_tailscale_at_least(82),
            ..options
        };
        let cluster = Cluster::start_with(context, 3, options).await?;
        let balancer = Balancer::start_with(context, options.tls).await?;
        balancer.wait_checked().await?;
        Ok(Self {
            auth_key: cluster.create_auth_key("alice").await?,
            cluster,
            balancer,
            context: context.clone(),
            control_url: options.tls.url(),
            steps: 0,
        })
    }

    /// Returns the options of a new client of `alice`.
    pub(crate) fn client(&self, hostname: &str) -> ClientOptions {
        ClientOptions {
            hostname: hostname.to_owned(),
            control_url: self.control_url.clone(),
            auth_key: self.auth_key.clone(),
            user: NEXT_USER.fetch_add(1, Ordering::Relaxed),
            scratch: self.context.scratch().to_owned(),
        }
    }

    /// Starts a client of the version under test and logs it in with these flags of `tailscale up`.
    pub(crate) async fn join(&mut self, hostname: &str, flags: &str) -> Result<Tailscaled> {
        self.join_with(Program::Tailscale, &self.client(hostname), flags)
            .await
    }

    /// Starts a client and logs it in through another replica than that of the previous step.
    pub(crate) async fn join_with(
        &mut self,
        program: Program,
        options: &ClientOptions,
        flags: &str,
    ) -> Result<Tailscaled> {
        let replica = self.next_replica();
        self.balancer.route_to(|index| index == replica).await?;
        let client = Tailscaled::start(program, options).await?;
        client
            .up(&format!("--auth-key={} {flags}", options.auth_key))
            .await?;
        self.balancer.route_to(|_| true).await?;
        Ok(client)
    }

    /// Runs a command of an administrator on another replica than that of the previous step.
    pub(crate) async fn administer(&mut self, line: &str) -> Result<Value> {
        let words: Vec<_> = line.split(' ').collect();
        let replica = self.next_replica();
        self.cluster.retry_command(replica, &words).await
    }

    /// Replaces the policy.
    pub(crate) async fn set_policy(&mut self, policy: &Value) -> Result<()> {
        let file = self.context.scratch().join("policy.json");
        std::fs::write(&file, policy.to_string())?;
        self.administer(&format!("policy set -f {}", file.display()))
            .await
            .map(drop)
    }

    /// Creates a pre-auth key with these flags of `preauthkeys create`.
    pub(crate) async fn create_key(&mut self, flags: &str) -> Result<String> {
        let made = self
            .administer(&format!("preauthkeys create {flags}"))
            .await?;
        Ok(made["key"].as_str().context("there is no key")?.to_owned())
    }

    /// Kills the leader and waits for the next one.
    pub(crate) async fn kill_leader(&mut self) -> Result<()> {
        let leader = self.cluster.leader().await?;
        self.cluster.kill(leader).await?;
        self.cluster.leader().await.map(drop)
    }

    /// Creates a backup, kills all replicas, and restores the first one from the backup.
    pub(crate) async fn restore_from_backup(&mut self) -> Result<()> {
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
    pub(crate) fn without_balancer(self) -> Cluster {
        self.cluster
    }

    fn next_replica(&mut self) -> usize {
        let running: Vec<_> = self.cluster.running().map(|(index, _)| index).collect();
        let replica = running[self.steps % running.len()];
        self.steps += 1;
        replica
    }
}

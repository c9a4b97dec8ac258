//! Hosts with official clients in TUN mode, and agents beside them.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::clients::{ClientOptions, Tailscaled};
use hydrascale_kit::cluster::Options;
use hydrascale_kit::log::Mark;
use hydrascale_kit::network::sites::{A, Host, Network};
use hydrascale_kit::process::Process;
use hydrascale_kit::program::Program;
use hydrascale_kit::tailnet::Tailnet;
use hydrascale_kit::{Context, wait};
use serde_json::Value;
use tokio::process::Command;

use super::traffic;

pub(super) const LIMIT: Duration = Duration::from_secs(90);

pub(super) struct Site {
    pub(super) tailnet: Tailnet,
    pub(super) network: Network,
}

impl Site {
    pub(super) async fn start(context: &Context, policy: &Value) -> Result<Self> {
        let network = Network::start(context)?;
        let options = Options { sites: &[A; 3], ..Options::default() };
        network.add_replicas(options.sites)?;
        let mut tailnet = Tailnet::start_with(context, options).await?;
        tailnet.administer("users create bob").await?;
        tailnet.set_policy(policy).await?;
        Ok(Self { tailnet, network })
    }

    /// Returns the options of a client on a new host. `owner` are flags of `preauthkeys create`.
    pub(super) async fn client(&mut self, name: &str, owner: &str) -> Result<ClientOptions> {
        let auth_key = self.tailnet.create_key(owner).await?;
        let options = ClientOptions { auth_key, ..self.tailnet.client(name) };
        Ok(options.with_tun(&self.network.add_server(A)?))
    }

    /// Returns the rows of `connections list` with these flags.
    pub(super) async fn connections(&mut self, flags: &str) -> Result<Vec<Value>> {
        let found = self.tailnet.administer(format!("connections list {flags}").trim()).await?;
        found["rows"].as_array().cloned().with_context(|| format!("no rows in {found}"))
    }

    /// Waits until `connections status` has an agent of which `holds` is true, and returns it.
    pub(super) async fn expect_agent(
        &mut self,
        node: &str,
        holds: impl Fn(&Value) -> bool,
    ) -> Result<Value> {
        wait::until_ok(&format!("the status of the agent of {node}"), LIMIT, async || {
            let status = self.tailnet.administer("connections status").await?;
            let mut agents = status["agents"].as_array().into_iter().flatten();
            let agent = agents.find(|agent| agent["node"] == node && holds(agent));
            agent.cloned().with_context(|| status.to_string())
        })
        .await
    }
}

pub(super) struct Node {
    pub(super) client: Tailscaled,
    pub(super) host: Host,
    pub(super) ipv4: IpAddr,
    pub(super) ipv6: IpAddr,
}

impl Node {
    pub(super) async fn join(options: &ClientOptions, flags: &str) -> Result<Self> {
        let flags = format!("--accept-dns=false {flags}");
        let client = Tailscaled::join_with(Program::Tailscale, options, &flags).await?;
        let addresses = client.status().await?["TailscaleIPs"].take();
        let [ipv4, ipv6] = serde_json::from_value(addresses)?;
        Ok(Self { client, host: options.host.clone().context("no host")?, ipv4, ipv6 })
    }

    /// Waits until a connection from this node's address in the tailnet reaches `to`.
    pub(super) async fn reach(&self, to: IpAddr) -> Result<()> {
        let what = format!("{} reaches {to}", self.client.hostname());
        wait::until_ok(&what, LIMIT, async || {
            let source = traffic::probe(&self.host, to).await?;
            ensure!([self.ipv4, self.ipv6].contains(&source), "from {source}");
            Ok(())
        })
        .await
    }

    /// Returns the command of an agent whose only capabilities are these, as in `+net_admin`.
    pub(super) fn agent_command(&self, capability: &str, interval: &str) -> Command {
        let home = self.client.home();
        let mut command = self.host.command("setpriv");
        command
            .arg(format!("--bounding-set=-all,{capability}"))
            .arg(Program::Server.path())
            .args(["agent", "--interval", interval, "--tailscaled-socket"])
            .arg(home.join("tailscaled.sock"))
            .arg("--state-dir")
            .arg(home.join("agent"));
        command
    }

    /// Starts an agent with the rights of its systemd unit, or with none in userspace mode.
    pub(super) async fn start_agent(&self, interval: &str) -> Result<Process> {
        let has_tun = self.client.status().await?["TUN"] == true;
        let command = self.agent_command(if has_tun { "+net_admin" } else { "-all" }, interval);
        let log = self.client.home().with_extension("agent.log");
        let agent = Process::start("agent", command, &log)?;
        expect_line(&agent, "agent started").await?;
        Ok(agent)
    }
}

pub(super) async fn expect_line(agent: &Process, text: &str) -> Result<()> {
    agent.log().wait_for(text, Mark::START, LIMIT, |line| line.contains(text)).await.map(drop)
}

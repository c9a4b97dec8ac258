//! The official client: `tailscaled`, by default in userspace mode, controlled by the `tailscale`
//! command and observed through its LocalAPI.

use std::{
    net::IpAddr,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use reqwest::Method;
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};

use super::{ClientOptions, LocalApi, go_log::registered, start_embedded};
use crate::cluster::sum_of;
use crate::log::{Log, Mark};
use crate::network::address::ACME_ADDRESS;
use crate::process::Process;
use crate::program::Program;
use crate::wait;
use crate::web::{self, Route};

/// Time limit for a command that must succeed.
const COMMAND_LIMIT: Duration = Duration::from_secs(60);
/// Time limit for one attempt of a command that is repeated.
const ATTEMPT_LIMIT: Duration = Duration::from_secs(10);
/// Time limit for one ping that is repeated.
const PING_LIMIT: Duration = Duration::from_secs(1);
/// Pause between two attempts.
const PAUSE: Duration = Duration::from_millis(200);
/// Option for the socket of the daemon, relative to its home directory.
const SOCKET: &str = "--socket=tailscaled.sock";
/// The WireGuard port is this plus the user id: as with an installed client, it is the same
/// after a restart.
const PORT_BASE: u32 = 20_000;
const REBUILDS: &str = "controlclient_map_response_handled_full_rebuild";

/// Running `tailscaled`, or the tsnet program, which has the same LocalAPI and log.
pub struct Tailscaled {
    process: Process,
    program: Program,
    options: ClientOptions,
    home: PathBuf,
    /// Position in the log after the login of [`Self::join`].
    joined: Mark,
}

impl Tailscaled {
    /// Starts the daemon of the version under test, and logs it in with the pre-auth key.
    pub async fn join(options: &ClientOptions) -> Result<Self> {
        Self::join_with(Program::Tailscale, options, "").await
    }

    /// Like [`Self::join`], with the version that `program` selects and these flags of `tailscale up`.
    pub async fn join_with(program: Program, options: &ClientOptions, flags: &str) -> Result<Self> {
        // By default the daemon drops repeated log lines, which scenarios count.
        let variables = [("TS_DEBUG_LOG_RATE", "all")];
        let mut client = Self::start_with(program, options, &variables).await?;
        let flags = format!("--auth-key={} {flags}", options.auth_key);
        client.up(&flags).await?;
        client.joined = client.log().mark();
        Ok(client)
    }

    /// Starts the tsnet program and waits until it has logged in.
    pub async fn join_tsnet(options: &ClientOptions) -> Result<Self> {
        let mut client = Self {
            process: start_embedded(Program::Tsnet, options, &[])?,
            program: Program::Tailscale,
            options: options.clone(),
            home: options.make_home()?,
            joined: Mark::START,
        };
        client.expect_state("Running").await?;
        client.joined = client.log().mark();
        Ok(client)
    }

    /// Starts the daemon of the version that `program` selects, without logging it in.
    pub async fn start(program: Program, options: &ClientOptions) -> Result<Self> {
        Self::start_with(program, options, &[]).await
    }

    /// Like [`Self::start`], with these environment variables.
    pub async fn start_with(
        program: Program,
        options: &ClientOptions,
        variables: &[(&str, &str)],
    ) -> Result<Self> {
        let home = options.make_home()?;
        let mut command = options.command(&program.path().join("tailscaled"), &home);
        let device = if options.has_tun { "tailscale0" } else { "userspace-networking" };
        command
            .args(["--tun", device, "--verbose=1", SOCKET])
            // It needs no program, unlike iptables.
            .env("TS_DEBUG_FIREWALL_MODE", "nftables")
            .arg(format!("--port={}", PORT_BASE + options.user))
            .arg(format!("--socks5-server={}", proxy_address(options)))
            .env("TS_DEBUG_ACME_DIRECTORY_URL", format!("https://{ACME_ADDRESS}/dir"))
            .envs(variables.iter().copied())
            .arg("--statedir")
            .arg(&home);
        // In place of the file in /etc, which all clients would read.
        let policy = home.join("syspolicy.json");
        if policy.exists() {
            command.arg("--syspolicy-file").arg(policy);
        }
        let client = Self {
            process: Process::start(&options.hostname, command, &options.log_file())?,
            program,
            options: options.clone(),
            home,
            joined: Mark::START,
        };
        client.expect_status("BackendState").await?;
        Ok(client)
    }

    /// Kills the daemon and starts `program` with the same state.
    pub async fn restart(mut self, program: Program) -> Result<Self> {
        self.process.kill().await?;
        Self::start(program, &self.options).await
    }

    /// Kills the daemon and starts it with the same state, but without its stored netmap.
    pub async fn restart_without_netmap(mut self) -> Result<Self> {
        self.process.kill().await?;
        Self::start_with(self.program, &self.options, &[("TS_USE_CACHED_NETMAP", "0")]).await
    }

    /// Runs `tailscale up` with the control URL, the host name and these flags.
    pub async fn up(&self, flags: &str) -> Result<()> {
        let ClientOptions { hostname, control_url, .. } = &self.options;
        let line = format!("up --login-server={control_url} --hostname={hostname} {flags}");
        self.run(&line).await.map(drop)
    }

    /// Starts a login without a key and returns its link. The daemon completes the login by itself.
    pub async fn begin_login(&self, flags: &str) -> Result<String> {
        let status: Value = tokio::select! {
            ended = self.up(flags) => bail!("`tailscale up` ended without a login: {ended:?}"),
            status = self.expect_status("\"AuthURL\": \"http") => serde_json::from_str(&status?)?,
        };
        Ok(status["AuthURL"].as_str().unwrap_or_default().to_owned())
    }

    /// Waits until the client is in this state (`ipn.State`), such as `Running`.
    pub async fn expect_state(&self, state: &str) -> Result<()> {
        let field = format!("\"BackendState\": \"{state}\"");
        self.expect_status(&field).await.map(drop)
    }

    /// Waits until the status, as `tailscale status --json` prints it, contains `text`. Returns it.
    pub async fn expect_status(&self, text: &str) -> Result<String> {
        let what = format!("the status of {} contains {text:?}", self.hostname());
        wait::until_ok(&what, COMMAND_LIMIT, async || {
            let status = format!("{:#}", self.status().await?);
            ensure!(status.contains(text), "{status}");
            Ok(status)
        })
        .await
    }

    /// Runs `tailscale` with the words of `line` and returns its output.
    pub async fn run(&self, line: &str) -> Result<String> {
        self.run_within(line, COMMAND_LIMIT).await
    }

    /// Repeats a command until it succeeds and its output contains `text`. Returns the output.
    pub async fn expect(&self, line: &str, text: &str) -> Result<String> {
        let deadline = Instant::now() + COMMAND_LIMIT;
        loop {
            let last = match self.run_within(line, ATTEMPT_LIMIT).await {
                Ok(output) if output.contains(text) => return Ok(output),
                Ok(output) => output,
                Err(error) => format!("{error:#}"),
            };
            let name = self.hostname();
            ensure!(
                Instant::now() < deadline,
                "{name}: no {text:?} from `tailscale {line}`: {last}"
            );
            sleep(PAUSE).await;
        }
    }

    async fn run_within(&self, line: &str, limit: Duration) -> Result<String> {
        let what = format!("{}: `tailscale {line}`", self.hostname());
        let program = self.program.path().join("tailscale");
        let mut child = self
            .options
            .command(&program, &self.home)
            .arg(SOCKET)
            // For `tailscale id-token`.
            .env("TAILSCALE_USE_WIP_CODE", "1")
            .args(line.split_whitespace())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        // `tailscale nc` ends with its input.
        let _open_input = child.stdin.take();
        let done = timeout(limit, child.wait_with_output())
            .await
            .with_context(|| format!("{what} has not ended after {limit:?}"))??;
        let output = String::from_utf8_lossy(&done.stdout);
        let errors = String::from_utf8_lossy(&done.stderr);
        ensure!(done.status.success(), "{what} failed: {output}{errors}");
        Ok(output.into_owned())
    }

    /// Returns the LocalAPI.
    pub fn local_api(&self) -> LocalApi {
        LocalApi(self.home.join("tailscaled.sock"))
    }

    async fn get(&self, path: &str) -> Result<String> {
        let api = self.local_api();
        api.call(Method::GET, path, "", COMMAND_LIMIT).await
    }

    /// Returns the status (`ipnstate.Status`).
    pub async fn status(&self) -> Result<Value> {
        Ok(serde_json::from_str(&self.get("status").await?)?)
    }

    /// Returns the DERP map (`tailcfg.DERPMap`); null if the client has none.
    pub async fn derp_map(&self) -> Result<Value> {
        Ok(serde_json::from_str(&self.get("derpmap").await?)?)
    }

    /// Returns the status of the peer whose DNS name starts with `name` (`ipnstate.PeerStatus`).
    pub async fn peer(&self, name: &str) -> Result<Value> {
        let status = self.status().await?;
        let label = format!("{name}.");
        let mut peers = status["Peer"].as_object().into_iter().flatten();
        let has_name = |peer: &Value| Some(peer["DNSName"].as_str()?.starts_with(&label));
        let found = peers.find(|(_, peer)| has_name(peer) == Some(true));
        let (_, peer) = found.with_context(|| format!("{} has no peer {name}", self.hostname()))?;
        Ok(peer.clone())
    }

    /// Returns how often the client has rebuilt its whole netmap instead of applying a delta.
    pub async fn rebuilds(&self) -> Result<f64> {
        let rebuilds = sum_of(&self.get("metrics").await?, REBUILDS);
        // The full map counts too.
        ensure!(rebuilds > 0.0, "the client does not count {REBUILDS}");
        Ok(rebuilds)
    }

    /// Waits until `peer`, a name or an address, answers a ping through the WireGuard tunnel.
    pub async fn reach(&self, peer: &str) -> Result<()> {
        let peer = peer.trim();
        let what = format!("{} reaches {peer}", self.hostname());
        wait::until_ok(&what, COMMAND_LIMIT, async || {
            if peer.parse::<IpAddr>().is_ok() {
                return self.send_ping("TSMP", peer, PING_LIMIT).await;
            }
            let peer = self.peer(peer).await?;
            let address = peer["TailscaleIPs"][0].as_str().context("no address")?;
            self.send_ping("TSMP", address, PING_LIMIT).await
        })
        .await
    }

    /// Returns true if `address` answers one ping through the tunnel and the packet filter within
    /// `limit`.
    pub async fn ping(&self, address: &str, limit: Duration) -> bool {
        self.send_ping("ICMP", address, limit).await.is_ok()
    }

    async fn send_ping(&self, kind: &str, address: &str, limit: Duration) -> Result<()> {
        let api = self.local_api();
        let path = format!("ping?ip={address}&type={kind}");
        let result: Value = serde_json::from_str(&api.call(Method::POST, &path, "", limit).await?)?;
        ensure!(result["NodeIP"] == address, "{result}");
        Ok(())
    }

    /// Returns the route to the web server of `peer`.
    pub fn route(&self, peer: &str) -> Route {
        Route { from: self.local_api(), peer: peer.to_owned(), port: web::PORT }
    }

    /// Waits until the web server of `peer` answers over a direct path. Clients look for such a path
    /// only while there is traffic.
    pub async fn reach_directly(&self, peer: &str) -> Result<()> {
        let what = format!("{} has a direct path to {peer}", self.hostname());
        wait::until_ok(&what, COMMAND_LIMIT, async || {
            self.route(peer).get(ATTEMPT_LIMIT).await?;
            let peer = self.peer(peer).await?;
            let address = peer["CurAddr"].as_str();
            ensure!(address.is_some_and(|address| !address.is_empty()), "{peer}");
            Ok(())
        })
        .await
    }

    /// Checks that the client has not registered since it joined.
    pub fn check_registered_once(&self) -> Result<()> {
        let name = self.hostname();
        let again = self.log().lines_since(self.joined, registered);
        ensure!(again.is_empty(), "{name} registered again: {again:?}");
        Ok(())
    }

    /// Waits until the client's resolver answers `name` with `address`.
    pub async fn resolve(&self, name: &str, address: &str) -> Result<()> {
        let kind = if address.contains(':') { "AAAA" } else { "A" };
        self.expect(&format!("dns query {name} {kind}"), address.trim()).await.map(drop)
    }

    /// Returns the id of the node.
    pub async fn id(&self) -> Result<String> {
        let status = self.status().await?;
        Ok(status["Self"]["ID"].as_str().context("the node has no id")?.to_owned())
    }

    /// Returns the host name.
    pub fn hostname(&self) -> &str {
        &self.options.hostname
    }

    /// Returns the user id of the process.
    pub const fn user(&self) -> u32 {
        self.options.user
    }

    /// Returns the log of the daemon.
    pub const fn log(&self) -> &Log {
        self.process.log()
    }

    /// Returns the URL of the proxy through which programs reach the peers of this client.
    pub fn proxy_url(&self) -> String {
        format!("socks5h://{}", proxy_address(&self.options))
    }

    /// Returns the home directory, which is the working directory of commands.
    pub fn home(&self) -> &Path {
        &self.home
    }

    /// Returns the process of the daemon.
    pub const fn process(&self) -> &Process {
        &self.process
    }
}

fn proxy_address(options: &ClientOptions) -> String {
    format!("127.0.0.1:{}", PORT_BASE + options.user)
}

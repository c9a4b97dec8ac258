//! The official client: `tailscaled` in userspace mode, controlled by the `tailscale` command.

use std::{
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use reqwest::Method;
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};

use super::options::ClientOptions;
use crate::{
    address::ACME_ADDRESS,
    cluster::sum_of,
    http::{self, Endpoint},
    process::Process,
    program::Program,
};

/// Time limit for a command that must succeed.
const COMMAND_LIMIT: Duration = Duration::from_secs(60);
/// Time limit for one attempt of a command that is repeated.
const ATTEMPT_LIMIT: Duration = Duration::from_secs(10);
/// Pause between two attempts.
const PAUSE: Duration = Duration::from_millis(200);
/// Option for the socket of the daemon, relative to its home folder.
const SOCKET: &str = "--socket=tailscaled.sock";
/// The WireGuard port is this plus the user id: as with an installed client, it is the same
/// after a restart.
const PORT_BASE: u32 = 20_000;
const REBUILDS: &str = "controlclient_map_response_handled_full_rebuild";

/// Running `tailscaled`.
pub struct Tailscaled {
    process: Process,
    program: Program,
    options: ClientOptions,
    home: PathBuf,
}

impl Tailscaled {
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
        command
            .args(["--tun=userspace-networking", "--verbose=1", SOCKET])
            .arg(format!("--port={}", PORT_BASE + options.user))
            .arg(format!("--socks5-server={}", proxy_address(options)))
            .env(
                "TS_DEBUG_ACME_DIRECTORY_URL",
                format!("https://{ACME_ADDRESS}/dir"),
            )
            .envs(variables.iter().copied())
            .arg("--statedir")
            .arg(&home);
        let client = Self {
            process: Process::start(&options.hostname, command, &options.log_file())?,
            program,
            options: options.clone(),
            home,
        };
        client.expect("status --json", "BackendState").await?;
        Ok(client)
    }

    /// Kills the daemon and starts `program` with the same state.
    pub async fn restart(mut self, program: Program) -> Result<Self> {
        self.process.kill().await?;
        Self::start(program, &self.options).await
    }

    /// Runs `tailscale up` with the control URL, the host name and these flags.
    pub async fn up(&self, flags: &str) -> Result<()> {
        let ClientOptions {
            hostname,
            control_url,
            ..
        } = &self.options;
        let line = format!("up --login-server={control_url} --hostname={hostname} {flags}");
        self.run(&line).await.map(drop)
    }

    /// Starts a login without a key and returns its link. The daemon completes the login by itself.
    pub async fn begin_login(&self, flags: &str) -> Result<String> {
        let status: Value = tokio::select! {
            ended = self.up(flags) => bail!("`tailscale up` ended without a login: {ended:?}"),
            status = self.expect("status --json", "\"AuthURL\": \"http") => serde_json::from_str(&status?)?,
        };
        Ok(status["AuthURL"].as_str().unwrap_or_default().to_owned())
    }

    /// Waits until the client is in this state (`ipn.State`), such as `Running`.
    pub async fn expect_state(&self, state: &str) -> Result<()> {
        let field = format!("\"BackendState\": \"{state}\"");
        self.expect("status --json", &field).await.map(drop)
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
        let done = timeout(limit, child.wait_with_output()).await;
        let done = done.with_context(|| format!("{what} has not ended after {limit:?}"))??;
        let output = String::from_utf8_lossy(&done.stdout);
        let errors = String::from_utf8_lossy(&done.stderr);
        ensure!(done.status.success(), "{what} failed: {output}{errors}");
        Ok(output.into_owned())
    }

    /// Returns the output of `tailscale status --json` (`ipnstate.Status`).
    pub async fn status(&self) -> Result<Value> {
        Ok(serde_json::from_str(&self.run("status --json").await?)?)
    }

    /// Returns how often the client has rebuilt its whole netmap instead of applying a delta.
    pub async fn rebuilds(&self) -> Result<f64> {
        let rebuilds = sum_of(&self.run("debug metrics").await?, REBUILDS);
        // The full map counts too.
        ensure!(rebuilds > 0.0, "the client does not count {REBUILDS}");
        Ok(rebuilds)
    }

    /// Waits until `peer` answers a ping through the WireGuard tunnel.
    pub async fn reach(&self, peer: &str) -> Result<()> {
        let ping = format!("ping --tsmp --c=1 --timeout=1s {peer}");
        self.expect(&ping, "pong from").await.map(drop)
    }

    /// Returns true if `address` answers one ping through the tunnel and the packet filter within
    /// `limit`. It uses the LocalAPI, which is cheaper than a process for each ping.
    pub async fn ping(&self, address: &str, limit: Duration) -> bool {
        let local = Endpoint::Local(self.home.join("tailscaled.sock"));
        let path = format!("/localapi/v0/ping?ip={address}&type=ICMP");
        let result = async {
            let request = local.request(Method::POST, &path, limit).ok()?;
            let answer = http::send(request.header("Host", "local-tailscaled.sock")).await;
            serde_json::from_str::<Value>(&answer.ok()?.body).ok()
        };
        result
            .await
            .is_some_and(|result| result["NodeIP"] == address)
    }

    /// Waits until the client's resolver answers `name` with `address`.
    pub async fn resolve(&self, name: &str, address: &str) -> Result<()> {
        let kind = if address.contains(':') { "AAAA" } else { "A" };
        self.expect(&format!("dns query {name} {kind}"), address.trim())
            .await
            .map(drop)
    }

    /// Returns the id of the node.
    pub async fn id(&self) -> Result<String> {
        let status = self.status().await?;
        Ok(status["Self"]["ID"]
            .as_str()
            .context("the node has no id")?
            .to_owned())
    }

    /// Returns the host name.
    pub fn hostname(&self) -> &str {
        &self.options.hostname
    }

    /// Returns the URL of the proxy through which programs reach the peers of this client.
    pub fn proxy_url(&self) -> String {
        format!("socks5h://{}", proxy_address(&self.options))
    }

    /// Returns the home folder, which is the working directory of commands.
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

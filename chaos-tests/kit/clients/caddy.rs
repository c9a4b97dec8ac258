//! Caddy with an embedded official client: one node that serves HTTP on its tailnet address and
//! proxies local requests to peers.

use std::{
    fmt::Write as _,
    fs,
    net::{Ipv4Addr, SocketAddr},
    time::Duration,
};

use anyhow::{Context as _, Result};

use super::options::ClientOptions;
use crate::{
    http,
    log::{Log, Mark},
    process::Process,
    program::Program,
    wait,
};

/// Time limit to join the tailnet. It usually takes a second; the rest is a reserve for a slow test
/// machine.
const UP_LIMIT: Duration = Duration::from_secs(30);
/// Time limit for one request. The first one over a relay takes seconds because of the client's own
/// timers.
const REQUEST_LIMIT: Duration = Duration::from_secs(10);

/// Second HTTP port of each node. Its server closes every connection after the response, so that
/// every request opens a new connection.
pub const SINGLE_PORT: u16 = 81;

/// Running Caddy client.
pub struct Caddy {
    process: Process,
    options: ClientOptions,
    ports: Vec<(String, u16)>,
}

impl Caddy {
    /// Starts the client. Each entry of `dials` is a peer, as `name` or `name:port` (default port
    /// 80), and the local port that is proxied to its HTTP server.
    pub fn start(options: &ClientOptions, dials: &[(&str, u16)]) -> Result<Self> {
        let home = options.make_home()?;
        let config = home.join("Caddyfile");
        fs::write(
            &config,
            configuration(options, &home.join("state").display(), dials),
        )?;
        let mut command = options.command(&Program::Caddy.path(), &home);
        command.arg("run").arg("--config").arg(&config);
        let process = Process::start(&options.hostname, command, &options.log_file())?;
        let ports = dials
            .iter()
            .map(|(peer, port)| ((*peer).to_owned(), *port))
            .collect();
        Ok(Self {
            process,
            options: options.clone(),
            ports,
        })
    }

    /// Waits until the node has joined the tailnet.
    pub async fn wait_up(&self) -> Result<()> {
        let running = |line: &str| line.contains("-> Running");
        self.log()
            .wait_for(
                "the Caddy client is in state Running",
                Mark::START,
                UP_LIMIT,
                running,
            )
            .await
            .map(drop)
    }

    /// Returns the log of the process.
    pub const fn log(&self) -> &Log {
        self.process.log()
    }

    /// Returns the process, to send it signals.
    pub const fn process(&mut self) -> &mut Process {
        &mut self.process
    }

    /// Returns the host name.
    pub fn hostname(&self) -> &str {
        &self.options.hostname
    }

    /// Returns the local address that is proxied to `peer`'s HTTP server.
    pub fn address_of(&self, peer: &str) -> Result<SocketAddr> {
        let port = self
            .ports
            .iter()
            .find(|(name, _)| name == peer)
            .map(|(_, port)| *port);
        let port = port.with_context(|| {
            format!("client {} was started without peer {peer}", self.hostname())
        })?;
        Ok(SocketAddr::from((Ipv4Addr::LOCALHOST, port)))
    }

    /// Sends requests to `peer` through the tailnet until one is answered. Returns the time that
    /// this took.
    pub async fn reach(&self, peer: &str, limit: Duration) -> Result<Duration> {
        reach(self.hostname(), self.address_of(peer)?, peer, limit).await
    }
}

/// Sends requests to a local address until `peer`'s greeting arrives.
pub(super) async fn reach(
    who: &str,
    address: SocketAddr,
    peer: &str,
    limit: Duration,
) -> Result<Duration> {
    let greeting = greeting(peer);
    let what = format!("{who} gets a response from {peer}");
    let mut last = String::new();
    let asked = wait::until(&what, limit, async || {
        match http::get(address, "/", REQUEST_LIMIT).await {
            Ok(answer) if answer.status == 200 && answer.body.contains(&greeting) => Some(()),
            Ok(answer) => {
                last = format!("status {}: {}", answer.status, answer.body);
                None
            }
            Err(error) => {
                last = format!("{error:#}");
                None
            }
        }
    });
    let ((), took) = asked
        .await
        .with_context(|| format!("last response: {last}"))?;
    Ok(took)
}

/// Returns the response body of a node's HTTP server, which identifies the node.
fn greeting(hostname: &str) -> String {
    format!("this is {hostname}")
}

fn configuration(
    options: &ClientOptions,
    state: &impl std::fmt::Display,
    dials: &[(&str, u16)],
) -> String {
    let ClientOptions {
        hostname,
        control_url,
        auth_key,
        ..
    } = options;
    let mut text = format!(
        "{{
\tadmin off
\tauto_https off
\tdebug
\ttailscale {{
\t\tcontrol_url {control_url}
\t\tauth_key {auth_key}
\t\tstate_dir {state}
\t\t{hostname} {{
\t\t\thostname {hostname}
\t\t}}
\t}}
}}
:80 {{
\tbind tailscale/{hostname}
\trespond \"{greeting}\"
}}
:{SINGLE_PORT} {{
\tbind tailscale/{hostname}
\theader Connection close
\trespond \"{greeting}\"
}}
",
        greeting = greeting(hostname)
    );
    for (peer, port) in dials {
        let server = match peer.contains(':') {
            true => (*peer).to_owned(),
            false => format!("{peer}:80"),
        };
        // Writing to a string cannot fail.
        let _ = write!(
            text,
            ":{port} {{
\tbind 127.0.0.1
\treverse_proxy http://{server} {{
\t\ttransport tailscale {hostname}
\t}}
}}
"
        );
    }
    text
}

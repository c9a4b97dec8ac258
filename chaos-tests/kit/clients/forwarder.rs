//! Official client as a TCP forwarder: a local port leads to the HTTP server of one peer.

use std::{
    net::{Ipv4Addr, SocketAddr},
    time::Duration,
};

use anyhow::{Context as _, Result};
use serde_json::json;
use tokio::io::AsyncWriteExt as _;

use super::{caddy, options::ClientOptions};
use crate::{
    log::{Log, Mark},
    process::Process,
    program::Program,
};

const START_LIMIT: Duration = Duration::from_secs(30);

/// Running forwarder.
pub struct Forwarder {
    process: Process,
    program: Program,
    options: ClientOptions,
    peer: String,
    port: u16,
}

impl Forwarder {
    /// Starts the client and forwards the local `port` to `peer`. `program` selects the client
    /// version.
    pub async fn start(
        program: Program,
        options: &ClientOptions,
        peer: &str,
        port: u16,
    ) -> Result<Self> {
        let home = options.make_home()?;
        let command = options.command(&program.path(), &home);
        let mut process = Process::start(&options.hostname, command, &options.log_file())?;
        let order = json!({
            "action": "start",
            "auth_key": options.auth_key,
            "hostname": options.hostname,
            "control_url": options.control_url,
            "local_port": port,
            "remote_host": peer,
            "remote_port": 80,
        });
        let stdin = process
            .stdin()
            .context("the forwarder process has no stdin")?;
        stdin.write_all(format!("{order}\n").as_bytes()).await?;
        stdin.flush().await?;
        let taken = |line: &str| line.starts_with('{') && line.contains("\"success\":true");
        process
            .log()
            .wait_for(
                "the forwarder accepts its start command",
                Mark::START,
                START_LIMIT,
                taken,
            )
            .await?;
        Ok(Self {
            process,
            program,
            options: options.clone(),
            peer: peer.to_owned(),
            port,
        })
    }

    /// Restarts the same node to forward to `peer`. A process accepts only one start command.
    pub async fn switch_peer(mut self, peer: &str) -> Result<Self> {
        self.process.kill().await?;
        Self::start(self.program, &self.options, peer, self.port).await
    }

    /// Returns the host name.
    pub fn hostname(&self) -> &str {
        &self.options.hostname
    }

    /// Returns the peer that the local port is forwarded to.
    pub fn peer(&self) -> &str {
        &self.peer
    }

    /// Returns the log of the process.
    pub const fn log(&self) -> &Log {
        self.process.log()
    }

    /// Returns the local address that is forwarded to the peer.
    pub fn address(&self) -> SocketAddr {
        SocketAddr::from((Ipv4Addr::LOCALHOST, self.port))
    }

    /// Sends requests to the peer through the tailnet until one is answered. Returns the time that
    /// this took.
    pub async fn reach(&self, limit: Duration) -> Result<Duration> {
        caddy::reach(self.hostname(), self.address(), &self.peer, limit).await
    }
}

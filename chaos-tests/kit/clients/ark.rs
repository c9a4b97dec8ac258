//! Independent client that is a Python module. `ark_driver.py` runs it and forwards ports.

use std::{fs, net::SocketAddr, path::Path, time::Duration};

use anyhow::{Context as _, Result, bail};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;

use super::{caddy, options::ClientOptions};
use crate::{
    log::{Log, Mark},
    process::Process,
    program::Program,
};

const DRIVER: &str = include_str!("ark_driver.py");
/// Python of the system: any other installation may be unreadable for the client's user.
const PYTHON: &str = "/usr/bin/python3";
const UP_LIMIT: Duration = Duration::from_secs(60);
/// Time limit until the client can forward to a peer that just joined.
const FORWARD_LIMIT: Duration = Duration::from_secs(20);

/// Running ark client.
pub struct Ark {
    process: Process,
    hostname: String,
}

impl Ark {
    /// Starts the client and waits until it has joined the tailnet.
    pub async fn start(options: &ClientOptions) -> Result<Self> {
        let home = options.make_home()?;
        let driver = home.join("driver.py");
        fs::write(&driver, DRIVER)?;
        let order = json!({
            "state": home.join("state"),
            "hostname": options.hostname,
            "control_url": options.control_url,
            "auth_key": options.auth_key,
        });
        let module = Program::Ark.path();
        let modules = module
            .parent()
            .and_then(Path::parent)
            .context("the path of the ark module has no parent folder")?;
        let mut command = options.command(Path::new(PYTHON), &home);
        command
            .arg(&driver)
            .arg(order.to_string())
            .env("PYTHONPATH", modules)
            .env("PYTHONDONTWRITEBYTECODE", "1")
            .env("RUST_LOG", "debug");
        let process = Process::start(&options.hostname, command, &options.log_file())?;
        let up = |line: &str| event(line).is_some_and(|event| event["event"] == "up");
        process
            .log()
            .wait_for(
                "the ark client has joined the tailnet",
                Mark::START,
                UP_LIMIT,
                up,
            )
            .await?;
        Ok(Self {
            process,
            hostname: options.hostname.clone(),
        })
    }

    /// Returns the log of the process.
    pub const fn log(&self) -> &Log {
        self.process.log()
    }

    /// Returns a local address that forwards to `peer`'s HTTP server.
    pub async fn forward(&mut self, peer: &str) -> Result<SocketAddr> {
        let begin = std::time::Instant::now();
        loop {
            let answer = self.order(peer).await?;
            if let Some(address) = answer["address"].as_str() {
                return Ok(address.parse()?);
            }
            if begin.elapsed() >= FORWARD_LIMIT {
                bail!(
                    "client {} cannot forward to {peer}: {answer}",
                    self.hostname
                );
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }

    async fn order(&mut self, peer: &str) -> Result<Value> {
        let mark = self.process.log().mark();
        let stdin = self
            .process
            .stdin()
            .context("the ark process has no stdin")?;
        stdin
            .write_all(format!("{}\n", json!({ "forward": peer })).as_bytes())
            .await?;
        stdin.flush().await?;
        let answered = |line: &str| event(line).is_some_and(|event| event["peer"] == peer);
        let log = self.process.log();
        let line = log
            .wait_for(
                "the ark driver answers the forward request",
                mark,
                FORWARD_LIMIT,
                answered,
            )
            .await?;
        event(&line.text).context("the answer of the ark driver is not JSON")
    }

    /// Sends requests to `peer` through the tailnet until one is answered. Returns the time that
    /// this took.
    pub async fn reach(&mut self, peer: &str, limit: Duration) -> Result<Duration> {
        let address = self.forward(peer).await?;
        caddy::reach(&self.hostname, address, peer, limit).await
    }
}

fn event(line: &str) -> Option<Value> {
    if line.starts_with('{') {
        serde_json::from_str(line).ok()
    } else {
        None
    }
}

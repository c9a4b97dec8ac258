//! Pebble, the test server of Let's Encrypt, as the certificate authority of clients and replicas.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::process::Command;

use crate::log::Mark;
use crate::network::address::{ACME_ADDRESS, CLIENT_PORT, REDIRECT_PORT};
use crate::process::{Process, Signal};
use crate::program::Program;
use crate::{Context, certificate, wait};

const LISTEN: &str = "127.0.0.1:14001";
const MANAGEMENT: &str = "127.0.0.1:14002";
const LIMIT: Duration = Duration::from_secs(60);

/// Settings of Pebble.
#[derive(Clone, Copy, Debug)]
pub struct Settings<'a> {
    /// Address of a name server; `None` for the hosts file.
    pub name_server: Option<&'a str>,
    /// Port of HTTP-01.
    pub http_port: u16,
    /// Lifetime of certificates in the only profile, `test`.
    pub lifetime: Duration,
}

impl<'a> Settings<'a> {
    /// Returns settings that validate at this name server.
    pub fn at(name_server: &'a str) -> Self {
        Self { name_server: Some(name_server), ..Self::default() }
    }
}

impl Default for Settings<'_> {
    fn default() -> Self {
        Self {
            name_server: None,
            http_port: REDIRECT_PORT,
            lifetime: Duration::from_hours(90 * 24),
        }
    }
}

/// Running Pebble at [`LISTEN`], with a proxy at [`ACME_ADDRESS`].
pub struct Pebble {
    context: Context,
    process: Process,
    proxy: Process,
}

impl Pebble {
    /// Pauses or continues Pebble.
    pub async fn signal(&self, signal: Signal) -> Result<()> {
        self.process.signal(signal).await
    }

    /// Returns the times of the log lines that contain `text`.
    pub fn times(&self, text: &str) -> Vec<Instant> {
        let lines = self.process.log().lines_since(Mark::START, |line| line.contains(text));
        lines.iter().map(|line| line.at).collect()
    }

    /// Waits until a log line contains `text`.
    pub async fn wait_for(&self, text: &str) -> Result<()> {
        let look = async || self.times(text).pop();
        wait::until(&format!("Pebble logs {text:?}"), LIMIT, look).await.map(drop)
    }

    /// Restarts the proxy with this rule of HAProxy.
    pub async fn intercept(&mut self, rule: &str) -> Result<()> {
        self.proxy.kill().await?;
        self.proxy = start_proxy(&self.context, rule)?;
        let look = async || TcpStream::connect(ACME_ADDRESS).await.ok();
        wait::until("the proxy listens", LIMIT, look).await.map(drop)
    }

    /// Sets the window in the renewal information of a certificate.
    pub async fn suggest_window(&self, chain: &str, window: &Value) -> Result<()> {
        let response = json!({"suggestedWindow": window}).to_string();
        let body = json!({"Certificate": chain, "ARIResponse": response});
        let file = self.context.scratch().join("window.json");
        fs::write(&file, body.to_string())?;
        let line = format!("--data @{} https://{MANAGEMENT}/set-renewal-info/", file.display());
        curl(&self.context, &line).await.map(drop)
    }
}

/// Starts Pebble. Clients and replicas that start later trust it.
pub async fn start(context: &Context, settings: Settings<'_>) -> Result<Pebble> {
    let scratch = context.scratch();
    certificate::make(scratch, "127.0.0.1")?;
    let config = json!({"pebble": {
        "listenAddress": LISTEN,
        "managementListenAddress": MANAGEMENT,
        "certificate": "tls.crt",
        "privateKey": "tls.key",
        "keyAlgorithm": "ecdsa",
        "httpPort": settings.http_port,
        "tlsPort": CLIENT_PORT,
        "profiles": {"test": {"validityPeriod": settings.lifetime.as_secs()}},
    }});
    fs::write(scratch.join("pebble.json"), config.to_string())?;
    let mut command = Command::new(Program::Pebble.path());
    command
        .current_dir(scratch)
        .arg("-config=pebble.json")
        .args(settings.name_server.map(|server| format!("-dnsserver={server}:53")))
        .env("PEBBLE_VA_NOSLEEP", "1")
        .env("PEBBLE_WFE_NONCEREJECT", "0")
        .env("PEBBLE_AUTHZREUSE", "0");
    let process = Process::start("pebble", command, &scratch.join("pebble.log"))?;
    let proxy = start_proxy(context, "")?;
    let look = async || {
        curl(context, &format!("https://{ACME_ADDRESS}/dir")).await.ok()?;
        curl(context, &format!("https://{MANAGEMENT}/roots/0")).await.ok()
    };
    let (root, _) = wait::until("Pebble answers", LIMIT, look).await?;
    let trusted = scratch.join("tls.crt");
    fs::write(&trusted, fs::read_to_string(&trusted)? + &root)?;
    Ok(Pebble { context: context.clone(), process, proxy })
}

/// Starts a proxy that adds the URL of an order to the response that finalizes it. `tailscaled` polls
/// that URL, which RFC 8555 does not require there and Pebble does not send.
fn start_proxy(context: &Context, rule: &str) -> Result<Process> {
    let scratch = context.scratch();
    let config = format!(
        "\
global
  maxconn 100
listen acme
  mode http
  timeout connect 5s
  timeout client 1m
  timeout server 1m
  bind {ACME_ADDRESS} ssl crt tls.pem
  {rule}
  http-request set-var(txn.order) path,field(3,/) if {{ path_beg /finalize-order/ }}
  acl final var(txn.order) -m found
  http-response set-header Location https://{ACME_ADDRESS}/my-order/%[var(txn.order)] if final
  server pebble {LISTEN} ssl ca-file tls.crt
"
    );
    fs::write(scratch.join("acme.cfg"), config)?;
    let mut command = Command::new(Program::Haproxy.path());
    command.current_dir(scratch).args(["-db", "-f", "acme.cfg"]);
    Process::start("ACME proxy", command, &scratch.join("acme.log"))
}

/// Runs `curl` with the words of `line` and returns the body. It trusts Pebble.
pub async fn curl(context: &Context, line: &str) -> Result<String> {
    let done = Command::new(Program::Curl.path())
        .env_clear()
        .env("CURL_CA_BUNDLE", context.scratch().join("tls.crt"))
        .args(["-q", "-fsS", "--max-time", "30"])
        .args(line.split(' '))
        .output()
        .await?;
    let errors = String::from_utf8_lossy(&done.stderr);
    ensure!(done.status.success(), "`curl {line}` failed: {errors}");
    Ok(String::from_utf8(done.stdout)?)
}

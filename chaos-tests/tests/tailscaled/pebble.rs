//! Pebble, the test server of Let's Encrypt, as the certificate authority of the clients.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use hydrascale_chaos_tests::address::ACME_ADDRESS;
use hydrascale_chaos_tests::process::Process;
use hydrascale_chaos_tests::program::Program;
use hydrascale_chaos_tests::{Context, certificate, wait};
use serde_json::json;
use tokio::process::Command;

const LISTEN: &str = "127.0.0.1:14001";
const MANAGEMENT: &str = "127.0.0.1:14002";

/// Starts Pebble, which validates challenges at `name_server`. Clients that start later trust it.
pub(crate) async fn start(context: &Context, name_server: &str) -> Result<[Process; 2]> {
    let scratch = context.scratch();
    certificate::make(scratch, "127.0.0.1")?;
    let config = json!({"pebble": {
        "listenAddress": LISTEN,
        "managementListenAddress": MANAGEMENT,
        "certificate": "tls.crt",
        "privateKey": "tls.key",
    }});
    fs::write(scratch.join("pebble.json"), config.to_string())?;
    let mut command = Command::new(Program::Pebble.path());
    command
        .current_dir(scratch)
        .arg("-config=pebble.json")
        .arg(format!("-dnsserver={name_server}:53"))
        .env("PEBBLE_VA_NOSLEEP", "1")
        .env("PEBBLE_WFE_NONCEREJECT", "0")
        .env("PEBBLE_AUTHZREUSE", "0");
    let pebble = Process::start("pebble", command, &scratch.join("pebble.log"))?;
    let proxy = start_proxy(context)?;
    let look = async || {
        curl(context, &format!("https://{ACME_ADDRESS}/dir"))
            .await
            .ok()?;
        curl(context, &format!("https://{MANAGEMENT}/roots/0"))
            .await
            .ok()
    };
    let (root, _) = wait::until("Pebble answers", Duration::from_secs(60), look).await?;
    let trusted = scratch.join("tls.crt");
    fs::write(&trusted, fs::read_to_string(&trusted)? + &root)?;
    Ok([pebble, proxy])
}

/// Starts a proxy that adds the URL of an order to the response that finalizes it. The client polls
/// that URL, which RFC 8555 does not require there: Pebble 2.4 sends it, but 2.10 does not.
fn start_proxy(context: &Context) -> Result<Process> {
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
pub(crate) async fn curl(context: &Context, line: &str) -> Result<String> {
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

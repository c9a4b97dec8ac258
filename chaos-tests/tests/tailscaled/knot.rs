//! Knot DNS as the name servers of the zone `test`, which contains the base domain.

use std::fs;
use std::time::Duration;

use anyhow::Result;
use data_encoding::BASE64;
use hydrascale_kit::process::Process;
use hydrascale_kit::program::Program;
use hydrascale_kit::{Context, wait};
use tokio::process::Command;

/// Address of the primary server. It is also the resolver of the namespace.
const PRIMARY: &str = "127.0.0.1";
/// Address of the secondary server, which gets changes by zone transfers.
pub(crate) const SECONDARY: &str = "127.0.0.2";
/// Secret of the TSIG key `acme`, which may update TXT and address records.
pub(crate) const SECRET: [u8; 32] = [7; 32];

/// The server `ns3` never runs.
const ZONE: &str = "\
@ SOA ns1 hostmaster 1 3600 1 86400 1
@ NS ns1
@ NS ns2
@ NS ns3
ns1 A 127.0.0.1
ns2 A 127.0.0.2
ns3 A 127.0.0.3
files.corp A 192.0.2.7
docs.corp CNAME files.corp
";

/// Starts the primary server with this secret of the key `acme`.
pub(crate) async fn primary(context: &Context, secret: &[u8]) -> Result<Process> {
    let role = format!(
        "\
key:
  - id: acme
    algorithm: hmac-sha256
    secret: {}
remote:
  - id: secondary
    address: {SECONDARY}
acl:
  - id: update
    key: acme
    action: update
    update-type: [TXT, A, AAAA]
  - id: transfer
    action: transfer
zone:
  - domain: test
    notify: secondary
    acl: [update, transfer]",
        BASE64.encode(secret)
    );
    start(context, PRIMARY, &role).await
}

/// Starts the secondary server, which has the zone from the start.
pub(crate) async fn secondary(context: &Context) -> Result<Process> {
    let role = format!(
        "\
remote:
  - id: primary
    address: {PRIMARY}
acl:
  - id: notify
    action: notify
zone:
  - domain: test
    master: primary
    acl: notify"
    );
    start(context, SECONDARY, &role).await
}

async fn start(context: &Context, address: &str, role: &str) -> Result<Process> {
    let dir = context.scratch().join(format!("knot-{address}"));
    fs::create_dir_all(&dir)?;
    fs::write(dir.join("test.zone"), ZONE)?;
    let path = dir.display();
    let config = format!(
        "\
server:
  listen: {address}
  rundir: {path}
database:
  storage: {path}
{role}
    storage: {path}
"
    );
    fs::write(dir.join("knot.conf"), config)?;
    let mut command = Command::new(Program::Knot.path());
    command.arg("--config").arg(dir.join("knot.conf"));
    let process = Process::start("knot", command, &dir.join("knot.log"))?;
    expect(address, "test SOA", "hostmaster").await?;
    Ok(process)
}

/// Repeats a query with these arguments of `kdig` until the output contains `text`.
pub(crate) async fn expect(server: &str, query: &str, text: &str) -> Result<()> {
    let what = format!("{server} answers `{query}` with {text:?}");
    let look = async || {
        let mut command = Command::new(Program::Kdig.path());
        command.arg(format!("@{server}")).args(["+timeout=1", "+retry=0"]).args(query.split(' '));
        let output = command.output().await.ok()?.stdout;
        String::from_utf8_lossy(&output).contains(text).then_some(())
    };
    wait::until(&what, Duration::from_secs(30), look).await.map(drop)
}

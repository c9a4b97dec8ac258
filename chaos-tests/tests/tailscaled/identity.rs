//! Identity tokens, and the sign-in to the web client.

use std::pin::pin;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::cluster::{Options, Tls};
use hydrascale_kit::network::netns;
use hydrascale_kit::network::proxy::Proxy;
use hydrascale_kit::program::Program;
use hydrascale_kit::{Context, certificate, wait};
use serde_json::Value;
use tokio::process::Command;
use tokio::time::timeout;

use crate::tailscaled::local_api::browse;
use crate::tailscaled::tailnet::Tailnet;

const LIMIT: Duration = Duration::from_secs(60);
const AUDIENCE: &str = "sts.example.com";

pub(crate) async fn token(context: Context) -> Result<()> {
    let mut generate = Command::new(Program::Server.path());
    generate.args(["generate", "sealing-key", "--file"]);
    output(generate.arg(context.scratch().join("sealing.key"))).await?;
    let options =
        Options { cluster_lines: "\n  sealing_key_file: ../sealing.key", ..Options::default() };
    let mut tailnet = Tailnet::start_with(&context, options).await?;
    let runner = tailnet.join("runner", "").await?;
    let first = issue(&runner).await?;
    verify(&tailnet, &first).await?;

    tailnet.administer("cluster rotate-token-key").await?;
    let second = issue(&runner).await?;
    ensure!(header(&second) != header(&first), "the key is the same");
    tailnet.administer("cluster rotate-sealing-key --unseal").await?;
    tailnet.kill_leader().await?;
    verify(&tailnet, &first).await?;
    verify(&tailnet, &issue(&runner).await?).await?;

    tailnet.restore_from_backup().await?;
    let third = issue(&runner).await?;
    ensure!(header(&third) == header(&second), "the key has changed");
    verify(&tailnet, &third).await
}

/// Returns the part of a token that names its key.
fn header(token: &str) -> Option<&str> {
    token.split('.').next()
}

async fn issue(client: &Tailscaled) -> Result<String> {
    let token = client.expect(&format!("id-token {AUDIENCE}"), ".").await?;
    Ok(token.trim().to_owned())
}

/// Verifies a token with the documents of each running replica.
async fn verify(tailnet: &Tailnet, token: &str) -> Result<()> {
    for (_, replica) in tailnet.cluster.running() {
        let url = format!("http://{}", replica.client_address());
        let mut python = Command::new("/usr/bin/python3");
        python.env_clear().args(["-c", include_str!("verify_token.py")]);
        python.args([&Tls::Off.url(), &url, AUDIENCE, token]);
        let claims: Value = serde_json::from_slice(&output(&mut python).await?)?;
        ensure!(
            claims["sub"] == "runner.tail.test" && claims["user"] == "tail.test:alice",
            "the claims are {claims}"
        );
    }
    Ok(())
}

async fn output(command: &mut Command) -> Result<Vec<u8>> {
    let done = command.kill_on_drop(true).output().await?;
    let errors = String::from_utf8_lossy(&done.stderr);
    ensure!(done.status.success(), "{errors}");
    Ok(done.stdout)
}

pub(crate) async fn web_client(context: Context) -> Result<()> {
    // Newer clients open a second connection for the sign-in, and only with TLS.
    let options = Options { tls: Tls::Replicas, ..Options::default() };
    let mut tailnet = Tailnet::start_with(&context, options).await?;
    let leader = tailnet.cluster.leader().await?;
    let (serving, approving) = ((leader + 1) % 3, (leader + 2) % 3);
    // Clients request an approval only from a server in this domain, on the default port.
    let name = certificate::HOSTED_NAME;
    let address = "127.0.0.52";
    netns::add_host(name, address)?;
    let replica = tailnet.cluster.replica(serving)?.client_address();
    let _proxy = Proxy::start(format!("{address}:443").parse()?, replica).await?;
    let mut options = tailnet.client("nas");
    options.control_url = format!("https://{name}");
    let nas = tailnet.join_with(Program::Tailscale, &options, "").await?;
    nas.run("set --webclient").await?;
    let laptop = tailnet.join("laptop", "").await?;
    laptop.reach("nas").await?;

    let ip = nas.run("ip -4").await?;
    let get = async |path, cookie: &str| browse(&laptop, ip.trim(), path, cookie).await;
    wait::until("the web client answers", LIMIT, async || get("/api/auth", "").await.ok()).await?;
    let started = get("/api/auth/session/new", "").await?;
    let cookie = between(&started, "Set-Cookie: ", ';')?;
    let approve = ["auth", "approve", "--auth-id", between(&started, "/auth/", '"')?];
    let mut waiting = pin!(get("/api/auth/session/wait", cookie));
    let early = timeout(Duration::from_secs(2), &mut waiting).await;
    ensure!(early.is_err(), "answered before the approval: {early:?}");

    tailnet.cluster.kill(leader).await?;
    tailnet.cluster.leader().await?;
    tokio::try_join!(waiting, tailnet.cluster.retry_command(approving, &approve))?;
    let after = get("/api/auth", cookie).await?;
    ensure!(after.contains(r#""authorized":true"#), "{after}");
    Ok(())
}

fn between<'a>(text: &'a str, start: &str, end: char) -> Result<&'a str> {
    let found = text.split_once(start).and_then(|(_, rest)| rest.split(end).next());
    found.with_context(|| format!("no {start:?} in {text}"))
}

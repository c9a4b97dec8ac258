//! Tailscale's Go client in a tailnet that it has created (`api-clients/cmd/client-v2/tailnets.go`).

use anyhow::{Context as _, Result, bail};
use hydrascale_kit::Context;
use hydrascale_kit::tailnet::Tailnet;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

use super::commands::join;
use crate::headscale::go_client::{finish_client, start_client};

pub(super) async fn own_tailnet(context: Context) -> Result<()> {
    let tailnet = Tailnet::start(&context).await?;
    let mut client = start_client(&tailnet, &["-tailnets"]).await?;
    let mut input = client.stdin.take().context("no input")?;
    let mut lines = BufReader::new(client.stdout.take().context("no output")?).lines();
    let Some(key) = lines.next_line().await? else {
        finish_client(client).await?;
        bail!("the Go client has printed no key");
    };
    let (runner, _server) =
        tokio::try_join!(join(&context, "runner", &key), join(&context, "server", &key))?;
    runner.reach("server").await?;
    runner.expect("dns status --all", "search.test").await?;
    input.write_all(b"\n").await?;
    finish_client(client).await?;
    runner.expect_status("\"Peer\": null").await.map(drop)
}

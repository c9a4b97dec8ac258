//! Connections whose credentials are revoked while they are open.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::{Context, wait};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::commands::{create_api_key, create_tailnet, run, text};

/// Shorter than the time after which a replica closes an idle connection.
const LIMIT: Duration = Duration::from_secs(15);

pub(super) async fn lose_their_standing(context: Context) -> Result<()> {
    let cluster = Cluster::start(&context, 1).await?;
    create_tailnet(&cluster, "acme").await?;
    for revocation in ["apikeys delete --prefix PREFIX --tailnet acme", "tailnets suspend acme"] {
        let key = create_api_key(&cluster, "--tailnet acme").await?;
        let request =
            format!("GET /api/v1/user HTTP/1.1\r\nHost: h\r\nAuthorization: Bearer {key}\r\n\r\n");
        let mut held = Vec::new();
        for _ in 0..64 {
            held.push(TcpStream::connect(cluster.replica(0)?.client_address()).await?);
        }
        for connection in &mut held {
            connection.write_all(request.as_bytes()).await?;
        }
        wait_for_connections(&cluster, Some(64)).await?;
        let keys = run(&cluster, "apikeys list --tailnet acme").await?;
        run(&cluster, &revocation.replace("PREFIX", &text(&keys[0]["prefix"])?)).await?;
        wait_for_connections(&cluster, None).await.context(revocation)?;
    }
    Ok(())
}

/// Waits until the status shows this number of authenticated connections for `acme`.
async fn wait_for_connections(cluster: &Cluster, expected: Option<u64>) -> Result<()> {
    wait::until_ok("the connections of acme", LIMIT, async || {
        let status = cluster.status(0).await?;
        let mut all = status["busiestTailnets"].as_array().into_iter().flatten();
        let found = all.find(|row| row["resource"] == "connections" && row["tailnet"] == "acme");
        ensure!(found.and_then(|row| row["usage"].as_u64()) == expected, "{found:?}");
        Ok(())
    })
    .await
}

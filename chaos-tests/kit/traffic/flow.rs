//! TCP connection between two official clients, on which one of them keeps sending.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::clients::Tailscaled;

/// Time without a byte after which a connection counts as ended.
pub const SILENCE: Duration = Duration::from_secs(3);
const WAIT_LIMIT: Duration = Duration::from_secs(90);

/// Open connection.
pub struct Flow(JoinHandle<Instant>);

impl Flow {
    /// Connects a client to a free port of a peer, and waits for the first byte.
    pub async fn open(from: &Tailscaled, peer: &str) -> Result<Self> {
        from.reach(peer).await?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let port = listener.local_addr()?.port();
        let mut near = from.local_api().dial(peer, port).await?;
        let (mut far, _) = listener.accept().await?;
        near.write_u8(1).await?;
        timeout(WAIT_LIMIT, far.read_u8()).await??;
        Ok(Self(tokio::spawn(async move {
            let mut last = Instant::now();
            while near.write_u8(1).await.is_ok()
                && matches!(timeout(SILENCE, far.read_u8()).await, Ok(Ok(_)))
            {
                last = Instant::now();
                sleep(Duration::from_millis(2)).await;
            }
            last
        })))
    }

    /// Returns true if a byte has arrived within the last [`SILENCE`].
    pub fn is_open(&self) -> bool {
        !self.0.is_finished()
    }

    /// Waits for the end, and returns the time at which the peer received the last byte.
    pub async fn last_byte(self) -> Result<Instant> {
        let ended = timeout(WAIT_LIMIT, self.0).await;
        Ok(ended.context("the connection stays open")??)
    }
}

//! Plain TCP connections that reconnect as soon as they are lost, as clients do.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Results of the second connection attempts.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Reconnects {
    /// Attempts that were refused.
    pub refused: usize,
    /// Attempts that were accepted and then dropped.
    pub dropped: usize,
}

/// Open connections to one address on which no data was sent yet.
pub struct Flood {
    to: SocketAddr,
    connections: Vec<TcpStream>,
}

impl Flood {
    /// Opens `count` connections.
    pub async fn start(to: SocketAddr, count: usize) -> Result<Self> {
        let mut connections = Vec::new();
        for _ in 0..count {
            connections.push(TcpStream::connect(to).await?);
        }
        Ok(Self { to, connections })
    }

    /// Waits until all connections are lost. Each one reconnects once, immediately.
    pub async fn reconnect(self, limit: Duration) -> Result<Reconnects> {
        let to = self.to;
        let reconnect = async |mut connection: TcpStream| {
            until_lost(&mut connection).await;
            match TcpStream::connect(to).await {
                Err(error) => error.kind() == ErrorKind::ConnectionRefused,
                Ok(mut again) => {
                    until_lost(&mut again).await;
                    false
                }
            }
        };
        let all: FuturesUnordered<_> = self.connections.into_iter().map(reconnect).collect();
        let refused: Vec<bool> = timeout(limit, all.collect()).await?;
        let count = refused.iter().filter(|refused| **refused).count();
        ensure!(!refused.is_empty(), "the flood has no connections");
        Ok(Reconnects { refused: count, dropped: refused.len() - count })
    }
}

async fn until_lost(connection: &mut TcpStream) {
    let mut byte = [0];
    let read: io::Result<usize> = connection.read(&mut byte).await;
    debug_assert!(!matches!(read, Ok(1..)), "the server sends no data before the client");
}

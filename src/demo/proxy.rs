//! TCP proxy of the demo, which sends each connection to the next replica that accepts it.
//! Production deployments use a load balancer instead; see `deploy/haproxy.cfg`.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::io::{AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Maximum number of proxied connections; a demo has a handful of clients.
const CONNECTIONS_MAX: usize = 1024;
/// Connect timeout: on loopback, a live replica accepts immediately.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// Pause after a failed accept, for example for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Accepts and proxies connections until dropped.
pub(super) async fn run(listener: TcpListener, replicas: Vec<SocketAddr>) {
    let replicas: Arc<[SocketAddr]> = replicas.into();
    let next = Arc::new(AtomicUsize::new(0));
    let slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let mut connections = JoinSet::new();
    loop {
        let Ok(slot) = Arc::clone(&slots).acquire_owned().await else {
            return;
        };
        while connections.try_join_next().is_some() {}
        let Ok((client, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let replicas = Arc::clone(&replicas);
        let next = Arc::clone(&next);
        connections.spawn(async move {
            proxy(client, &replicas, &next).await;
            drop(slot);
        });
    }
}

async fn proxy(mut client: TcpStream, replicas: &[SocketAddr], next: &AtomicUsize) {
    let first = next.fetch_add(1, Ordering::Relaxed);
    let candidates =
        replicas.iter().cycle().skip(first % replicas.len().max(1)).take(replicas.len());
    for replica in candidates {
        if let Ok(Ok(mut server)) = timeout(CONNECT_TIMEOUT, TcpStream::connect(replica)).await {
            // Either side may close the connection at any time.
            let _ = forward(&mut client, &mut server).await;
            return;
        }
    }
    tracing::debug!("no replica accepts connections");
}

/// Sends the client's address with the PROXY protocol, then copies data in both directions.
async fn forward(client: &mut TcpStream, server: &mut TcpStream) -> io::Result<()> {
    let (from, to) = (client.peer_addr()?, client.local_addr()?);
    let (from_ip, to_ip) = (from.ip().to_canonical(), to.ip().to_canonical());
    let family = if from_ip.is_ipv4() { "TCP4" } else { "TCP6" };
    let header = format!("PROXY {family} {from_ip} {to_ip} {} {}\r\n", from.port(), to.port());
    server.write_all(header.as_bytes()).await?;
    copy_bidirectional(client, server).await.map(drop)
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    #[tokio::test]
    async fn a_live_replica_gets_the_connection_and_the_address_of_the_client() {
        let alive = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let dead = {
            let closed = TcpListener::bind("127.0.0.1:0").await.unwrap();
            closed.local_addr().unwrap()
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap();
        let mut tasks = JoinSet::new();
        tasks.spawn(run(listener, vec![dead, alive.local_addr().unwrap()]));
        tasks.spawn(async move {
            while let Ok((mut connection, _)) = alive.accept().await {
                let (mut reader, mut writer) = connection.split();
                tokio::io::copy(&mut reader, &mut writer).await.unwrap();
            }
        });
        for _ in 0..4 {
            let mut client = TcpStream::connect(addr).await.unwrap();
            let ports = format!("{} {}", client.local_addr().unwrap().port(), addr.port());
            client.write_all(b"hello").await.unwrap();
            client.shutdown().await.unwrap();
            let mut received = String::new();
            client.read_to_string(&mut received).await.unwrap();
            assert_eq!(received, format!("PROXY TCP4 127.0.0.1 127.0.0.1 {ports}\r\nhello"));
        }
    }
}

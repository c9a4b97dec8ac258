//! TCP listeners whose addresses are flags.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

/// Pause after a failed `accept`, which usually lacks a file descriptor.
const ACCEPT_PAUSE: Duration = Duration::from_millis(500);

/// An address is in use, or the process may not use it.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {address}; free the address, or choose another with {flag}")]
pub struct ListenError {
    address: SocketAddr,
    flag: &'static str,
    source: io::Error,
}

/// Listens on the address that `flag` sets.
///
/// # Errors
/// The operating system refuses the address.
pub async fn bind(address: SocketAddr, flag: &'static str) -> Result<TcpListener, ListenError> {
    TcpListener::bind(address).await.map_err(|source| ListenError { address, flag, source })
}

/// Waits for the next connection, and logs failures in between.
///
/// # Cancel safety
/// This function is cancel-safe.
pub async fn accept(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok((tcp, remote)) => {
                // This fails only for a closed connection, which the first read finds too.
                let _ = tcp.set_nodelay(true);
                return (tcp, remote);
            }
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

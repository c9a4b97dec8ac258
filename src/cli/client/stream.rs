//! A connection to a replica: Unix socket, TCP or TLS.

use std::time::Duration;

use hydrascale_net::http_client::{self, Connector, Stream, TlsError};
use reqwest::Url;

use super::address::Address;

/// Default gRPC port, which configurations for headscale up to 0.29 have in `cli.address`.
const GRPC_PORT: u16 = 50443;

/// Error of a connection attempt.
#[derive(Debug)]
pub(super) enum ConnectError {
    /// The TLS client cannot be set up.
    Tls(TlsError),
    /// The replica is unreachable, or its certificate is invalid.
    Unreachable(String),
}

/// Connects to `address`. Waits for a local socket to appear only if there is no other address.
pub(super) async fn connect(
    address: &Address,
    is_only: bool,
    timeout: Duration,
    connector: &Connector,
) -> Result<Stream, ConnectError> {
    match address {
        // An attempt on a Unix socket does not block, so only the retries need a limit.
        Address::Socket(path) => {
            let retry_for = if is_only { timeout } else { Duration::ZERO };
            connect_socket(path, retry_for).await
        }
        Address::Host { .. } => {
            let connecting = Box::pin(connect_host(address, connector));
            let connected = tokio::time::timeout(timeout, connecting).await;
            let late = || ConnectError::Unreachable(format!("no connection within {timeout:?}"));
            connected.unwrap_or_else(|_| Err(late()))
        }
    }
}

/// Retries until `timeout` would be exceeded, then returns the last error.
#[cfg(unix)]
async fn connect_socket(path: &std::path::Path, timeout: Duration) -> Result<Stream, ConnectError> {
    /// First delay between connection attempts to the local socket, doubled after each one: the replica
    /// may still be starting.
    const RETRY_FIRST: Duration = Duration::from_millis(50);
    const RETRY_MAX: Duration = Duration::from_secs(1);

    let mut pause = RETRY_FIRST;
    let mut waited = Duration::ZERO;
    loop {
        match tokio::net::UnixStream::connect(path).await {
            Ok(stream) => return Ok(Box::new(stream)),
            Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => {
                let advice = "run as root or as a member of the socket's group";
                return Err(ConnectError::Unreachable(format!("{error}; {advice}")));
            }
            Err(error) if waited + pause >= timeout => {
                let advice = "check that a replica is running on this host with this unix_socket, or \
                              run `hydrascale login URL` to manage a cluster on other hosts";
                return Err(ConnectError::Unreachable(format!("{error}; {advice}")));
            }
            Err(_) => {}
        }
        tokio::time::sleep(pause).await;
        waited += pause;
        pause = (pause * 2).min(RETRY_MAX);
    }
}

#[cfg(not(unix))]
async fn connect_socket(_: &std::path::Path, _: Duration) -> Result<Stream, ConnectError> {
    let advice = "no replica runs on this system; run `hydrascale login URL` to manage a cluster";
    Err(ConnectError::Unreachable(advice.to_owned()))
}

async fn connect_host(address: &Address, connector: &Connector) -> Result<Stream, ConnectError> {
    let url = Url::parse(&address.to_string())
        .map_err(|error| ConnectError::Unreachable(error.to_string()))?;
    let error = match connector.connect(&url).await {
        Ok(stream) => return Ok(stream),
        Err(http_client::ConnectError::Tls(error)) => return Err(ConnectError::Tls(error)),
        Err(error) => error,
    };
    let hint = if matches!(error, http_client::ConnectError::Handshake(_)) {
        "; if the replica has no TLS, put http:// before the address; for a private certificate \
         authority, set SSL_CERT_FILE"
    } else if url.port() == Some(GRPC_PORT) {
        "; a replica without a certificate does not open the gRPC port: use its client port"
    } else {
        ""
    };
    Err(ConnectError::Unreachable(format!("{error}{hint}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_busy_host_does_not_hide_why_the_socket_cannot_be_opened() {
        let address = Address::Socket("/nonexistent/replica.sock".into());
        let timeout = Duration::from_secs(1);
        let connector = Connector::default();
        let (result, ()) = tokio::join!(
            connect(&address, true, timeout, &connector),
            tokio::time::advance(2 * timeout)
        );
        let error = format!("{:?}", result.err());
        assert!(error.contains("check that a replica is running"), "{error}");
    }
}

//! Client side of the HTTP upgrade and the DERP handshake.

use std::fmt::Display;
use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::frame::{CLIENT_INFO, Frames, SERVER_INFO, SERVER_KEY};
use super::node::Node;
use super::target::Transport;

/// Start of a `ServerKey` payload.
pub const MAGIC: &[u8] = "DERP\u{1f511}".as_bytes();
/// Content of `ClientInfo` and of `ServerInfo`, without optional fields.
pub const INFO: &[u8] = br#"{"version":2}"#;
/// Header of a request that upgrades to DERP without a WebSocket.
pub const UPGRADE: &str = "Upgrade: DERP";
/// Maximum size of the response to the upgrade request, in bytes.
const RESPONSE_BYTES_MAX: usize = 16 * 1024;

/// Upgrades `io`, a connection to `address`, to DERP and waits until the relay admits `node`.
pub async fn open<S: Transport>(mut io: S, address: SocketAddr, node: &Node) -> Result<Frames<S>> {
    let upgraded = upgrade(&mut io, address, UPGRADE).await;
    upgraded.context("the server does not speak DERP")?;
    let mut frames = Frames::new(io);
    let relay_key =
        receive_server_key(&mut frames).await.context("the server does not speak DERP")?;
    let info = node.client_info(relay_key, INFO);
    frames.send(CLIENT_INFO, &[&info]).await?;
    receive_server_info(&mut frames, node, relay_key).await?;
    Ok(frames)
}

/// Returns the HTTP request for an upgrade. `headers` are lines without the last line break.
pub fn upgrade_request(host: impl Display, headers: &str) -> String {
    format!("GET /derp HTTP/1.1\r\nHost: {host}\r\nConnection: Upgrade\r\n{headers}\r\n\r\n")
}

/// Sends the [`upgrade_request`] and reads the response, which must have the status 101.
pub async fn upgrade(io: &mut impl Transport, host: impl Display, headers: &str) -> Result<()> {
    let request = upgrade_request(host, headers);
    io.write_all(request.as_bytes()).await?;
    io.flush().await?;
    // Reads single bytes, because the first frame follows the response directly.
    let mut response = Vec::new();
    while !response.ends_with(b"\r\n\r\n") {
        ensure!(response.len() < RESPONSE_BYTES_MAX, "no HTTP response");
        response.push(io.read_u8().await.context("no HTTP response")?);
    }
    let response = String::from_utf8_lossy(&response);
    let status = response.lines().next().unwrap_or_default();
    ensure!(status.starts_with("HTTP/1.1 101"), "/derp returned {status:?}");
    Ok(())
}

/// Reads the first frame, and returns the relay's public key.
pub async fn receive_server_key(frames: &mut Frames<impl Transport>) -> Result<[u8; 32]> {
    let frame = frames.receive().await?;
    let key = frame.payload.strip_prefix(MAGIC);
    key.filter(|_| frame.kind == SERVER_KEY)
        .and_then(|key| key.try_into().ok())
        .context("the first frame is not a server key")
}

/// Reads the frame that admits `node`, and returns its JSON.
pub async fn receive_server_info(
    frames: &mut Frames<impl Transport>,
    node: &Node,
    relay_key: [u8; 32],
) -> Result<Vec<u8>> {
    let info =
        frames.receive().await.context("the relay refused the client; is its node registered?")?;
    let json = node.unseal(relay_key, &info.payload);
    json.filter(|_| info.kind == SERVER_INFO).context("the relay sent no valid server info")
}

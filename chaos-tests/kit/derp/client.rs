//! Client side of the HTTP upgrade and the DERP handshake.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, anyhow, ensure};
use crypto_box::aead::Aead as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::frame::{CLIENT_INFO, Frames, SERVER_INFO, SERVER_KEY};
use super::node::Node;
use super::target::Transport;

/// Start of a `ServerKey` payload.
pub const MAGIC: &[u8] = "DERP\u{1f511}".as_bytes();
/// Maximum size of the response to the upgrade request, in bytes.
const RESPONSE_BYTES_MAX: usize = 16 * 1024;

/// Upgrades `io`, a connection to `address`, to DERP and waits until the relay admits `node`.
pub async fn open<S: Transport>(mut io: S, address: SocketAddr, node: &Node) -> Result<Frames<S>> {
    let upgraded = upgrade(&mut io, address).await;
    upgraded.context("the server does not speak DERP")?;
    let mut frames = Frames::new(io);
    let relay_key = receive_server_key(&mut frames).await;
    let shared = node.shared_box(relay_key.context("the server does not speak DERP")?);

    let nonce: [u8; 24] = rand::random();
    let sealed = shared.encrypt(&nonce.into(), &br#"{"version":2}"#[..]);
    let sealed = sealed.map_err(|_| anyhow!("cannot seal the client info"))?;
    frames
        .send(CLIENT_INFO, &[&node.key(), &nonce, &sealed])
        .await?;

    let info = frames.receive().await;
    let info = info.context("the relay refused the client; is its node registered?")?;
    let is_authentic = info
        .payload
        .split_first_chunk::<24>()
        .is_some_and(|(nonce, sealed)| shared.decrypt(nonce.into(), sealed).is_ok());
    ensure!(
        info.kind == SERVER_INFO && is_authentic,
        "the relay sent no valid server info"
    );
    Ok(frames)
}

async fn upgrade(io: &mut impl Transport, address: SocketAddr) -> Result<()> {
    let request = format!(
        "GET /derp HTTP/1.1\r\nHost: {address}\r\nConnection: Upgrade\r\nUpgrade: DERP\r\n\r\n"
    );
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
    ensure!(
        status.starts_with("HTTP/1.1 101"),
        "/derp returned {status:?}"
    );
    Ok(())
}

async fn receive_server_key(frames: &mut Frames<impl Transport>) -> Result<[u8; 32]> {
    let frame = frames.receive().await?;
    let key = frame
        .payload
        .strip_prefix(MAGIC)
        .and_then(<[u8]>::first_chunk);
    key.filter(|_| frame.kind == SERVER_KEY)
        .copied()
        .context("the first frame is not a server key")
}

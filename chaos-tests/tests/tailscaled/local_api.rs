//! Requests to the LocalAPI of a client, for which not all versions have a command.

use anyhow::{Result, ensure};
use hydrascale_chaos_tests::clients::Tailscaled;
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

/// Makes the client set its device attributes.
pub(crate) async fn set_device_attributes(client: &Tailscaled, update: &Value) -> Result<()> {
    let body = update.to_string();
    let request = format!(
        "PATCH /localapi/v0/alpha-set-device-attrs HTTP/1.0\r\nHost: local-tailscaled.sock\r\n\
         Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    exchange(connect(client).await?, &request).await.map(drop)
}

/// Sends a GET request from the client to the web client at `ip`; returns the complete response.
pub(crate) async fn browse(
    client: &Tailscaled,
    ip: &str,
    path: &str,
    cookie: &str,
) -> Result<String> {
    let mut wire = connect(client).await?;
    let dial = format!(
        "POST /localapi/v0/dial HTTP/1.1\r\nHost: local-tailscaled.sock\r\nConnection: upgrade\r\n\
         Upgrade: ts-dial\r\nDial-Host: {ip}\r\nDial-Port: 5252\r\n\r\n"
    );
    wire.write_all(dial.as_bytes()).await?;
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(wire.read_u8().await?.into());
    }
    ensure!(head.starts_with("HTTP/1.1 101"), "dial {ip}: {head}");
    let request = format!("GET {path} HTTP/1.0\r\nHost: {ip}:5252\r\nCookie: {cookie}\r\n\r\n");
    exchange(wire, &request).await
}

async fn connect(client: &Tailscaled) -> Result<UnixStream> {
    Ok(UnixStream::connect(client.home().join("tailscaled.sock")).await?)
}

async fn exchange(mut wire: UnixStream, request: &str) -> Result<String> {
    wire.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    wire.read_to_string(&mut response).await?;
    ensure!(response.starts_with("HTTP/1.0 200"), "{response}");
    Ok(response)
}

//! Requests to the LocalAPI of a client, for which not all versions have a command.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::http::{self, Endpoint};
use reqwest::Method;
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

const ANSWER_LIMIT: Duration = Duration::from_secs(60);

/// Makes the client set its device attributes.
pub(crate) async fn set_device_attributes(client: &Tailscaled, update: &Value) -> Result<()> {
    let path = "/localapi/v0/alpha-set-device-attrs";
    let request = Endpoint::Local(socket(client)).request(Method::PATCH, path, ANSWER_LIMIT)?;
    let request = request.header("Host", "local-tailscaled.sock");
    let answer = http::send(request.body(update.to_string())).await?;
    ensure!(answer.status == 200, "{answer:?}");
    Ok(())
}

/// Sends a GET request from the client to the web client at `ip`; returns the complete response.
pub(crate) async fn browse(
    client: &Tailscaled,
    ip: &str,
    path: &str,
    cookie: &str,
) -> Result<String> {
    let mut wire = dial(&socket(client), ip, 5252).await?;
    let request = format!("GET {path} HTTP/1.0\r\nHost: {ip}:5252\r\nCookie: {cookie}\r\n\r\n");
    wire.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    wire.read_to_string(&mut response).await?;
    ensure!(response.starts_with("HTTP/1.0 200"), "{response}");
    Ok(response)
}

/// Opens a TCP connection to a peer through the client with this socket.
pub(crate) async fn dial(socket: &Path, ip: &str, port: u16) -> Result<UnixStream> {
    let mut wire = UnixStream::connect(socket).await?;
    let dial = format!(
        "POST /localapi/v0/dial HTTP/1.1\r\nHost: local-tailscaled.sock\r\nConnection: upgrade\r\n\
         Upgrade: ts-dial\r\nDial-Host: {ip}\r\nDial-Port: {port}\r\n\r\n"
    );
    wire.write_all(dial.as_bytes()).await?;
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(wire.read_u8().await?.into());
    }
    ensure!(head.starts_with("HTTP/1.1 101"), "dial {ip}: {head}");
    Ok(wire)
}

pub(crate) fn socket(client: &Tailscaled) -> PathBuf {
    client.home().join("tailscaled.sock")
}

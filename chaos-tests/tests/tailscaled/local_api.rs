//! Requests to the LocalAPI of a client, for which not all versions have a command.

use std::time::Duration;

use anyhow::{Result, ensure};
use hydrascale_kit::clients::Tailscaled;
use reqwest::Method;
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

const ANSWER_LIMIT: Duration = Duration::from_secs(60);

/// Makes the client set its device attributes.
pub(crate) async fn set_device_attributes(client: &Tailscaled, update: &Value) -> Result<()> {
    let api = client.local_api();
    let body = update.to_string();
    let call = api.call(Method::PATCH, "alpha-set-device-attrs", &body, ANSWER_LIMIT);
    call.await.map(drop)
}

/// Sends a GET request from the client to the web client at `ip`; returns the complete response.
pub(crate) async fn browse(
    client: &Tailscaled,
    ip: &str,
    path: &str,
    cookie: &str,
) -> Result<String> {
    let mut wire = client.local_api().dial(ip, 5252).await?;
    let request = format!("GET {path} HTTP/1.0\r\nHost: {ip}:5252\r\nCookie: {cookie}\r\n\r\n");
    wire.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    wire.read_to_string(&mut response).await?;
    ensure!(response.starts_with("HTTP/1.0 200"), "{response}");
    Ok(response)
}

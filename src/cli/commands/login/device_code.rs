//! Login with a code that the user enters on another device (RFC 8628).

use std::time::Duration;

use hydrascale_config::Environment;
use serde::Deserialize;

use super::server::Server;
use crate::output::Output;

#[derive(Deserialize)]
struct Authorization {
    device_code: String,
    user_code: String,
    verification_uri: String,
    interval: u16,
}

/// Returns the API key.
pub(super) async fn log_in(
    server: &Server,
    environment: &Environment,
    out: &mut Output<'_>,
) -> anyhow::Result<String> {
    let host = environment.host_name().unwrap_or_default();
    let answer = server.post("/cli/device-code", &[("host", host)]).await?;
    let started: Authorization = answer.map_err(|error| error.to_refusal())?;
    out.note(&format!(
        "Open {} on any device, sign in, and enter the code {}",
        started.verification_uri, started.user_code,
    ));
    let grant = [
        ("grant_type", "urn:ietf:params:oauth:grant-type:device_code"),
        ("device_code", &started.device_code),
    ];
    let interval = Duration::from_secs(started.interval.max(1).into());
    server.poll_key(&grant, interval).await
}

//! Login in a browser on this host, which returns a code to a loopback port (RFC 8252).

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::Context as _;
use axum::extract::Query;
use axum::http::StatusCode;
use axum::{Router, routing};
use hydrascale_config::Environment;
use hydrascale_pages::Page;
use openidconnect::PkceCodeChallenge;
use serde::Deserialize;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::server::{Server, refusal, within_lifetime};
use crate::output::Output;

/// Time for sending the last page; browsers also open connections that they never use.
const SHUTDOWN_WAIT: Duration = Duration::from_secs(1);
/// Time between two attempts to exchange the code.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Deserialize)]
struct Callback {
    state: String,
    code: Option<String>,
    #[serde(default)]
    error_description: String,
}

/// Returns the API key.
pub(super) async fn log_in(
    server: &Server,
    environment: &Environment,
    out: &mut Output<'_>,
) -> anyhow::Result<String> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
        .await
        .context("cannot listen on 127.0.0.1: use --device-code")?;
    let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
    // The challenge is random, so the server also returns it as `state`.
    let state = challenge.as_str().to_owned();
    let port = listener.local_addr()?.port();
    let url = format!("{}/cli/{port}.{state}", server.tailnet_url);
    out.note(&format!("Open {url} if the browser does not show it"));
    let opened = match environment.variable("BROWSER") {
        Some(browser) => open::with_detached(&url, browser),
        None => open::that_detached(&url),
    };
    if opened.is_err() {
        out.note("warning: cannot start a browser; if this host has none, use --device-code");
    }
    let callback = within_lifetime(receive(listener, state)).await?;
    let code = callback.code.ok_or_else(|| refusal(&callback.error_description))?;
    let grant = [
        ("grant_type", "authorization_code"),
        ("code", &code),
        ("code_verifier", verifier.secret()),
    ];
    server.poll_key(&grant, RETRY_INTERVAL).await
}

/// Returns the first request with this `state`. Any program or web page can send others.
async fn receive(listener: TcpListener, state: String) -> anyhow::Result<Callback> {
    let (sender, mut received) = mpsc::channel(1);
    let handler = move |Query(callback): Query<Callback>| async move {
        if callback.state != state {
            let page = Page::new("Unknown login").status(StatusCode::BAD_REQUEST);
            return page.text("Open the link that the command has printed.");
        }
        let page = match callback.code {
            Some(_) => Page::new("Login confirmed").text("You can return to the terminal."),
            None => Page::new("Login refused").fact("Reason", &callback.error_description),
        };
        let _ = sender.try_send(callback);
        page
    };
    let stop = CancellationToken::new();
    let router = Router::new().route("/callback", routing::get(handler));
    let mut serving = axum::serve(listener, router)
        .with_graceful_shutdown(stop.clone().cancelled_owned())
        .into_future();
    let received_callback = tokio::select! {
        callback = received.recv() => callback,
        _ = &mut serving => None,
    };
    let callback =
        received_callback.context("the listener on 127.0.0.1 failed: use --device-code")?;
    stop.cancel();
    let _ = timeout(SHUTDOWN_WAIT, serving).await;
    Ok(callback)
}

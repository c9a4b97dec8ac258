//! Clients for outgoing HTTP requests.

use std::{future, panic};

use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, Url};
use tokio::task::{JoinError, spawn_blocking};

use crate::resolver::Resolver;

/// Returns the settings of every client. A redirect does not reveal the URL, which may be a secret.
pub fn builder() -> ClientBuilder {
    Client::builder().user_agent("hydrascale").referer(false).dns_resolver(Resolver::default())
}

/// Returns settings for a configured URL: a redirect cannot leave TLS, and the proxy of the
/// environment is not used for this host itself.
pub fn for_url(url: &Url) -> ClientBuilder {
    let builder = builder().https_only(url.scheme() == "https");
    match url.host_str() {
        Some("localhost" | "127.0.0.1" | "[::1]") => builder.no_proxy(),
        Some(_) | None => builder,
    }
}

/// Returns settings that reach only the host of a request: without a proxy and without redirects.
pub fn direct() -> ClientBuilder {
    builder().no_proxy().redirect(Policy::none())
}

/// Builds a client on a blocking thread, because it reads the system's certificate authorities.
///
/// # Errors
/// The certificate authorities cannot be loaded.
pub async fn build(builder: ClientBuilder) -> reqwest::Result<Client> {
    let built = spawn_blocking(|| builder.build()).await;
    match built.map_err(JoinError::try_into_panic) {
        Ok(client) => client,
        Err(Ok(payload)) => panic::resume_unwind(payload),
        // The runtime is shutting down, and drops this task too.
        Err(Err(_)) => future::pending().await,
    }
}

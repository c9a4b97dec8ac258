//! HTTP requests to endpoints, and to the issuers of federated identities.

use std::error::Error;

use futures::FutureExt;
use futures::future::BoxFuture;
use hydrascale_identity::federation;
use hydrascale_net::{http_client, resolver};
use hydrascale_runtime::chain;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::header::CONTENT_TYPE;
use reqwest::{Client, Method, RequestBuilder, StatusCode};
use tokio::sync::OnceCell;
use zeroize::Zeroizing;

use super::destination::{DestinationError, Destinations};

/// Signed request.
pub(super) struct Post {
    pub(super) url: Zeroizing<String>,
    pub(super) signature: String,
    pub(super) body: String,
}

/// Network between a replica and the endpoints.
pub(super) trait Transport: Send + Sync {
    /// Returns the status of the response.
    fn post(&self, post: Post) -> BoxFuture<'_, Result<StatusCode, TransportError>>;
}

/// Transport that connects only to allowed addresses.
pub(super) struct Http {
    destinations: Destinations,
    /// Clients without and with TLS, created at their first use.
    clients: [OnceCell<Client>; 2],
}

impl Http {
    pub(super) fn new(destinations: Destinations) -> Self {
        Self { destinations, clients: Default::default() }
    }

    async fn send(&self, post: Post) -> Result<StatusCode, TransportError> {
        let request = self
            .request(Method::POST, &post.url)
            .await?
            .header(CONTENT_TYPE, "application/json")
            .header("Tailscale-Webhook-Signature", post.signature)
            .body(post.body);
        Ok(request.send().await?.status())
    }

    async fn download(&self, url: &str, bytes_max: usize) -> Result<Vec<u8>, TransportError> {
        let mut response = self.request(Method::GET, url).await?.send().await?;
        if response.status() != StatusCode::OK {
            return Err(TransportError::Status(response.status()));
        }
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await? {
            if body.len() + chunk.len() > bytes_max {
                return Err(TransportError::TooLarge(bytes_max));
            }
            body.extend_from_slice(&chunk);
        }
        Ok(body)
    }

    async fn request(&self, method: Method, url: &str) -> Result<RequestBuilder, TransportError> {
        let url = self.destinations.parse(url)?;
        let has_tls = url.scheme() == "https";
        let client =
            self.clients[usize::from(has_tls)].get_or_try_init(|| self.client(has_tls)).await?;
        Ok(client.request(method, url))
    }

    async fn client(&self, has_tls: bool) -> Result<Client, TransportError> {
        let system = resolver::Resolver::default();
        // A proxy or a redirect could reach an address that was not checked.
        let builder = http_client::direct().dns_resolver(Resolver {
            system,
            destinations: self.destinations.clone(),
            has_tls,
        });
        Ok(http_client::build(builder).await?)
    }
}

impl Transport for Http {
    fn post(&self, post: Post) -> BoxFuture<'_, Result<StatusCode, TransportError>> {
        self.send(post).boxed()
    }
}

impl federation::Transport for Http {
    fn get<'a>(
        &'a self,
        url: &'a str,
        bytes_max: usize,
    ) -> BoxFuture<'a, Result<Vec<u8>, Box<dyn Error + Send + Sync>>> {
        async move { Ok(self.download(url, bytes_max).await?) }.boxed()
    }
}

/// Reason why a request failed. It never contains the URL, which may be a secret.
#[derive(Debug, thiserror::Error)]
pub(super) enum TransportError {
    #[error(transparent)]
    Destination(#[from] DestinationError),
    #[error("{}", chain(.0))]
    Request(reqwest::Error),
    #[error("the response has the status {0}")]
    Status(StatusCode),
    #[error("the response has more than {0} bytes")]
    TooLarge(usize),
}

impl From<reqwest::Error> for TransportError {
    fn from(error: reqwest::Error) -> Self {
        Self::Request(error.without_url())
    }
}

/// Resolver that returns only allowed addresses, so that a connection uses the checked ones.
#[derive(Clone)]
struct Resolver {
    system: resolver::Resolver,
    destinations: Destinations,
    has_tls: bool,
}

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        let Self { system, destinations, has_tls } = self.clone();
        Box::pin(async move {
            let mut found = system.lookup(name).await?;
            found.retain(|address| destinations.allows(address.ip(), has_tls));
            if found.is_empty() {
                return Err(DestinationError::NotAllowed.into());
            }
            let found: Addrs = Box::new(found.into_iter());
            Ok(found)
        })
    }
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::response::Redirect;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_download_needs_an_allowed_address_status_200_and_a_small_body() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let router = Router::new()
            .route("/keys", axum::routing::get("1234"))
            .fallback(async || Redirect::temporary("/keys"));
        tokio::spawn(axum::serve(listener, router).into_future());
        for (allowed, path, bytes_max, expected) in [
            ("127.0.0.1/32", "keys", 4, "1234"),
            ("127.0.0.1/32", "keys", 3, "more than 3 bytes"),
            ("127.0.0.1/32", "moved", 4, "status 307"),
            ("10.0.0.0/8", "keys", 4, "allowed_networks"),
        ] {
            let http = Http::new(Destinations::new(vec![allowed.parse().unwrap()].into()));
            let url = format!("http://localhost:{port}/{path}");
            let text = match http.download(&url, bytes_max).await {
                Ok(body) => String::from_utf8(body).unwrap(),
                Err(error) => error.to_string(),
            };
            assert!(text.contains(expected), "{text}");
        }
    }

    #[tokio::test]
    async fn a_name_is_checked_by_its_addresses_and_a_redirect_is_not_followed() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let router = Router::new().fallback(async || Redirect::temporary("/other"));
        tokio::spawn(axum::serve(listener, router).into_future());
        let post = async |scheme: &str, allowed: &str| {
            let http = Http::new(Destinations::new(vec![allowed.parse().unwrap()].into()));
            let post = Post {
                url: format!("{scheme}://localhost:{port}/token").into(),
                signature: String::new(),
                body: String::new(),
            };
            http.post(post).await
        };
        assert_eq!(post("http", "127.0.0.1/32").await.unwrap(), 307);
        for scheme in ["http", "https"] {
            let reason = post(scheme, "10.0.0.0/8").await.unwrap_err().to_string();
            assert!(reason.contains("allowed_networks"), "{reason}");
            assert!(!reason.contains("token"), "{reason}");
        }
    }
}

//! Connections to receivers, and to the issuers of federated identities.

use std::error::Error;
use std::io;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use http_body_util::{BodyExt, Full};
use hydrascale_net::http_client::{self, ConnectError, Connector, Stream, TlsError};
use hydrascale_net::retry_after::demanded_delay;
use hydrascale_runtime::chain;
use hydrascale_types::Timestamp;
use hyper::header::{CONTENT_TYPE, RETRY_AFTER};
use hyper::{Method, Request, StatusCode};
use reqwest::Url;
use zeroize::Zeroizing;

use super::destination::{DestinationError, Destinations};
use super::feed::Failure;

/// Signed request.
pub(super) struct Post {
    pub(super) url: Zeroizing<String>,
    pub(super) signature: String,
    pub(super) body: String,
}

/// Head of an endpoint's response.
#[derive(Debug)]
pub(super) struct Reply {
    pub(super) status: StatusCode,
    pub(super) retry_after: Option<String>,
}

impl Reply {
    /// Turns a status other than success into a failure that quotes `answer`.
    pub(super) fn check(self, now: Timestamp, answer: String) -> Result<(), Failure> {
        if self.status.is_success() {
            return Ok(());
        }
        let demanded = self.retry_after.and_then(|text| demanded_delay(&text, now));
        Err(Failure::Status { status: self.status, demanded, answer })
    }
}

/// Network between a replica and the endpoints.
pub(super) trait Transport: Send + Sync {
    fn post(&self, post: Post) -> BoxFuture<'_, Result<Reply, TransportError>>;
}

/// Transport that connects only to allowed addresses.
pub(super) struct Http {
    destinations: Destinations,
    connector: Connector,
}

impl Http {
    pub(super) fn new(destinations: Destinations) -> Self {
        Self { destinations, connector: Connector::default() }
    }

    /// Trusts only these certificate authorities, unless the text is empty.
    pub(super) fn trusting(self, pem: &str) -> Result<Self, TlsError> {
        if pem.is_empty() {
            return Ok(self);
        }
        Ok(Self { connector: self.connector.trusting(pem)?, ..self })
    }

    async fn send(&self, post: Post) -> Result<Reply, TransportError> {
        let url = self.destinations.parse(&post.url)?;
        let request = http_client::request(Method::POST, &url)
            .header(CONTENT_TYPE, "application/json")
            .header("Tailscale-Webhook-Signature", post.signature)
            .body(Full::from(post.body))
            .map_err(|_| DestinationError::Malformed)?;
        Ok(self.exchange(&url, request, 0).await?.0)
    }

    async fn download(&self, url: &str, bytes_max: usize) -> Result<Vec<u8>, TransportError> {
        let url = self.destinations.parse(url)?;
        let request = http_client::request(Method::GET, &url)
            .body(Full::default())
            .map_err(|_| DestinationError::Malformed)?;
        let (reply, body) = self.exchange(&url, request, bytes_max + 1).await?;
        if reply.status != StatusCode::OK {
            return Err(TransportError::Status(reply.status));
        }
        if body.len() > bytes_max { Err(TransportError::TooLarge(bytes_max)) } else { Ok(body) }
    }

    /// Sends a request, and reads up to `bytes_max` bytes of the response's body.
    pub(super) async fn exchange(
        &self,
        url: &Url,
        request: Request<Full<Bytes>>,
        bytes_max: usize,
    ) -> Result<(Reply, Vec<u8>), TransportError> {
        let mut response = http_client::send(self.connect(url).await?, request).await?;
        let retry_after = response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok());
        let reply =
            Reply { status: response.status(), retry_after: retry_after.map(str::to_owned) };
        let mut body = Vec::new();
        while body.len() < bytes_max
            && let Some(frame) = response.body_mut().frame().await
        {
            body.extend_from_slice(&frame?.into_data().unwrap_or_default());
        }
        body.truncate(bytes_max);
        Ok((reply, body))
    }

    /// Resolves the name once and connects to a checked address, also through a proxy.
    pub(super) async fn connect(&self, url: &Url) -> Result<Stream, TransportError> {
        let uses_proxy = self.connector.uses_proxy(url);
        if uses_proxy && self.destinations.proxy_may_resolve(url) {
            return Ok(self.connector.connect(url).await?);
        }
        let mut addresses =
            self.connector.resolve(url).await.map_err(|error| match uses_proxy {
                true => TransportError::Unchecked(error),
                false => TransportError::Connect(error.into()),
            })?;
        addresses.retain(|address| self.destinations.allows(*address, url.scheme() == "https"));
        if addresses.is_empty() {
            return Err(DestinationError::NotAllowed.into());
        }
        Ok(self.connector.connect_to(url, addresses).await?)
    }
}

impl Transport for Http {
    fn post(&self, post: Post) -> BoxFuture<'_, Result<Reply, TransportError>> {
        self.send(post).boxed()
    }
}

/// Client that fetches documents from the addresses that webhooks may reach.
pub struct Downloader(pub(super) Http);

impl Downloader {
    /// Returns the body of a response with status 200.
    ///
    /// # Errors
    /// The address is not allowed, the request fails, or the body has more than `bytes_max` bytes.
    pub async fn get(
        &self,
        url: &str,
        bytes_max: usize,
    ) -> Result<Vec<u8>, Box<dyn Error + Send + Sync>> {
        Ok(self.0.download(url, bytes_max).await?)
    }
}

/// Reason why a request failed. It never contains the URL, which may be a secret.
#[derive(Debug, thiserror::Error)]
pub(super) enum TransportError {
    #[error(transparent)]
    Destination(#[from] DestinationError),
    #[error("{}", chain(.0))]
    Request(hyper::Error),
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error(
        "cannot check the host's address before using the proxy: give the replicas access to \
         public DNS, or add the host to webhooks.proxy_resolved_hosts ({0})"
    )]
    Unchecked(io::Error),
    #[error("the server returned status {0}")]
    Status(StatusCode),
    #[error("the response is larger than {0} bytes")]
    TooLarge(usize),
}

impl From<hyper::Error> for TransportError {
    fn from(error: hyper::Error) -> Self {
        Self::Request(error)
    }
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::response::Redirect;
    use hydrascale_net::http_client::Proxies;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_proxy_gets_only_checked_addresses_and_listed_names() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = listener.local_addr().unwrap().to_string();
        let router = Router::new().fallback(async || StatusCode::FORBIDDEN);
        tokio::spawn(axum::serve(listener, router).into_future());
        let proxies = Proxies::read(|name| (name == "HTTPS_PROXY").then(|| proxy.clone()));
        let destinations = Destinations::new(Vec::new().into())
            .with_proxy_resolved_hosts(vec!["listed.invalid".to_owned()].into());
        let http = Http { destinations, connector: Connector::new(proxies) };
        // A label of this length fails without a DNS query.
        let unresolvable = format!("https://{}.listed.invalid", "a".repeat(64));
        for (url, expected) in [
            ("https://203.0.113.7", "CONNECT 203.0.113.7:443"),
            ("https://Listed.invalid", "CONNECT listed.invalid:443"),
            ("https://10.0.0.1", "allowed_networks"),
            ("https://localhost", "allowed_networks"),
            (unresolvable.as_str(), "proxy_resolved_hosts"),
        ] {
            let error = http.download(url, 1).await.unwrap_err().to_string();
            assert!(error.contains(expected), "{url}: {error}");
        }
    }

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
            ("127.0.0.1/32", "keys", 3, "larger than 3 bytes"),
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
        let router =
            Router::new().fallback(async || ([(RETRY_AFTER, "7")], Redirect::temporary("/other")));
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
        let reply = post("http", "127.0.0.1/32").await.unwrap();
        assert_eq!((reply.status.as_u16(), reply.retry_after.as_deref()), (307, Some("7")));
        for scheme in ["http", "https"] {
            let reason = post(scheme, "10.0.0.0/8").await.unwrap_err().to_string();
            assert!(reason.contains("allowed_networks"), "{reason}");
            assert!(!reason.contains("token"), "{reason}");
        }
    }
}

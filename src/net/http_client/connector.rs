//! Connections to the host of a URL: direct or in a tunnel through the proxy, with or without TLS.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use http_body_util::Full;
use hyper::header::{HOST, PROXY_AUTHORIZATION};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use reqwest::Url;
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::OnceCell;
use tokio_rustls::TlsConnector;

use super::tls::tls_config_for;
use super::{Proxies, TlsError, basic_auth, run_blocking, send, tls_config};
use crate::dial::first_success;
use crate::resolver::Resolver;

/// Connection to a server.
pub type Stream = Box<dyn Transport>;

/// Socket, tunnel or TLS stream.
pub trait Transport: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Transport for T {}

/// Opens connections. The caller sets the time limit.
#[derive(Clone)]
pub struct Connector {
    proxies: Proxies,
    resolver: Resolver,
    insecure: bool,
    tls: Arc<OnceCell<Arc<ClientConfig>>>,
}

impl Default for Connector {
    fn default() -> Self {
        Self::new(Proxies::from_env())
    }
}

impl Connector {
    /// Creates a connector, which loads the certificate authorities when it first needs them.
    pub fn new(proxies: Proxies) -> Self {
        Self { proxies, resolver: Resolver::default(), insecure: false, tls: Arc::default() }
    }

    /// Sets whether every certificate is accepted.
    #[must_use]
    pub fn insecure(self, insecure: bool) -> Self {
        Self { insecure, tls: Arc::default(), ..self }
    }

    /// Trusts only the certificate authorities in a PEM text.
    ///
    /// # Errors
    /// The text has no usable certificate.
    pub fn trusting(self, pem: &str) -> Result<Self, TlsError> {
        let config = Arc::new(tls_config_for(pem)?);
        Ok(Self { insecure: false, tls: Arc::new(config.into()), ..self })
    }

    /// Returns true if [`Self::connect`] uses a proxy for `url`.
    pub fn uses_proxy(&self, url: &Url) -> bool {
        self.proxies.for_url(url).is_some()
    }

    /// Returns the addresses of the host of `url`, without the proxy.
    ///
    /// # Errors
    /// This host cannot resolve the name.
    pub async fn resolve(&self, url: &Url) -> io::Result<Vec<IpAddr>> {
        if let Ok(address) = host(url).parse::<IpAddr>() {
            return Ok(vec![address]);
        }
        let name = host(url).parse().map_err(|_| io::Error::from(io::ErrorKind::InvalidInput))?;
        let found = self.resolver.lookup(name).await?;
        Ok(found.iter().map(SocketAddr::ip).collect())
    }

    /// Connects to a URL that the operator trusts. If there is a proxy, it resolves the name.
    ///
    /// # Errors
    /// See [`ConnectError`].
    pub async fn connect(&self, url: &Url) -> Result<Stream, ConnectError> {
        let stream = self.connect_without_tls(url).await?;
        self.secure(url, stream).await
    }

    /// Like [`Self::connect`], for a caller that does the TLS handshake itself.
    ///
    /// # Errors
    /// See [`ConnectError`].
    pub async fn connect_without_tls(&self, url: &Url) -> Result<Stream, ConnectError> {
        let target = format!("{}:{}", url.host_str().unwrap_or_default(), port(url));
        match self.proxies.for_url(url) {
            Some(proxy) => self.tunnel(proxy, target).await,
            None => self.dial_host(url).await,
        }
    }

    /// Connects to one of `addresses`, and verifies the certificate for the host of `url`. A proxy
    /// is asked for the address and not for the name, so it cannot resolve it to another one.
    ///
    /// # Errors
    /// See [`ConnectError`].
    pub async fn connect_to(
        &self,
        url: &Url,
        addresses: Vec<IpAddr>,
    ) -> Result<Stream, ConnectError> {
        let stream = first_success(addresses, |address| self.reach(url, address)).await?;
        self.secure(url, stream).await
    }

    async fn reach(&self, url: &Url, address: IpAddr) -> Result<Stream, ConnectError> {
        match self.proxies.for_address(url, address) {
            Some(proxy) => {
                self.tunnel(proxy, SocketAddr::new(address, port(url)).to_string()).await
            }
            None => dial(address, port(url)).await,
        }
    }

    async fn dial_host(&self, url: &Url) -> Result<Stream, ConnectError> {
        let addresses = self.resolve(url).await?;
        first_success(addresses, |address| dial(address, port(url))).await
    }

    async fn tunnel(&self, proxy: &Url, target: String) -> Result<Stream, ConnectError> {
        Box::pin(self.request_tunnel(proxy, target)).await.map_err(|reason| ConnectError::Proxy {
            origin: proxy.origin().ascii_serialization(),
            reason: Box::new(reason),
        })
    }

    async fn request_tunnel(&self, proxy: &Url, target: String) -> Result<Stream, ConnectError> {
        let tcp = self.dial_host(proxy).await?;
        let stream = self.secure(proxy, tcp).await?;
        let mut request = Request::connect(target.as_str())
            .header(HOST, target.as_str())
            .body(Full::default())
            .map_err(io::Error::other)?;
        if let Some(credentials) = basic_auth(proxy) {
            request.headers_mut().insert(PROXY_AUTHORIZATION, credentials);
        }
        let response = send(stream, request).await.map_err(io::Error::other)?;
        if !response.status().is_success() {
            return Err(ConnectError::Refused { target, status: response.status() });
        }
        let tunnel = hyper::upgrade::on(response).await.map_err(io::Error::other)?;
        Ok(Box::new(TokioIo::new(tunnel)))
    }

    /// Adds TLS if the scheme of `url` requires it.
    async fn secure(&self, url: &Url, stream: Stream) -> Result<Stream, ConnectError> {
        if url.scheme() != "https" {
            return Ok(stream);
        }
        let name = ServerName::try_from(host(url).to_owned())
            .map_err(|_| TlsError::ServerName(host(url).to_owned()))?;
        let insecure = self.insecure;
        let load = move || tls_config(insecure).map(Arc::new);
        let config = self.tls.get_or_try_init(move || run_blocking(load)).await?;
        let handshake = Box::pin(TlsConnector::from(Arc::clone(config)).connect(name, stream));
        let tls = handshake.await.map_err(ConnectError::Handshake)?;
        Ok(Box::new(tls))
    }
}

async fn dial(address: IpAddr, port: u16) -> Result<Stream, ConnectError> {
    let tcp = TcpStream::connect((address, port)).await?;
    tcp.set_nodelay(true)?;
    Ok(Box::new(tcp))
}

fn host(url: &Url) -> &str {
    url.host_str().unwrap_or_default().trim_matches(['[', ']'])
}

fn port(url: &Url) -> u16 {
    url.port_or_known_default().unwrap_or_default()
}

/// Reason why there is no connection. No text contains a password or the path of a URL.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// The lookup or the connection failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The TLS client cannot be set up.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The server has no TLS, or its certificate is not trusted.
    #[error("TLS handshake failed: {0}")]
    Handshake(io::Error),
    /// The proxy did not open a tunnel.
    #[error(
        "proxy {origin}: {reason}; check its credentials and rules, or add the host to NO_PROXY"
    )]
    Proxy {
        /// Scheme, host and port of the proxy.
        origin: String,
        /// Step that failed.
        reason: Box<Self>,
    },
    /// The proxy answered with an error.
    #[error("CONNECT {target} returned {status}")]
    Refused {
        /// Requested host and port.
        target: String,
        /// Status of the proxy's response.
        status: StatusCode,
    },
}

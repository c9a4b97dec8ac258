//! Address of a control server, and the TCP or TLS connection to it.

use std::{
    fmt,
    net::{IpAddr, SocketAddr},
    path::Path,
    sync::Arc,
};

use anyhow::{Context as _, Result, bail, ensure};
use http::Uri;
use rustls::{
    ClientConfig, RootCertStore, client::Resumption, crypto::aws_lc_rs, pki_types::ServerName,
};
use tokio::{
    io::{AsyncBufRead, AsyncWrite, BufReader},
    net::{TcpSocket, TcpStream, lookup_host},
};
use tokio_rustls::TlsConnector;

/// Size of a connection's read buffer in bytes. Without it, rustls reads 4 KiB per system call.
const READ_BYTES: usize = 16 * 1024;

/// Connection with or without TLS.
pub trait Wire: AsyncBufRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncBufRead + AsyncWrite + Send + Unpin> Wire for T {}

/// Control server, one of its replicas, or a load balancer. A socket address converts to a server
/// without TLS.
#[derive(Clone)]
pub struct Server {
    address: SocketAddr,
    /// Local address of the connections; `None` lets the kernel choose.
    source: Option<IpAddr>,
    authority: String,
    tls: Option<(TlsConnector, ServerName<'static>)>,
}

impl Server {
    /// Resolves the host of an `http://` or `https://` URL; a URL without a scheme means `http://`.
    /// TLS trusts the certificates in the PEM file `ca_file`, or else the system's certificates.
    pub async fn resolve(url: &str, ca_file: Option<&Path>) -> Result<Self> {
        let invalid = || format!("invalid server URL {url:?}; use https://HOST[:PORT]");
        let uri: Uri = url.parse().with_context(invalid)?;
        let authority = uri.authority().with_context(invalid)?;
        let host = authority.host().trim_matches(['[', ']']);
        let (tls, default_port) = match uri.scheme_str() {
            None | Some("http") => (None, 80),
            Some("https") => {
                let name = ServerName::try_from(host.to_owned()).with_context(invalid)?;
                (Some((connector(ca_file)?, name)), 443)
            }
            Some(_) => bail!(invalid()),
        };
        let has_port = !authority.as_str().ends_with(authority.host());
        let port =
            if has_port { authority.port_u16().with_context(invalid)? } else { default_port };
        let unknown = || format!("resolve the host {host:?}");
        let addresses = lookup_host((host, port)).await.with_context(unknown)?;
        Ok(Self {
            // IPv4 is preferred, because many servers listen on 0.0.0.0 only.
            address: addresses.min_by_key(SocketAddr::is_ipv6).with_context(unknown)?,
            source: None,
            authority: authority.to_string(),
            tls,
        })
    }

    /// Returns the server with the same name at another address, such as a replica behind a load
    /// balancer.
    pub fn at(&self, address: SocketAddr) -> Self {
        Self { address, ..self.clone() }
    }

    /// Returns the server as reached from this local address.
    pub fn with_source(&self, source: IpAddr) -> Self {
        Self { source: Some(source), ..self.clone() }
    }

    /// Returns the value of the `Host` header.
    pub(super) fn authority(&self) -> &str {
        &self.authority
    }

    async fn dial(&self) -> std::io::Result<TcpStream> {
        let socket = match self.address {
            SocketAddr::V4(_) => TcpSocket::new_v4()?,
            SocketAddr::V6(_) => TcpSocket::new_v6()?,
        };
        if let Some(source) = self.source {
            socket.bind((source, 0).into())?;
        }
        socket.connect(self.address).await
    }

    /// Opens a connection.
    pub async fn connect(&self) -> Result<Box<dyn Wire>> {
        let tcp = self.dial().await.with_context(|| format!("dial {}", self.address))?;
        tcp.set_nodelay(true)?;
        let tcp = BufReader::with_capacity(READ_BYTES, tcp);
        let Some((connector, name)) = &self.tls else {
            return Ok(Box::new(tcp));
        };
        // Boxed, so that the state of the handshake does not enlarge every caller's future.
        let tls = Box::pin(connector.connect(name.clone(), tcp)).await;
        Ok(Box::new(tls.context("TLS handshake")?))
    }
}

impl From<SocketAddr> for Server {
    fn from(address: SocketAddr) -> Self {
        Self { address, source: None, authority: address.to_string(), tls: None }
    }
}

impl From<&Self> for Server {
    fn from(server: &Self) -> Self {
        server.clone()
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.address.fmt(f)
    }
}

fn connector(ca_file: Option<&Path>) -> Result<TlsConnector> {
    let loaded = match ca_file {
        Some(_) => rustls_native_certs::load_certs_from_paths(ca_file, None),
        None => rustls_native_certs::load_native_certs(),
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(loaded.certs);
    let place = ca_file.map_or_else(|| "the system".into(), Path::to_string_lossy);
    ensure!(!roots.is_empty(), "no certificate to trust in {place}");
    let mut config = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    // Nodes share this configuration, but real ones share no sessions.
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_url_gives_the_address_and_the_host_header() {
        for (url, address, authority) in [
            ("127.0.0.1:8080", "127.0.0.1:8080", "127.0.0.1:8080"),
            ("http://127.0.0.1/", "127.0.0.1:80", "127.0.0.1"),
            ("http://[::1]:81", "[::1]:81", "[::1]:81"),
        ] {
            let server = Server::resolve(url, None).await.unwrap();
            assert_eq!((&*server.to_string(), server.authority()), (address, authority));
        }
    }

    #[tokio::test]
    async fn another_scheme_or_a_missing_certificate_file_is_refused() {
        assert!(Server::resolve("ftp://127.0.0.1", None).await.is_err());
        let missing = Some(Path::new("/missing.pem"));
        let error = Server::resolve("https://127.0.0.1", missing).await.err().unwrap();
        assert_eq!(error.to_string(), "no certificate to trust in /missing.pem");
    }
}

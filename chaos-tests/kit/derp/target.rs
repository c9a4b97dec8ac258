//! Address of a server under test, and the connections to it.

use std::net::SocketAddr;
use std::str::FromStr;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use tokio::io::{AsyncRead, AsyncWrite, BufReader};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::{
    self, CipherSuite, ClientConfig, DigitallySignedStruct, SignatureScheme,
};

/// Size of the read buffer below TLS, which by itself reads 4 KiB per system call.
const READ_BYTES: usize = 64 * 1024;

/// Server under test, written as `SCHEME://IP:PORT`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Target {
    /// Protocol of the server.
    pub scheme: Scheme,
    /// Address of the server.
    pub address: SocketAddr,
}

/// Protocol of a server under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheme {
    /// `http`: DERP without TLS.
    Http,
    /// `https`: DERP inside TLS.
    Https,
    /// `proxy`: TLS to `hs-load proxy`, which has no handshake and changes no frame.
    Proxy,
}

/// Byte stream to a server.
pub trait Transport: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Transport for S {}

impl Target {
    /// Opens a connection, with TLS if the scheme has it.
    pub async fn dial(self) -> Result<Box<dyn Transport>> {
        let address = self.address;
        let tcp = TcpStream::connect(address)
            .await
            .with_context(|| format!("cannot connect to {address}"))?;
        tcp.set_nodelay(true)?;
        let tcp = BufReader::with_capacity(READ_BYTES, tcp);
        if self.scheme == Scheme::Http {
            return Ok(Box::new(tcp));
        }
        let tls = connector()?.connect(address.ip().into(), tcp).await;
        Ok(Box::new(tls.context("TLS handshake failed")?))
    }
}

impl FromStr for Target {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let (scheme, address) = match text.split_once("://") {
            Some(("http", address)) => (Scheme::Http, address),
            Some(("https", address)) => (Scheme::Https, address),
            Some(("proxy", address)) => (Scheme::Proxy, address),
            Some(_) | None => bail!("expected https://, http:// or proxy://, then IP:PORT"),
        };
        let address = address.parse().context("expected IP:PORT")?;
        Ok(Self { scheme, address })
    }
}

/// Returns a connector that prefers AES-128-GCM, as official clients do on processors with AES
/// instructions.
fn connector() -> Result<TlsConnector> {
    let mut provider = aws_lc_rs::default_provider();
    provider
        .cipher_suites
        .sort_by_key(|suite| suite.suite() != CipherSuite::TLS13_AES_128_GCM_SHA256);
    let verifier =
        AnyServer { schemes: provider.signature_verification_algorithms.supported_schemes() };
    let config = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    Ok(Arc::new(config).into())
}

/// Verifier that accepts every server: the load generator sends only random bytes.
#[derive(Debug)]
struct AnyServer {
    schemes: Vec<SignatureScheme>,
}

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _leaf: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _leaf: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _message: &[u8],
        _leaf: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.schemes.clone()
    }
}

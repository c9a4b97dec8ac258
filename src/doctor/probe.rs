//! Connections and requests of the checks, each with a timeout.
//!
//! TLS accepts every certificate, so that a wrong one does not hide other faults. These requests
//! therefore never carry a credential.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hydrascale_config::ServerUrl;
use hydrascale_control::INTRODUCTION_PATH;
use hydrascale_net::clock::Clock;
use hydrascale_net::http_client::Proxies;
use hydrascale_net::proxy_protocol::ProxySenders;
use hydrascale_net::unverified_tls::AcceptAll;
use hydrascale_runtime::tasks::joined;
use hyper::header::{HOST, USER_AGENT};
use hyper::http::request::Builder;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::crypto::aws_lc_rs;
use rustls_pki_types::{CertificateDer, ServerName};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, lookup_host};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::report::{Check, Report};

/// Timeout of each step on the network. It allows for two lost SYN packets.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout of a check of files, which may read a backup or run the command for the sealing key.
const FILES_TIMEOUT: Duration = Duration::from_secs(45);
/// Maximum size of a response; the expected ones have a few KiB.
pub(crate) const BODY_BYTES_MAX: usize = 256 << 10;
/// Maximum number of checked addresses of a name.
const ADDRESSES_MAX: usize = 16;

/// Settings of the checks, which tests replace.
#[derive(Clone)]
pub(crate) struct Probe {
    pub(crate) timeout: Duration,
    pub(crate) files_timeout: Duration,
    /// Certificate authorities of this host.
    pub(crate) authorities: Vec<CertificateDer<'static>>,
    /// Port that clients try before TLS.
    pub(crate) http_port: u16,
    pub(crate) clock: Clock,
    pub(crate) proxies: Proxies,
}

/// Listener that receives a request.
#[derive(Clone, Copy)]
pub(crate) struct Target<'a> {
    pub(crate) addr: SocketAddr,
    /// Name for TLS and for the header `Host`.
    pub(crate) host: &'a str,
    pub(crate) has_tls: bool,
    /// Addresses from which the listener expects the PROXY protocol.
    pub(crate) senders: Option<&'a ProxySenders>,
}

impl<'a> Target<'a> {
    /// Returns one of the addresses of a URL.
    pub(crate) fn of(url: &'a ServerUrl, ip: IpAddr) -> Self {
        Self {
            addr: SocketAddr::new(ip, url.port()),
            host: url.host(),
            has_tls: url.is_https(),
            senders: None,
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ProbeError {
    #[error("cannot be reached: {0}")]
    Connect(io::Error),
    #[error("neither accepts nor refuses connections")]
    Dropped,
    #[error("accepts connections, but does not answer")]
    Silent,
    #[error("closes connections without an answer")]
    Closed,
    #[error("fails the TLS handshake: {0}")]
    Tls(rustls::Error),
    #[error("does not send a valid HTTP response")]
    NotHttp,
}

pub(crate) type Answer = Response<Bytes>;

trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

/// Connection for one request.
pub(crate) struct Connection {
    stream: Box<dyn Stream>,
    host_header: String,
    timeout: Duration,
    pub(crate) local: SocketAddr,
    /// Certificates of the server; empty without TLS.
    pub(crate) chain: Vec<CertificateDer<'static>>,
}

impl Probe {
    pub(crate) fn system() -> Self {
        Self::with_authorities(rustls_native_certs::load_native_certs().certs)
    }

    fn with_authorities(authorities: Vec<CertificateDer<'static>>) -> Self {
        Self {
            timeout: TIMEOUT,
            files_timeout: FILES_TIMEOUT,
            authorities,
            http_port: 80,
            clock: Clock::system(),
            proxies: Proxies::from_env(),
        }
    }

    /// Returns the addresses of a name; at least one.
    pub(crate) async fn resolve(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        let found = timeout(self.timeout, lookup_host((host, 0))).await??;
        let mut ips: Vec<IpAddr> = found.map(|address| address.ip()).collect();
        ips.sort_unstable();
        ips.dedup();
        ips.truncate(ADDRESSES_MAX);
        if ips.is_empty() {
            return Err(io::ErrorKind::NotFound.into());
        }
        Ok(ips)
    }

    pub(crate) async fn connect(&self, addr: SocketAddr) -> Result<TcpStream, ProbeError> {
        let connected = timeout(self.timeout, TcpStream::connect(addr))
            .await
            .map_err(|_| ProbeError::Dropped)?;
        connected.map_err(ProbeError::Connect)
    }

    pub(crate) async fn open(&self, target: Target<'_>) -> Result<Connection, ProbeError> {
        let mut tcp = self.connect(target.addr).await?;
        let local = tcp.local_addr().map_err(ProbeError::Connect)?;
        if target.senders.is_some_and(|senders| senders.contains(local.ip())) {
            let written = tcp.write_all(b"PROXY UNKNOWN\r\n").await;
            written.map_err(|_| ProbeError::Closed)?;
        }
        let (stream, chain): (Box<dyn Stream>, _) = if target.has_tls {
            let name = ServerName::try_from(target.host.to_owned())
                .unwrap_or_else(|_| target.addr.ip().into());
            let handshake = connector().map_err(ProbeError::Tls)?.connect(name, tcp);
            let tls = timeout(self.timeout, handshake)
                .await
                .map_err(|_| ProbeError::Silent)?
                .map_err(tls_error)?;
            let chain = tls.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
            (Box::new(tls), chain)
        } else {
            (Box::new(tcp), Vec::new())
        };
        Ok(Connection {
            stream,
            host_header: host_header(target),
            timeout: self.timeout,
            local,
            chain,
        })
    }

    pub(crate) async fn get(&self, target: Target<'_>, path: &str) -> Result<Answer, ProbeError> {
        self.open(target).await?.send(Request::get(path)).await
    }

    /// Runs a check that reads files on another thread, because a file system can hang.
    pub(crate) async fn blocking(
        &self,
        check: Check,
        work: impl FnOnce(&mut Report) + Send + 'static,
    ) -> Report {
        let running = spawn_blocking(|| {
            let mut report = Report::default();
            work(&mut report);
            report
        });
        let finished = timeout(self.files_timeout, running).await;
        finished.ok().and_then(joined).unwrap_or_else(|| {
            let mut report = Report::default();
            let limit = self.files_timeout;
            report.error(
                check,
                format!("reading the files did not finish within {limit:?}"),
                "check the disks and the network file systems that the configuration refers to",
            );
            report
        })
    }
}

/// Returns the addresses of the host of `url`; none if it cannot be resolved.
pub async fn resolve_url(url: &ServerUrl) -> Vec<IpAddr> {
    let probe = Probe::with_authorities(Vec::new());
    probe.resolve(url.host()).await.unwrap_or_default()
}

/// Sends a question to the cluster at one address of `url`, on a new connection. Returns the body of
/// a successful response.
pub async fn ask_url(url: &ServerUrl, ip: IpAddr, question: Vec<u8>) -> Option<Bytes> {
    let probe = Probe::with_authorities(Vec::new());
    let connection = probe.open(Target::of(url, ip)).await.ok()?;
    let answer =
        connection.send_body(Request::post(INTRODUCTION_PATH), question.into()).await.ok()?;
    answer.status().is_success().then(|| answer.into_body())
}

impl Connection {
    pub(crate) async fn send(self, request: Builder) -> Result<Answer, ProbeError> {
        self.send_body(request, Bytes::new()).await
    }

    async fn send_body(self, request: Builder, body: Bytes) -> Result<Answer, ProbeError> {
        let request = request
            .header(HOST, self.host_header)
            .header(USER_AGENT, "hydrascale-doctor")
            .body(Full::new(body))
            .map_err(|_| ProbeError::NotHttp)?;
        let answer = timeout(self.timeout, exchange(self.stream, request)).await;
        answer.map_err(|_| ProbeError::Silent)?
    }
}

async fn exchange(
    stream: Box<dyn Stream>,
    request: Request<Full<Bytes>>,
) -> Result<Answer, ProbeError> {
    let failure = |error: hyper::Error| match error.is_parse() {
        true => ProbeError::NotHttp,
        false => ProbeError::Closed,
    };
    let handshake = hyper::client::conn::http1::handshake(TokioIo::new(stream));
    let (mut sender, connection) = handshake.await.map_err(failure)?;
    let answer = async {
        let response = sender.send_request(request).await.map_err(failure)?;
        let (head, body) = response.into_parts();
        let body = Limited::new(body, BODY_BYTES_MAX)
            .collect()
            .await
            .map(|collected| collected.to_bytes())
            .unwrap_or_default();
        Ok(Response::from_parts(head, body))
    };
    tokio::pin!(answer);
    tokio::select! {
        answer = &mut answer => answer,
        // The connection may end first, and may have read the response before that.
        _ = connection => answer.await,
    }
}

fn connector() -> Result<TlsConnector, rustls::Error> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let mut config = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AcceptAll(provider)))
        .with_no_client_auth();
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(TlsConnector::from(Arc::new(config)))
}

fn tls_error(error: io::Error) -> ProbeError {
    error.downcast().map_or(ProbeError::Closed, ProbeError::Tls)
}

fn host_header(target: Target<'_>) -> String {
    let host = match target.host.contains(':') {
        true => format!("[{}]", target.host),
        false => target.host.to_owned(),
    };
    match (target.has_tls, target.addr.port()) {
        (true, 443) | (false, 80) => host,
        (_, port) => format!("{host}:{port}"),
    }
}

//! DERP client whose encryption is separate from its IO.

use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use crypto_box::aead::Aead;
use crypto_box::{SalsaBox, SecretKey};
use hydrascale_relay::derp::RelayServer;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, ClientConnection, RootCertStore};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

const SERVER_KEY: u8 = 0x01;
const CLIENT_INFO: u8 = 0x02;
const SERVER_INFO: u8 = 0x03;
/// Type of the frame with a packet for the relay.
pub(super) const SEND_PACKET: u8 = 0x04;
/// Type of the frame with a packet from the relay.
pub(super) const RECV_PACKET: u8 = 0x05;

/// Upgrade request that gets no HTTP response.
const FAST_START: &[u8] = b"GET /derp HTTP/1.1\r\nHost: relay\r\nUpgrade: DERP\r\n\
    Connection: Upgrade\r\nDerp-Fast-Start: 1\r\n\r\n";

/// Encodes a frame whose payload consists of these parts.
pub(super) fn frame(kind: u8, parts: &[&[u8]]) -> Vec<u8> {
    let payload = parts.concat();
    [&[kind][..], &(payload.len() as u32).to_be_bytes(), &payload].concat()
}

/// Admitted client.
pub(super) struct Client {
    /// Public node key.
    pub(super) key: [u8; 32],
    /// Blocking connection below TLS.
    pub(super) tcp: std::net::TcpStream,
    tls: ClientConnection,
}

impl Client {
    /// Connects with the node key that `seed` determines.
    pub(super) async fn connect(relay: &RelayServer, certificate: &Path, seed: u8) -> Result<Self> {
        let secret = SecretKey::from([seed; 32]);
        let (key, nonce) = (secret.public_key().to_bytes(), [seed; 24]);
        let cipher = SalsaBox::new(&relay.handle().public_key().into(), &secret);
        let info = cipher.encrypt(&nonce.into(), &br#"{"version":2}"#[..]);
        let info = info.map_err(anyhow::Error::msg)?;
        let info = frame(CLIENT_INFO, &[&key, &nonce, &info]);
        let mut io = dial(relay, certificate).await?;
        io.write_all(&[FAST_START, &info].concat()).await?;
        io.flush().await?;
        for expected in [SERVER_KEY, SERVER_INFO] {
            let (kind, len) = (io.read_u8().await?, io.read_u32().await?);
            ensure!(
                kind == expected,
                "frame has type {kind}, expected {expected}"
            );
            io.read_exact(&mut vec![0; len as usize]).await?;
        }
        let (tcp, tls) = io.into_inner();
        let tcp = tcp.into_std()?;
        tcp.set_nonblocking(false)?;
        Ok(Self { key, tcp, tls })
    }

    /// Returns the TLS records for these bytes.
    pub(super) fn encrypt(&mut self, plaintext: &[u8]) -> Result<Vec<u8>> {
        self.tls.writer().write_all(plaintext)?;
        let mut records = Vec::new();
        while self.tls.wants_write() {
            self.tls.write_tls(&mut records)?;
        }
        Ok(records)
    }

    /// Returns the content of these TLS records.
    pub(super) fn decrypt(&mut self, mut records: &[u8]) -> Result<Vec<u8>> {
        let mut plaintext = Vec::new();
        while !records.is_empty() {
            self.tls.read_tls(&mut records)?;
            let len = self.tls.process_new_packets()?.plaintext_bytes_to_read();
            io::copy(&mut self.tls.reader().take(len as u64), &mut plaintext)?;
        }
        Ok(plaintext)
    }
}

async fn dial(relay: &RelayServer, certificate: &Path) -> Result<TlsStream<TcpStream>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(certificate)?)?;
    let config = ClientConfig::builder()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let address = relay.local_addr().context("the relay has no port")?;
    let tcp = TcpStream::connect(address).await?;
    tcp.set_nodelay(true)?;
    let connector = TlsConnector::from(Arc::new(config));
    Ok(connector.connect(address.ip().into(), tcp).await?)
}

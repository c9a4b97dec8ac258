//! DERP client for tests with its own codec, so that a bug of the relay's codec cannot hide itself.

use std::io;
use std::sync::Arc;

use crypto_box::SalsaBox;
use crypto_box::aead::Aead;
use hydrascale_net::websocket::WebSocketIo;
use hydrascale_types::NodeKey;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, aws_lc_rs};
use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use sha2::{Digest, Sha256};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::Role;

use super::{TEST_TIMEOUT, TestRelay};

/// Start of the packets that relays treat as path discovery.
const DISCO: &[u8] = b"TS\xf0\x9f\x92\xac";

/// Transport of a client connection.
pub(crate) trait Transport: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Transport for T {}

/// Connected client.
pub(crate) struct TestClient {
    pub(crate) key: NodeKey,
    cipher: SalsaBox,
    io: Box<dyn Transport>,
}

/// Encodes a frame.
fn frame(kind: u8, payload: &[u8]) -> Vec<u8> {
    let len = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&[kind][..], &len, payload].concat()
}

/// Returns the secret key for `seed`.
fn secret(seed: u8) -> crypto_box::SecretKey {
    crypto_box::SecretKey::from([seed; 32])
}

/// Returns the public key for `seed`.
pub(crate) fn key(seed: u8) -> NodeKey {
    NodeKey::from_bytes(*secret(seed).public_key().as_bytes())
}

/// Connects to the relay over TLS. The certificate must match the hash that the relay publishes.
pub(crate) async fn dial(relay: &TestRelay, alpn: &[&str]) -> io::Result<TlsStream<TcpStream>> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let verifier = PinVerifier {
        pin: relay.cert_name.clone(),
        algorithms: provider.signature_verification_algorithms,
    };
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    config.alpn_protocols = alpn.iter().map(|name| name.as_bytes().to_vec()).collect();
    let tcp = TcpStream::connect(relay.addr()).await?;
    let name = ServerName::from(relay.addr().ip());
    TlsConnector::from(Arc::new(config))
        .connect(name, tcp)
        .await
}

impl TestClient {
    /// Upgrades to DERP and reads the relay's key.
    pub(crate) async fn upgrade(relay: &TestRelay, seed: u8) -> Self {
        Self::upgrade_over(relay, seed, dial(relay, &[]).await.unwrap()).await
    }

    /// Like [`Self::upgrade`], on an open connection.
    pub(crate) async fn upgrade_over(
        relay: &TestRelay,
        seed: u8,
        mut io: impl Transport + 'static,
    ) -> Self {
        let request =
            b"GET /derp HTTP/1.1\r\nHost: r\r\nUpgrade: DERP\r\nConnection: Upgrade\r\n\r\n";
        io.write_all(request).await.unwrap();
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(io.read_u8().await.unwrap());
        }
        assert!(head.starts_with(b"HTTP/1.1 101 Switching Protocols\r\n"));
        let mut client = Self::over(relay, seed, Box::new(io));
        client.expect_server_key(relay).await;
        client
    }

    /// Upgrades to DERP inside a WebSocket and reads the relay's key.
    pub(crate) async fn websocket(relay: &TestRelay, seed: u8) -> Self {
        Self::websocket_over(relay, seed, dial(relay, &[]).await.unwrap()).await
    }

    /// Like [`Self::websocket`], on an open connection.
    pub(crate) async fn websocket_over(
        relay: &TestRelay,
        seed: u8,
        io: impl Transport + 'static,
    ) -> Self {
        let io = Self::open_websocket_over(io).await;
        let mut client = Self::over(relay, seed, io);
        client.expect_server_key(relay).await;
        client
    }

    /// Upgrades to DERP inside a WebSocket.
    pub(crate) async fn open_websocket(relay: &TestRelay) -> Box<dyn Transport> {
        Self::open_websocket_over(dial(relay, &[]).await.unwrap()).await
    }

    async fn open_websocket_over(mut io: impl Transport + 'static) -> Box<dyn Transport> {
        let request = b"GET /derp HTTP/1.1\r\nHost: r\r\nUpgrade: websocket\r\n\
            Connection: Upgrade\r\nSec-WebSocket-Version: 13\r\n\
            Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Protocol: derp\r\n\r\n";
        io.write_all(request).await.unwrap();
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(io.read_u8().await.unwrap());
        }
        assert!(head.starts_with(b"HTTP/1.1 101 "));
        let socket = WebSocketStream::from_raw_socket(io, Role::Client, None).await;
        Box::new(WebSocketIo::new(socket))
    }

    /// Connects with fast start: sends the upgrade, `ClientInfo` and a first packet together,
    /// without waiting for a response.
    pub(crate) async fn fast_start(
        relay: &TestRelay,
        seed: u8,
        dst: NodeKey,
        packet: &[u8],
    ) -> Self {
        let io = dial(relay, &[]).await.unwrap();
        let mut client = Self::over(relay, seed, Box::new(io));
        let request = b"GET /derp HTTP/1.1\r\nHost: r\r\nUpgrade: DERP\r\n\
            Connection: Upgrade\r\nDerp-Fast-Start: 1\r\n\r\n";
        let wire = [
            request,
            &client.client_info(br#"{"version":2}"#)[..],
            &frame(0x04, &[&dst.as_bytes()[..], packet].concat()),
        ];
        client.io.write_all(&wire.concat()).await.unwrap();
        client.io.flush().await.unwrap();
        client.expect_server_key(relay).await;
        client.expect_server_info().await;
        client
    }

    fn over(relay: &TestRelay, seed: u8, io: Box<dyn Transport>) -> Self {
        let cipher = SalsaBox::new(&relay.public_key.into(), &secret(seed));
        Self {
            key: key(seed),
            cipher,
            io,
        }
    }

    async fn expect_server_key(&mut self, relay: &TestRelay) {
        let (kind, payload) = self.frame().await.unwrap();
        assert_eq!(kind, 0x01);
        assert_eq!(
            payload,
            [&b"DERP\xf0\x9f\x94\x91"[..], &relay.public_key].concat()
        );
    }

    /// Upgrades to DERP and sends `ClientInfo`.
    pub(crate) async fn connect(relay: &TestRelay, seed: u8) -> Self {
        let mut client = Self::upgrade(relay, seed).await;
        client.send_client_info(br#"{"version":2}"#).await;
        client
    }

    /// Sends a `ClientInfo` frame with this JSON.
    pub(crate) async fn send_client_info(&mut self, json: &[u8]) {
        let wire = self.client_info(json);
        self.io.write_all(&wire).await.unwrap();
        self.io.flush().await.unwrap();
    }

    fn client_info(&self, json: &[u8]) -> Vec<u8> {
        let nonce = [0x42; 24];
        let sealed = self.cipher.encrypt(&nonce.into(), json).unwrap();
        frame(0x02, &[&self.key.as_bytes()[..], &nonce, &sealed].concat())
    }

    /// Reads the `ServerInfo` frame, which ends the handshake.
    pub(crate) async fn expect_server_info(&mut self) {
        let (kind, payload) = self.frame().await.unwrap();
        assert_eq!(kind, 0x03);
        let (nonce, sealed) = payload.split_first_chunk::<24>().unwrap();
        let json = self.cipher.decrypt(&(*nonce).into(), sealed).unwrap();
        assert_eq!(json, br#"{"version":2}"#);
    }

    /// Sends any frame. Ignores write errors: a relay that refuses the frame by its header may
    /// close the connection before its end.
    pub(crate) async fn send_frame(&mut self, kind: u8, payload: &[u8]) {
        if self.io.write_all(&frame(kind, payload)).await.is_ok() {
            let _ = self.io.flush().await;
        }
    }

    /// Sends a packet.
    pub(crate) async fn send(&mut self, dst: NodeKey, packet: &[u8]) {
        self.send_frame(0x04, &[&dst.as_bytes()[..], packet].concat())
            .await;
    }

    /// Sends a packet that looks like path discovery.
    pub(crate) async fn send_disco(&mut self, dst: NodeKey, tail: &[u8]) {
        self.send(dst, &[DISCO, &[0; 56], tail].concat()).await;
    }

    /// Returns the next frame; `None` when the relay closed the connection.
    pub(crate) async fn frame(&mut self) -> Option<(u8, Vec<u8>)> {
        timeout(TEST_TIMEOUT, async {
            let kind = self.io.read_u8().await.ok()?;
            let len = self.io.read_u32().await.unwrap();
            let mut payload = vec![0; usize::try_from(len).unwrap()];
            self.io.read_exact(&mut payload).await.unwrap();
            Some((kind, payload))
        })
        .await
        .expect("timed out waiting for a frame")
    }

    /// Returns the next packet, which must be from `src`.
    pub(crate) async fn packet_from(&mut self, src: NodeKey) -> Vec<u8> {
        let (kind, payload) = self.frame().await.unwrap();
        assert_eq!(kind, 0x05, "{payload:?}");
        assert_eq!(payload[..32], src.as_bytes()[..]);
        payload[32..].to_vec()
    }

    /// Returns the reason of the next frame, which must be a `PeerGone` for `key`.
    pub(crate) async fn gone(&mut self, key: NodeKey) -> u8 {
        let (kind, payload) = self.frame().await.unwrap();
        assert_eq!((kind, payload.len()), (0x08, 33));
        assert_eq!(payload[..32], key.as_bytes()[..]);
        payload[32]
    }

    /// Waits until the relay has handled all frames sent so far.
    pub(crate) async fn sync(&mut self) {
        self.send_frame(0x12, b"sync-sync").await;
        let (kind, payload) = self.frame().await.unwrap();
        assert_eq!((kind, &payload[..]), (0x13, &b"sync-syn"[..]));
    }

    /// Waits until the relay closes the connection, and ignores frames before that.
    pub(crate) async fn expect_end(&mut self) {
        while self.frame().await.is_some() {}
    }
}

/// Verifier that accepts only the certificate whose hash the relay publishes, as clients do for
/// `sha256-raw` names.
#[derive(Debug)]
struct PinVerifier {
    pin: String,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for PinVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        assert!(intermediates.is_empty(), "a pinned certificate is alone");
        let hash = data_encoding::HEXLOWER.encode(&Sha256::digest(end_entity));
        assert_eq!(self.pin, format!("sha256-raw:{hash}"));
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls12_signature(message, cert, dss, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls13_signature(message, cert, dss, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

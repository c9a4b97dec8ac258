//! Steps and assertions on the DERP client of the test kit, whose codec is not that of the relay.

use std::io;
use std::sync::Arc;

use hydrascale_kit::derp::frame::{CLIENT_INFO, Frames, RECV_PACKET, SEND_PACKET, encode};
use hydrascale_kit::derp::{self, INFO, Node, Transport, UPGRADE};
use hydrascale_net::websocket::WebSocketIo;
use hydrascale_types::NodeKey;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, aws_lc_rs};
use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use sha2::{Digest, Sha256};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::Role;

use super::{TEST_TIMEOUT, TestRelay};

/// Start of the packets that relays treat as path discovery.
const DISCO: &[u8] = b"TS\xf0\x9f\x92\xac";

/// Connected client.
pub(crate) struct TestClient {
    pub(crate) key: NodeKey,
    node: Node,
    relay_key: [u8; 32],
    frames: Frames<Box<dyn Transport>>,
}

/// Returns the public key for `seed`.
pub(crate) fn key(seed: u8) -> NodeKey {
    NodeKey::from_bytes(Node::from_seed(seed).key())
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
    TlsConnector::from(Arc::new(config)).connect(name, tcp).await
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
        derp::upgrade(&mut io, "r", UPGRADE).await.unwrap();
        Self::over(relay, seed, Box::new(io)).await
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
        Self::over(relay, seed, Self::open_websocket_over(io).await).await
    }

    /// Upgrades to DERP inside a WebSocket.
    pub(crate) async fn open_websocket(relay: &TestRelay) -> Box<dyn Transport> {
        Self::open_websocket_over(dial(relay, &[]).await.unwrap()).await
    }

    async fn open_websocket_over(mut io: impl Transport + 'static) -> Box<dyn Transport> {
        let headers = "Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
            Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Protocol: derp";
        derp::upgrade(&mut io, "r", headers).await.unwrap();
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
        let mut io = dial(relay, &[]).await.unwrap();
        let info = Node::from_seed(seed).client_info(relay.public_key, INFO);
        let wire = [
            derp::upgrade_request("r", "Upgrade: DERP\r\nDerp-Fast-Start: 1").into_bytes(),
            encode(CLIENT_INFO, &[&info]),
            encode(SEND_PACKET, &[dst.as_bytes(), packet]),
        ];
        io.write_all(&wire.concat()).await.unwrap();
        io.flush().await.unwrap();
        let mut client = Self::over(relay, seed, Box::new(io)).await;
        client.expect_server_info().await;
        client
    }

    /// Reads the relay's key from an upgraded connection.
    async fn over(relay: &TestRelay, seed: u8, io: Box<dyn Transport>) -> Self {
        let mut frames = Frames::new(io);
        let relay_key = in_time(derp::receive_server_key(&mut frames)).await.unwrap();
        assert_eq!(relay_key, relay.public_key);
        Self { key: key(seed), node: Node::from_seed(seed), relay_key, frames }
    }

    /// Upgrades to DERP and sends `ClientInfo`.
    pub(crate) async fn connect(relay: &TestRelay, seed: u8) -> Self {
        let mut client = Self::upgrade(relay, seed).await;
        client.send_client_info(INFO).await;
        client
    }

    /// Sends a `ClientInfo` frame with this JSON.
    pub(crate) async fn send_client_info(&mut self, json: &[u8]) {
        let info = self.node.client_info(self.relay_key, json);
        self.frames.send(CLIENT_INFO, &[&info]).await.unwrap();
    }

    /// Reads the `ServerInfo` frame, which ends the handshake.
    pub(crate) async fn expect_server_info(&mut self) {
        let info = derp::receive_server_info(&mut self.frames, &self.node, self.relay_key);
        assert_eq!(in_time(info).await.unwrap(), INFO);
    }

    /// Sends any frame. Ignores write errors: a relay that refuses the frame by its header may
    /// close the connection before its end.
    pub(crate) async fn send_frame(&mut self, kind: u8, payload: &[u8]) {
        let _ = self.frames.send(kind, &[payload]).await;
    }

    /// Sends a packet.
    pub(crate) async fn send(&mut self, dst: NodeKey, packet: &[u8]) {
        self.send_frame(SEND_PACKET, &[&dst.as_bytes()[..], packet].concat()).await;
    }

    /// Sends a packet that looks like path discovery.
    pub(crate) async fn send_disco(&mut self, dst: NodeKey, tail: &[u8]) {
        self.send(dst, &[DISCO, &[0; 56], tail].concat()).await;
    }

    /// Returns the next frame; `None` when the relay closed the connection.
    pub(crate) async fn frame(&mut self) -> Option<(u8, Vec<u8>)> {
        let frame = in_time(self.frames.receive()).await;
        assert!(frame.is_ok() || self.frames.is_between_frames(), "{frame:?}");
        frame.ok().map(|frame| (frame.kind, frame.payload.to_vec()))
    }

    /// Returns the next packet, which must be from `src`.
    pub(crate) async fn packet_from(&mut self, src: NodeKey) -> Vec<u8> {
        let (kind, payload) = self.frame().await.unwrap();
        assert_eq!(kind, RECV_PACKET, "{payload:?}");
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

async fn in_time<T>(frame: impl Future<Output = T>) -> T {
    let frame = timeout(TEST_TIMEOUT, frame).await;
    frame.expect("timed out waiting for a frame")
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

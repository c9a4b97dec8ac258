//! Relays on the loopback interface, for tests.

#[cfg(test)]
pub(super) mod client;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use hydrascale_net::clock::now;
use hydrascale_types::NodeKey;
use tempfile::TempDir;

#[cfg(test)]
use self::client::TestClient;
use super::{
    Admission, CertificateSource, RelayConfig, RelayHandle, RelayListener, RelayPrivateKey,
    RelayServer, RelayTls, StaticNames, Verdict,
};

/// Maximum time that a test waits for a condition.
pub(super) const TEST_TIMEOUT: Duration = Duration::from_secs(20);

/// Relay on the loopback interface.
pub struct TestRelay {
    pub(super) server: RelayServer,
    /// Handle of the relay.
    pub handle: RelayHandle,
    pub(super) public_key: [u8; 32],
    pub(crate) cert_name: String,
    _dir: TempDir,
}

impl TestRelay {
    /// Starts a relay that admits clients by `admission`.
    pub fn start(admission: impl Fn(NodeKey) -> Verdict + Send + Sync + 'static) -> Self {
        Self::start_with(admission, |_| {})
    }

    /// Starts a relay with an adjusted configuration.
    pub fn start_with(
        admission: impl Fn(NodeKey) -> Verdict + Send + Sync + 'static,
        adjust: impl FnOnce(&mut RelayConfig),
    ) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("relay-cert.pem");
        let names = vec!["127.0.0.1".to_owned()];
        let source = CertificateSource::SelfSigned { path, names };
        let key = RelayPrivateKey::generate();
        let tls = RelayTls::load(source, &key.public_hex(), now()).unwrap();
        let mut config = RelayConfig::new(
            key,
            tls,
            Arc::new(AdmitBy(admission)),
            Arc::new(StaticNames::default()),
        );
        adjust(&mut config);
        let listener = RelayListener::bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let server = RelayServer::start(Some(listener), config).unwrap();
        let handle = server.handle();
        let cert_name = handle.cert_name().borrow().clone().unwrap();
        Self { public_key: handle.public_key(), server, handle, cert_name, _dir: dir }
    }

    /// Connects a client and waits for its admission. `seed` determines its key.
    #[cfg(test)]
    pub(super) async fn client(&self, seed: u8) -> TestClient {
        let mut client = TestClient::connect(self, seed).await;
        client.expect_server_info().await;
        client
    }

    /// Returns the listen address.
    pub fn addr(&self) -> SocketAddr {
        self.server.local_addr().unwrap()
    }

    /// Waits until `is_so` returns true; `what` describes the condition.
    pub(super) async fn wait_for(&self, what: &str, mut is_so: impl FnMut(&RelayHandle) -> bool) {
        let wait = async {
            while !is_so(&self.handle) {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        };
        tokio::time::timeout(TEST_TIMEOUT, wait)
            .await
            .unwrap_or_else(|_| panic!("timed out waiting for: {what}"));
    }
}

/// Admission by a function.
struct AdmitBy<F>(F);

impl<F: Fn(NodeKey) -> Verdict + Send + Sync + 'static> Admission for AdmitBy<F> {
    fn admit(&self, key: NodeKey, source: IpAddr) -> BoxFuture<'_, Verdict> {
        assert!(source.is_loopback());
        Box::pin(std::future::ready((self.0)(key)))
    }
}

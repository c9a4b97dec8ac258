//! rustls configurations for the three roles: replica as a server, replica as a client, joining
//! replica.

use std::sync::Arc;

use arc_swap::ArcSwap;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::server::{VerifierBuilderError, WebPkiClientVerifier};
use rustls::time_provider::TimeProvider;
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use rustls_pki_types::{CertificateDer, UnixTime};
use time::OffsetDateTime;
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert};

use super::verify::PinnedAuthority;
use super::{Authority, PeerName, ReplicaKey, SignError, sha256};
use crate::Cause;

const ALPN_HTTP2: &[u8] = b"h2";

/// Certificate and key that prove a replica's identity, and the authorities that it trusts.
pub(crate) struct Credentials {
    /// Certificate of the authority that signed the replica's certificate.
    pub(crate) authority: CertificateDer<'static>,
    /// Further trusted authorities, while one authority replaces another.
    pub(crate) also_trusted: Vec<CertificateDer<'static>>,
    /// Certificate of this replica.
    pub(crate) certificate: CertificateDer<'static>,
    /// Key pair of this replica.
    pub(crate) key: ReplicaKey,
    /// Log index of the newest renewal request that this certificate satisfies.
    pub(crate) renewed_at: u64,
    /// Log index of the records from which these credentials were made. Older records do not
    /// replace them.
    pub(crate) as_of: u64,
}

impl Credentials {
    fn chain(&self) -> Vec<CertificateDer<'static>> {
        // Joining replicas need the authority's certificate: they know only its hash.
        vec![self.certificate.clone(), self.authority.clone()]
    }

    /// Returns all trusted authorities.
    pub(crate) fn trusted(&self) -> impl Iterator<Item = &CertificateDer<'static>> {
        std::iter::once(&self.authority).chain(&self.also_trusted)
    }

    /// Checks that the authority has signed the certificate, and that the key belongs to it. An
    /// expired certificate passes.
    pub(crate) fn check(&self) -> Result<(), Cause> {
        client_settings(self)?;
        let anchors = [anchor_from_trusted_cert(&self.authority)?];
        let algorithms = provider().signature_verification_algorithms.all;
        let now = UnixTime::now();
        let usage = KeyUsage::server_auth();
        let certificate = EndEntityCert::try_from(&self.certificate)?;
        match certificate.verify_for_usage(algorithms, &anchors, &[], now, usage, None, None) {
            Ok(_)
            | Err(webpki::Error::CertExpired { .. } | webpki::Error::CertNotValidYet { .. }) => {
                Ok(())
            }
            Err(error) => Err(format!("the replica's certificate is invalid: {error}").into()),
        }
    }

    fn roots(&self) -> Result<Arc<RootCertStore>, TlsError> {
        let mut roots = RootCertStore::empty();
        for authority in self.trusted() {
            roots.add(authority.clone())?;
        }
        Ok(Arc::new(roots))
    }
}

/// Builds the server configuration of a replica. A client certificate is verified if one is
/// presented; each RPC decides if it requires one.
///
/// # Errors
/// The certificates and the key do not match.
pub(crate) fn server_settings(credentials: &Credentials) -> Result<Arc<ServerConfig>, TlsError> {
    let provider = provider();
    let verifier =
        WebPkiClientVerifier::builder_with_provider(credentials.roots()?, Arc::clone(&provider))
            .allow_unauthenticated()
            .build()?;
    let mut settings = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(verifier)
        .with_single_cert(credentials.chain(), credentials.key.private_key())?;
    settings.alpn_protocols = vec![ALPN_HTTP2.to_vec()];
    // Connections are few and long-lived: session resumption would only add a way around
    // verification.
    settings.send_tls13_tickets = 0;
    Ok(Arc::new(settings))
}

/// Builds the client configuration for connections to other replicas. The caller passes the
/// expected server name for each connection.
///
/// # Errors
/// The certificates and the key do not match.
pub(crate) fn client_settings(credentials: &Credentials) -> Result<Arc<ClientConfig>, TlsError> {
    let mut settings = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .with_root_certificates(credentials.roots()?)
        .with_client_auth_cert(credentials.chain(), credentials.key.private_key())?;
    settings.alpn_protocols = vec![ALPN_HTTP2.to_vec()];
    Ok(Arc::new(settings))
}

/// Server and client configurations of a running replica, for new connections. Both are replaced
/// together when the certificate is renewed; open connections are not affected.
#[derive(Clone)]
pub(crate) struct Tls(Arc<ArcSwap<(Arc<ServerConfig>, Arc<ClientConfig>)>>);

impl Tls {
    /// Builds the configurations from `credentials`. They check the expiry of certificates by
    /// `time`.
    ///
    /// # Errors
    /// The certificates and the key do not match.
    pub(crate) fn new(
        credentials: &Credentials,
        time: Arc<dyn TimeProvider>,
    ) -> Result<Self, TlsError> {
        let mut server = server_settings(credentials)?;
        let mut client = client_settings(credentials)?;
        Arc::make_mut(&mut server).time_provider = Arc::clone(&time);
        Arc::make_mut(&mut client).time_provider = time;
        let both = (server, client);
        Ok(Self(Arc::new(ArcSwap::from_pointee(both))))
    }

    /// Returns the configuration for incoming connections.
    pub(crate) fn server(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.0.load().0)
    }

    /// Returns the configuration for outgoing connections.
    pub(crate) fn client(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.0.load().1)
    }

    /// Replaces the configurations with the configurations of `by`.
    pub(crate) fn replace(&self, by: &Self) {
        self.0.store(by.0.load_full());
    }
}

/// Builds the client configuration of a joining replica: it has no certificate yet and accepts any
/// replica whose certificate the pinned authority signed.
///
/// # Errors
/// The TLS library does not support the protocol version.
pub(crate) fn join_settings(
    cluster_id: &str,
    ca_sha256: [u8; 32],
) -> Result<Arc<ClientConfig>, TlsError> {
    let provider = provider();
    let verifier = PinnedAuthority::new(cluster_id, ca_sha256, &provider);
    without_certificate(provider, verifier)
}

/// Builds the client configuration of a damaged replica: it presents its certificate and accepts
/// any replica of its cluster.
///
/// # Errors
/// The certificate and the key do not match.
pub(crate) fn rejoin_settings(
    cluster_id: &str,
    credentials: &Credentials,
) -> Result<Arc<ClientConfig>, TlsError> {
    let verifier = PinnedAuthority::new(cluster_id, sha256(&credentials.authority), &provider());
    let mut settings = client_settings(credentials)?;
    Arc::make_mut(&mut settings).dangerous().set_certificate_verifier(verifier);
    Ok(settings)
}

/// Builds the server configuration for the time before the cluster exists: a self-made certificate
/// that proves nothing, and no client certificates.
///
/// # Errors
/// The key cannot be generated.
pub(crate) fn uncertified_server(now: OffsetDateTime) -> Result<Arc<ServerConfig>, TlsError> {
    uncertified_server_with(&ReplicaKey::create()?, now)
}

/// Like [`uncertified_server`]; a handshake proves that the server has `key`.
///
/// # Errors
/// The certificate cannot be created.
pub(crate) fn uncertified_server_with(
    key: &ReplicaKey,
    now: OffsetDateTime,
) -> Result<Arc<ServerConfig>, TlsError> {
    let authority = Authority::create(NO_CLUSTER, now)?;
    let certificate = authority.sign(&PeerName::new(NO_CLUSTER, 0), &key.public_key(), now)?;
    let mut settings = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .with_no_client_auth()
        .with_single_cert(vec![certificate], key.private_key())?;
    settings.alpn_protocols = vec![ALPN_HTTP2.to_vec()];
    settings.send_tls13_tickets = 0;
    Ok(Arc::new(settings))
}

/// Builds a client configuration that accepts any server certificate. The messages must be
/// authenticated by themselves.
///
/// # Errors
/// The TLS library does not support the protocol version.
pub(crate) fn uncertified_client() -> Result<Arc<ClientConfig>, TlsError> {
    let provider = provider();
    let verifier = PinnedAuthority::accept_any(&provider);
    without_certificate(provider, verifier)
}

fn without_certificate(
    provider: Arc<CryptoProvider>,
    verifier: Arc<PinnedAuthority>,
) -> Result<Arc<ClientConfig>, TlsError> {
    let mut settings = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    settings.alpn_protocols = vec![ALPN_HTTP2.to_vec()];
    Ok(Arc::new(settings))
}

/// Placeholder for the cluster id in certificates that are made before the cluster exists.
const NO_CLUSTER: &str = "none";

fn provider() -> Arc<CryptoProvider> {
    Arc::new(aws_lc_rs::default_provider())
}

/// Error building a TLS configuration.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TlsError {
    /// rustls rejects the certificate, the key or the protocol version.
    #[error("TLS library rejects the certificate or key")]
    Rustls(#[from] rustls::Error),
    /// The certificate cannot be created.
    #[error("cannot create a certificate")]
    Sign(#[from] SignError),
    /// The client verifier cannot be built from the trusted authorities.
    #[error("cannot build the certificate verifier from the trusted authorities")]
    Verifier(#[from] VerifierBuilderError),
}

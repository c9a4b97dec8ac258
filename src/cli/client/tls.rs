//! TLS connections to replicas, verified with the host's certificate authorities, or not verified
//! with `cli.insecure`.

use std::sync::{Arc, OnceLock};

use hydrascale_net::unverified_tls::AcceptAll;
use rustls::crypto::aws_lc_rs;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::ServerName;
use tokio_rustls::TlsConnector;

/// Error in the setup of a TLS connection.
#[derive(Clone, Debug, thiserror::Error)]
pub enum TlsError {
    /// The host of the address cannot be sent as a server name.
    #[error("{0:?} is not a valid TLS server name")]
    ServerName(String),
    /// No certificate of a server can be verified.
    #[error(
        "this host has no certificate authorities: install ca-certificates, or set cli.insecure"
    )]
    NoAuthorities,
    /// The TLS library refused the settings.
    #[error(transparent)]
    Settings(#[from] rustls::Error),
}

/// Creates TLS connections; loads the certificate authorities for the first one.
#[derive(Clone)]
pub(super) struct Connector {
    insecure: bool,
    config: OnceLock<Result<Arc<ClientConfig>, TlsError>>,
}

impl Connector {
    pub(super) const fn new(insecure: bool) -> Self {
        Self { insecure, config: OnceLock::new() }
    }

    pub(super) fn for_host(
        &self,
        host: &str,
    ) -> Result<(TlsConnector, ServerName<'static>), TlsError> {
        let config = self.config.get_or_init(|| build(self.insecure)).clone()?;
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_| TlsError::ServerName(host.to_owned()))?;
        Ok((TlsConnector::from(config), name))
    }
}

fn build(insecure: bool) -> Result<Arc<ClientConfig>, TlsError> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()?;
    let mut config = if insecure {
        let verifier = Arc::new(AcceptAll(provider));
        builder.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth()
    } else {
        builder.with_root_certificates(native_roots()?).with_no_client_auth()
    };
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}

fn native_roots() -> Result<RootCertStore, TlsError> {
    let loaded = rustls_native_certs::load_native_certs();
    let mut roots = RootCertStore::empty();
    let (added, _) = roots.add_parsable_certificates(loaded.certs);
    if added == 0 {
        return Err(TlsError::NoAuthorities);
    }
    Ok(roots)
}

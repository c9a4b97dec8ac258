//! TLS settings of outgoing connections.

use std::sync::Arc;

use rustls::crypto::aws_lc_rs;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;

use crate::unverified_tls::AcceptAll;

/// Error in the setup of a TLS connection.
#[derive(Clone, Debug, thiserror::Error)]
pub enum TlsError {
    /// The host of the address cannot be sent as a server name.
    #[error("{0:?} is not a valid TLS server name")]
    ServerName(String),
    /// No certificate of a server can be verified.
    #[error(
        "this host has no certificate authorities: install ca-certificates, or set SSL_CERT_FILE"
    )]
    NoAuthorities,
    /// The files with the certificate authorities cannot be read.
    #[error("cannot load certificate authorities: {0}; check SSL_CERT_FILE and SSL_CERT_DIR")]
    Unreadable(String),
    /// A given text has no certificate authority.
    #[error("the text has no certificate in PEM, which starts with -----BEGIN CERTIFICATE-----")]
    NotPem,
    /// The TLS library refused the settings.
    #[error(transparent)]
    Settings(#[from] rustls::Error),
}

/// Returns settings that trust the authorities in `SSL_CERT_FILE` and `SSL_CERT_DIR`, or else those
/// of the system. With `insecure`, they accept every certificate. Blocks while it reads the files.
///
/// # Errors
/// No certificate authority can be loaded.
pub fn tls_config(insecure: bool) -> Result<ClientConfig, TlsError> {
    with_roots((!insecure).then(native_roots).transpose()?)
}

/// Returns settings that trust only the authorities in a PEM text.
pub(super) fn tls_config_for(pem: &str) -> Result<ClientConfig, TlsError> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(pem.as_bytes()).flatten());
    if roots.is_empty() { Err(TlsError::NotPem) } else { with_roots(Some(roots)) }
}

fn with_roots(roots: Option<RootCertStore>) -> Result<ClientConfig, TlsError> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()?;
    let mut config = if let Some(roots) = roots {
        builder.with_root_certificates(roots).with_no_client_auth()
    } else {
        let verifier = Arc::new(AcceptAll(provider));
        builder.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth()
    };
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(config)
}

fn native_roots() -> Result<RootCertStore, TlsError> {
    let loaded = rustls_native_certs::load_native_certs();
    let mut roots = RootCertStore::empty();
    let (added, _) = roots.add_parsable_certificates(loaded.certs);
    if added == 0 {
        let cause = loaded.errors.first().map(ToString::to_string);
        return Err(cause.map_or(TlsError::NoAuthorities, TlsError::Unreadable));
    }
    Ok(roots)
}

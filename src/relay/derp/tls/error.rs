//! Errors of the relay's certificate and TLS settings.

use std::io;
use std::path::PathBuf;

use hydrascale_net::certificate::CertificateError;

/// Errors of loading or generating the certificate.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// The certificate or its key cannot be used.
    #[error(transparent)]
    Certificate(#[from] CertificateError),
    /// The stored self-signed certificate is damaged.
    #[error("invalid certificate file {}: remove it to generate a new one", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
    },
    /// A self-signed certificate cannot be generated.
    #[error("cannot generate a self-signed certificate for {names:?}")]
    Make {
        /// Names of the certificate.
        names: Vec<String>,
        /// Cause.
        #[source]
        source: rcgen::Error,
    },
    /// A self-signed certificate cannot be stored.
    #[error("cannot write certificate {}", path.display())]
    Write {
        /// The file.
        path: PathBuf,
        /// Cause.
        #[source]
        source: io::Error,
    },
    /// The key of the certificate that all replicas share cannot be loaded.
    #[error("cannot load the key of the relay's shared certificate")]
    SharedKey(#[source] rustls::Error),
    /// The meta certificate with the relay's key cannot be generated.
    #[error("cannot generate the meta certificate with the relay's key")]
    Meta(#[source] rcgen::Error),
}

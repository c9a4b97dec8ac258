//! Reads small files of the data directory, and encodes PEM.

use std::path::Path;
use std::{fs, io};

use data_encoding::BASE64;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;

use super::error::IdentityError;

/// PEM label of certificates.
pub(super) const CERTIFICATE_LABEL: &str = "CERTIFICATE";

/// Reads a small text file; `None` if it is absent.
pub(super) fn read_text(path: &Path) -> Result<Option<String>, IdentityError> {
    match fs::read_to_string(path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(IdentityError::Io { path: path.to_owned(), source }),
    }
}

/// Reads a certificate stored as PEM.
pub(super) fn read_certificate(path: &Path) -> Result<CertificateDer<'static>, IdentityError> {
    let missing = || IdentityError::Missing { path: path.to_owned() };
    let text = read_text(path)?.ok_or_else(missing)?;
    CertificateDer::from_pem_slice(text.as_bytes())
        .map_err(|source| IdentityError::Damaged { path: path.to_owned(), source: source.into() })
}

/// Encodes DER as PEM (RFC 7468).
pub(super) fn to_pem(label: &str, der: &[u8]) -> String {
    let base64 = BASE64.encode(der);
    let mut text = format!("-----BEGIN {label}-----\n");
    let mut rest = base64.as_str();
    while !rest.is_empty() {
        let (line, after) = rest.split_at(rest.len().min(PEM_LINE));
        text.push_str(line);
        text.push('\n');
        rest = after;
    }
    text.push_str(&format!("-----END {label}-----\n"));
    text
}

/// Characters per line of PEM.
const PEM_LINE: usize = 64;

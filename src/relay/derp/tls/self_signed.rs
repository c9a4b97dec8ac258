//! Self-signed certificate of the relay, stored with its key in one PEM file.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;
use std::{fs, io};

use hydrascale_net::certificate::{CertificateError, parse_chain};
use hydrascale_types::Timestamp;
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, PKCS_ECDSA_P256_SHA256};
use time::{Duration, OffsetDateTime};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use zeroize::Zeroizing;

use super::error::TlsError;
use crate::derp::files;
use crate::derp::limits::{CERTIFICATE_DAYS, CERTIFICATE_RENEW_DAYS};

/// Returns the PEM file at `path`. Generates a new certificate if there is none, if it is for other
/// names, or if it expires soon.
pub(super) fn load_or_create(
    path: &Path,
    names: &[String],
    now: Timestamp,
) -> Result<Zeroizing<Vec<u8>>, TlsError> {
    match fs::read(path).map(Zeroizing::new) {
        Ok(pem) if is_usable(path, &pem, names, now)? => Ok(pem),
        Ok(_) => {
            tracing::info!(path = %path.display(), "relay certificate replaced");
            create(path, names, now)
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => create(path, names, now),
        Err(source) => {
            let path = path.to_owned();
            Err(CertificateError::Read { path, source }.into())
        }
    }
}

/// Returns true if a stored certificate can still be used.
fn is_usable(
    path: &Path,
    pem_bytes: &[u8],
    names: &[String],
    now: Timestamp,
) -> Result<bool, TlsError> {
    let damaged = || TlsError::Damaged { path: path.to_owned() };
    let chain = parse_chain(path, pem_bytes)?;
    let leaf = chain.first().ok_or_else(damaged)?;
    let (_, certificate) = x509_parser::parse_x509_certificate(leaf).map_err(|_| damaged())?;
    let days_left = (certificate.validity().not_after.timestamp() - seconds(now)) / 86_400;
    let wanted = names.iter().map(|name| normal(name)).collect::<BTreeSet<_>>();
    Ok(days_left >= CERTIFICATE_RENEW_DAYS && subject_names(&certificate) == wanted)
}

fn create(path: &Path, names: &[String], now: Timestamp) -> Result<Zeroizing<Vec<u8>>, TlsError> {
    let pem =
        generate(names, now).map_err(|source| TlsError::Make { names: names.to_vec(), source })?;
    files::write_private(path, &pem)
        .map_err(|source| TlsError::Write { path: path.to_owned(), source })?;
    Ok(pem)
}

/// Generates a certificate with an ECDSA P-256 key, which has the cheapest handshakes of the
/// algorithms that every client supports.
fn generate(names: &[String], now: Timestamp) -> Result<Zeroizing<Vec<u8>>, rcgen::Error> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let mut params = CertificateParams::new(names.to_vec())?;
    let mut subject = DistinguishedName::new();
    subject.push(DnType::CommonName, "hydrascale relay");
    params.distinguished_name = subject;
    let now =
        OffsetDateTime::from_unix_timestamp(seconds(now)).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    // The clock of this host may be ahead, and the clocks of clients behind.
    params.not_before = OffsetDateTime::UNIX_EPOCH;
    params.not_after = now + Duration::days(CERTIFICATE_DAYS);
    let certificate = params.self_signed(&key)?;
    let key_pem = Zeroizing::new(key.serialize_pem());
    Ok(Zeroizing::new([certificate.pem().as_bytes(), key_pem.as_bytes()].concat()))
}

fn seconds(now: Timestamp) -> i64 {
    now.unix_ms().div_euclid(1000)
}

/// Returns the names and addresses of a certificate.
fn subject_names(certificate: &X509Certificate<'_>) -> BTreeSet<String> {
    let Ok(Some(extension)) = certificate.subject_alternative_name() else {
        return BTreeSet::new();
    };
    let name_of = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(name) => Some(normal(name)),
        GeneralName::IPAddress(bytes) => address(bytes).map(|ip| ip.to_string()),
        GeneralName::OtherName(..)
        | GeneralName::RFC822Name(_)
        | GeneralName::X400Address(_)
        | GeneralName::DirectoryName(_)
        | GeneralName::EDIPartyName(_)
        | GeneralName::URI(_)
        | GeneralName::RegisteredID(_)
        | GeneralName::Invalid(..) => None,
    };
    extension.value.general_names.iter().filter_map(name_of).collect()
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

/// Returns the normalized form of a name or address.
fn normal(name: &str) -> String {
    match name.parse::<IpAddr>() {
        Ok(ip) => ip.to_string(),
        Err(_) => name.to_ascii_lowercase(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_from_a_clock_that_was_ahead_is_valid_at_the_real_time() {
        let real = 1_800_000_000;
        let ahead = Timestamp::from_unix_ms(2_000_000_000_000);
        let pem = generate(&["relay.test".to_owned()], ahead).unwrap();
        let chain = parse_chain(Path::new("relay.pem"), &pem).unwrap();
        let (_, certificate) = x509_parser::parse_x509_certificate(&chain[0]).unwrap();
        assert!(certificate.validity().not_before.timestamp() < real);
    }
}

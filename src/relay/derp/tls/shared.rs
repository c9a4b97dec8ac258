//! Self-signed certificate that is the same on all replicas, because they derive it from a secret of
//! the cluster. Ed25519 signatures need no random value, so equal inputs give equal bytes.

use std::sync::Arc;

use aws_lc_rs::hmac;
use hydrascale_net::certificate::IssuedCertificate;
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, PKCS_ED25519, date_time_ymd};
use rustls::crypto::CryptoProvider;
use rustls::sign::CertifiedKey;
use rustls_pki_types::PrivatePkcs8KeyDer;
use zeroize::Zeroizing;

use super::{TlsError, pin_of};

/// Separates this use of the secret from all others.
const PURPOSE: &[u8] = b"hydrascale relay certificate";
/// Start of an Ed25519 key in PKCS #8, before its 32 bytes (RFC 8410, section 10.3).
const PKCS8_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// Returns the certificate for `host`, with its pin as name. It does not expire, so that no clock
/// can make replicas differ.
pub(super) fn certificate(
    secret: &[u8],
    host: &str,
    provider: &CryptoProvider,
) -> Result<IssuedCertificate, TlsError> {
    let seed = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), PURPOSE);
    let pkcs8 = Zeroizing::new([PKCS8_PREFIX, seed.as_ref()].concat());
    let pkcs8 = PrivatePkcs8KeyDer::from(&pkcs8[..]);
    let names = vec![host.to_ascii_lowercase()];
    let generate = || {
        let mut params = CertificateParams::new(names.clone())?;
        params.distinguished_name = DistinguishedName::new();
        let subject = &mut params.distinguished_name;
        subject.push(DnType::CommonName, "hydrascale relay");
        params.not_before = date_time_ymd(1970, 1, 1);
        params.not_after = date_time_ymd(9999, 1, 1);
        params.self_signed(&KeyPair::from_pkcs8_der_and_sign_algo(&pkcs8, &PKCS_ED25519)?)
    };
    let leaf = generate().map_err(|source| TlsError::Make { names: names.clone(), source })?;
    let chain = vec![leaf.der().clone()];
    let certificate = CertifiedKey::from_der(chain, pkcs8.clone_key().into(), provider);
    Ok(IssuedCertificate {
        name: pin_of(leaf.der()),
        certificate: Arc::new(certificate.map_err(TlsError::SharedKey)?),
    })
}

#[cfg(test)]
mod tests {
    use rustls::crypto::aws_lc_rs::default_provider;

    use super::*;

    /// The pin is fixed, because replicas of two versions serve one address during an upgrade.
    #[test]
    fn replicas_with_the_same_secret_present_the_same_certificate() {
        let pin = |secret| {
            let made = certificate(&[secret; 32], "10.0.0.10", &default_provider());
            made.unwrap().name
        };
        let hash = "e60a1a7078c5f6e3e0df99580c9c965439f8cd6eb8fd2e44e634abb10efbaad5";
        assert_eq!(pin(1), format!("sha256-raw:{hash}"));
        assert_ne!(pin(1), pin(2));
    }
}

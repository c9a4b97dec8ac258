//! Certificate authority of the cluster, and the key pairs whose certificates it signs.

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PublicKeyData, SigningKey, SubjectPublicKeyInfo,
};
use rustls_pki_types::{
    CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, SubjectPublicKeyInfoDer,
};
use sha2::{Digest, Sha256};
use time::{Duration, OffsetDateTime};
use webpki::RawPublicKeyEntity;
use webpki::aws_lc_rs::ECDSA_P256_SHA256;
use x509_parser::certificate::X509CertificateParser;
use x509_parser::nom::Parser as _;
use zeroize::Zeroizing;

use super::PeerName;

/// Lifetime of the authority's certificate. An operator replaces it with `cluster rotate-ca`.
const AUTHORITY_LIFETIME: Duration = Duration::days(365 * 20);

/// Lifetime of a replica's certificate. The replica renews it long before its end, see
/// [`RENEW_BEFORE`].
pub(crate) const CERTIFICATE_LIFETIME: Duration = Duration::days(365);

/// Remaining lifetime below which a replica renews its certificate. It leaves operators time to
/// notice renewals that fail.
pub(crate) const RENEW_BEFORE: Duration = Duration::days(120);

/// Certificate authority of the cluster, with its signing key.
pub(crate) struct Authority {
    certificate: CertificateDer<'static>,
    key_pkcs8: Zeroizing<Vec<u8>>,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    /// Creates the authority of a new cluster.
    ///
    /// # Errors
    /// The key cannot be generated.
    pub(crate) fn create(cluster_id: &str, now: OffsetDateTime) -> Result<Self, SignError> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let mut params = CertificateParams::new(Vec::new())?;
        params.distinguished_name = common_name(&format!("hydrascale cluster {cluster_id}"));
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        set_validity(&mut params, now, AUTHORITY_LIFETIME);
        let certificate = params.self_signed(&key)?.der().clone();
        Self::load(certificate, Zeroizing::new(key.serialize_der()))
    }

    /// Loads a stored authority.
    ///
    /// # Errors
    /// The certificate or the key (PKCS#8 DER) is damaged.
    pub(crate) fn load(
        certificate: CertificateDer<'static>,
        key_pkcs8: Zeroizing<Vec<u8>>,
    ) -> Result<Self, SignError> {
        let key = KeyPair::try_from(&PrivatePkcs8KeyDer::from(key_pkcs8.as_slice()))?;
        let issuer = Issuer::from_ca_cert_der(&certificate, key)?;
        Ok(Self { certificate, key_pkcs8, issuer })
    }

    /// Returns the authority's certificate.
    pub(crate) fn certificate(&self) -> &CertificateDer<'static> {
        &self.certificate
    }

    /// Returns the signing key, PKCS#8 DER; secret.
    pub(crate) fn key_pkcs8(&self) -> &[u8] {
        &self.key_pkcs8
    }

    /// Signs a certificate that binds `name` to `public_key` (SubjectPublicKeyInfo DER).
    ///
    /// # Errors
    /// The key type is not supported.
    pub(crate) fn sign(
        &self,
        name: &PeerName,
        public_key: &[u8],
        now: OffsetDateTime,
    ) -> Result<CertificateDer<'static>, SignError> {
        let public_key = SubjectPublicKeyInfo::from_der(public_key)?;
        let mut params = CertificateParams::new(vec![name.to_string()])?;
        params.distinguished_name = common_name(&format!("replica {}", name.replica_id));
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        set_validity(&mut params, now, CERTIFICATE_LIFETIME);
        Ok(params.signed_by(&public_key, &self.issuer)?.der().clone())
    }
}

/// Key pair of a replica. The private key never leaves the data directory.
pub(crate) struct ReplicaKey(KeyPair);

impl ReplicaKey {
    /// Generates a key.
    ///
    /// # Errors
    /// The key cannot be generated.
    pub(crate) fn create() -> Result<Self, SignError> {
        Ok(Self(KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?))
    }

    /// Reads a key stored as PEM.
    ///
    /// # Errors
    /// The key is damaged.
    pub(crate) fn from_pem(pem: &str) -> Result<Self, SignError> {
        Ok(Self(KeyPair::from_pem(pem)?))
    }

    /// Encodes the key pair as PEM; secret.
    pub(crate) fn to_pem(&self) -> String {
        self.0.serialize_pem()
    }

    /// Encodes the public key as SubjectPublicKeyInfo DER.
    pub(crate) fn public_key(&self) -> Vec<u8> {
        self.0.subject_public_key_info()
    }

    /// Signs a message for [`is_signed_by`].
    ///
    /// # Errors
    /// The signature cannot be generated.
    pub(crate) fn sign(&self, message: &[u8]) -> Result<Vec<u8>, SignError> {
        Ok(self.0.sign(message)?)
    }

    /// Returns the private key for rustls.
    pub(crate) fn private_key(&self) -> PrivateKeyDer<'static> {
        PrivatePkcs8KeyDer::from(self.0.serialize_der()).into()
    }
}

/// Returns true if the [`ReplicaKey`] with `public_key` has signed `message`.
pub(crate) fn is_signed_by(public_key: &[u8], message: &[u8], signature: &[u8]) -> bool {
    let der = SubjectPublicKeyInfoDer::from(public_key);
    RawPublicKeyEntity::try_from(&der)
        .is_ok_and(|key| key.verify_signature(ECDSA_P256_SHA256, message, signature).is_ok())
}

/// Returns the SHA-256 hash of a certificate's DER, which join tokens contain.
pub(crate) fn sha256(certificate: &CertificateDer<'_>) -> [u8; 32] {
    Sha256::digest(certificate).into()
}

/// Returns the end of a certificate's validity in milliseconds since the Unix epoch; 0 if the
/// certificate cannot be parsed.
pub(crate) fn expires_ms(certificate: &CertificateDer<'_>) -> i64 {
    let mut parser = X509CertificateParser::new().with_deep_parse_extensions(false);
    parser.parse(certificate.as_ref()).map_or(0, |(_, certificate)| {
        let end = certificate.validity().not_after;
        end.timestamp().saturating_mul(1000)
    })
}

/// Makes a certificate valid from the Unix epoch on: neither a signer whose clock is ahead nor a
/// verifier whose clock is behind may cut a replica off.
fn set_validity(params: &mut CertificateParams, now: OffsetDateTime, lifetime: Duration) {
    params.not_before = OffsetDateTime::UNIX_EPOCH;
    params.not_after = now.saturating_add(lifetime);
}

fn common_name(name: &str) -> DistinguishedName {
    let mut distinguished = DistinguishedName::new();
    distinguished.push(DnType::CommonName, name);
    distinguished
}

/// Error creating or parsing a key or a certificate.
#[derive(Debug, thiserror::Error)]
#[error("cannot create or parse a key or certificate")]
pub(crate) struct SignError(#[from] rcgen::Error);

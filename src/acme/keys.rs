//! Private keys in the replicated state, and the checks of an issued chain.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use hydrascale_cluster::secrets::encryption::{decrypt, encrypt};
use hydrascale_cluster::{Cluster, unseal_noise_key};
use hydrascale_net::certificate::parse_chain;
use hydrascale_proto::state::v1::{AcmeCertificate, AcmeSettings};
use hydrascale_raft::Keyring;
use hydrascale_types::{MachinePrivateKey, Timestamp};
use rcgen::{CertificateParams, DistinguishedName, KeyPair};
use rustls::client::verify_server_name;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::server::ParsedCertificate;
use rustls::sign::CertifiedKey;
use rustls_pki_types::{PrivatePkcs8KeyDer, ServerName};
use x509_parser::parse_x509_certificate;
use zeroize::Zeroizing;

use super::failure::Failure;

pub(super) const ACCOUNT_KEY: &str = "key of the ACME account";
pub(super) const CERTIFICATE_KEY: &str = "key of the ACME certificate";
/// Time by which the authority's clock may be ahead.
const CLOCK_TOLERANCE: Duration = Duration::from_mins(1);

/// Access to the encrypted private keys, which are in the format PKCS #8.
#[derive(Clone)]
pub struct Keys {
    /// Cluster whose Noise key encrypts them.
    pub cluster: Cluster,
    /// Keys that unseal the Noise key.
    pub keyring: Keyring,
}

impl Keys {
    pub(super) fn encrypt(&self, label: &str, key: &[u8]) -> Result<Bytes, Failure> {
        Ok(encrypt(&self.noise_key()?, label, key)?.into())
    }

    pub(super) fn decrypt(
        &self,
        label: &str,
        stored: &[u8],
    ) -> Result<Zeroizing<Vec<u8>>, Failure> {
        Ok(decrypt(&self.noise_key()?, label, stored)?)
    }

    pub(super) fn noise_key(&self) -> Result<MachinePrivateKey, Failure> {
        let key = unseal_noise_key(&self.keyring.keys(), &self.cluster.state())?;
        key.ok_or_else(|| Failure::new("there is no tailnet yet"))
    }

    /// Returns the request for a certificate, in DER.
    pub(super) fn signing_request(
        &self,
        hostname: &str,
        encrypted_key: &[u8],
    ) -> Result<Vec<u8>, Failure> {
        let key = KeyPair::try_from(self.decrypt(CERTIFICATE_KEY, encrypted_key)?.as_slice())?;
        let mut params = CertificateParams::new([hostname.to_owned()])?;
        params.distinguished_name = DistinguishedName::new();
        Ok(params.serialize_request(&key)?.der().to_vec())
    }

    /// Returns a chain with its key; fails if they do not belong together.
    pub(super) fn open(
        &self,
        chain_pem: &str,
        encrypted_key: &[u8],
    ) -> Result<CertifiedKey, Failure> {
        let chain = parse_chain(Path::new("the issued chain"), chain_pem.as_bytes())?;
        let key = PrivatePkcs8KeyDer::from(self.decrypt(CERTIFICATE_KEY, encrypted_key)?.to_vec());
        Ok(CertifiedKey::from_der(chain, key.into(), &default_provider())?)
    }

    /// Checks that an issued chain is complete, has the ordered key and name, and is valid now.
    pub(super) fn check(
        &self,
        settings: &AcmeSettings,
        chain_pem: String,
        encrypted_key: Bytes,
        now: Timestamp,
    ) -> Result<AcmeCertificate, Failure> {
        let opened = self.open(&chain_pem, &encrypted_key)?;
        for certificate in &opened.cert {
            parse_x509_certificate(certificate)?;
        }
        let leaf = opened.end_entity_cert()?;
        let name = ServerName::try_from(settings.hostname.as_str())?;
        verify_server_name(&ParsedCertificate::try_from(leaf)?, &name)?;
        let (_, leaf) = parse_x509_certificate(leaf)?;
        let [start, end] = [leaf.validity().not_before, leaf.validity().not_after]
            .map(|time| Timestamp::from_unix_ms(time.timestamp().saturating_mul(1000)));
        if now.saturating_add(CLOCK_TOLERANCE) < start || end <= now {
            return Err(Failure::new(format!(
                "it is valid from {start} to {end}; check the clocks"
            )));
        }
        Ok(AcmeCertificate {
            hostname: settings.hostname.clone(),
            directory_url: settings.directory_url.clone(),
            profile: settings.profile.clone(),
            chain_pem,
            encrypted_key,
            not_before_ms: start.unix_ms(),
            not_after_ms: end.unix_ms(),
            obtained_at_ms: now.unix_ms(),
            ..AcmeCertificate::default()
        })
    }
}

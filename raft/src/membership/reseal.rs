//! Reads, seals and reseals the private key of the certificate authority.

use hydrascale_peer_proto::raft::v1::{Admin, ClusterRow, ResealAuthority, admin};
use rustls_pki_types::CertificateDer;
use sha2::{Digest, Sha256};

use crate::replication::core::Core;
use crate::timing::now;
use crate::trust::tls::{Authority, SignError};
use crate::{AdminError, Fatal};
use crate::{KeyId, UnsealError, sealed_under};

/// Purpose string that binds the sealed key to its use.
pub(crate) const AUTHORITY_KEY: &str = "hydrascale certificate authority key";

impl Core {
    /// Returns the cluster's certificate authority with its private key.
    pub(crate) fn authority(&self, cluster: &ClusterRow) -> Result<Authority, AuthorityError> {
        let keys = self.config.keyring.keys();
        let key = keys.unseal(AUTHORITY_KEY, &cluster.ca_private_key)?;
        let certificate = CertificateDer::from(cluster.ca_certificate.to_vec());
        Ok(Authority::load(certificate, key)?)
    }

    /// Returns the key that seals the cluster's secrets, as applied by this replica; `None` while
    /// they are not sealed.
    pub(crate) fn sealing_key(&self) -> Option<KeyId> {
        let records = self.records.load();
        let cluster = records.cluster()?;
        sealed_under(&cluster.ca_private_key)
    }

    /// Stops a replica that cannot unseal the cluster's secrets. Its applied state may be outdated
    /// and the secrets sealed with another key by now, so it first confirms with a leader that it
    /// is up to date.
    pub(super) async fn end_without_key(&self) {
        if self.check_seal().is_ok() || self.awaits_reseal() || self.read_index().await.is_err() {
            return;
        }
        self.probe_all(&self.others(), self.timing.answer()).await;
        // A reseal may have finished during the probes.
        if self.awaits_reseal() || self.read_index().await.is_err() {
            return;
        }
        if let Err(error) = self.check_seal() {
            self.fatal.report(Fatal::Sealed(error));
        }
    }

    /// Returns true if another replica can reseal the secrets under this replica's key. That may
    /// need this replica's vote.
    fn awaits_reseal(&self) -> bool {
        let own = self.config.keyring.keys().current();
        let active = self.sealing_key();
        self.others().into_iter().filter_map(|id| self.probes.last(id)).any(|answer| {
            let keys = &answer.sealing_keys;
            keys.first().copied() == own && active.is_some_and(|key| keys.contains(&key))
        })
    }

    fn check_seal(&self) -> Result<(), UnsealError> {
        let records = self.records.load();
        let keys = self.config.keyring.keys();
        let cluster = records.cluster();
        cluster.map_or(Ok(()), |cluster| keys.check(&cluster.ca_private_key))
    }

    /// Seals the private key of a new cluster's authority if this replica has a sealing key.
    pub(super) fn seal_authority_key(&self, stored: &[u8]) -> Result<Vec<u8>, UnsealError> {
        let keys = self.config.keyring.keys();
        let key = keys.unseal(AUTHORITY_KEY, stored)?;
        keys.seal(keys.current(), AUTHORITY_KEY, &key)
    }

    /// Seals the private key of the next authority with the key that seals the private key of the
    /// current authority.
    pub(super) fn seal_next_authority(&self, key: &[u8]) -> Result<Vec<u8>, UnsealError> {
        let keys = self.config.keyring.keys();
        keys.seal(self.sealing_key(), AUTHORITY_KEY, key)
    }

    /// Returns the key that is to seal the secrets: the first one in this replica's key file, which
    /// every member must have. Returns `None` if `seal` is false.
    pub(crate) async fn plan_sealing(&self, seal: bool) -> Result<Option<KeyId>, AdminError> {
        let read = self.read_index().await;
        read.map_err(|error| AdminError::Unavailable { reason: error.to_string() })?;
        if !seal {
            return Ok(None);
        }
        let keys = self.config.keyring.keys();
        let refused = |reason| AdminError::Refused { reason };
        let key = keys.current().ok_or_else(|| {
            refused(format!(
                "replica {} has no sealing key; create a key file with `hydrascale generate \
                 sealing-key`, copy it to every replica, and set cluster.sealing_key_file to it",
                self.config.name
            ))
        })?;
        let without: Vec<String> = self
            .others()
            .into_iter()
            .filter_map(|id| Some(format!("replica {id} {}", self.unseal_obstacle(id, key)?)))
            .map(|obstacle| self.names().apply(&obstacle))
            .collect();
        if without.is_empty() {
            return Ok(Some(key));
        }
        Err(refused(format!(
            "{}; every replica must have key {key}: add it to the file named in \
             cluster.sealing_key_file and run `systemctl reload hydrascale`, or remove the replica",
            without.join(", ")
        )))
    }

    /// Returns the reason for which a member cannot unseal secrets sealed with `key`.
    fn unseal_obstacle(&self, id: u64, key: KeyId) -> Option<&'static str> {
        let answer = self.probes.last(id);
        let within = self.timing.reachable_within();
        let fresh = answer.filter(|last| now().saturating_duration_since(last.at) <= within);
        match fresh {
            // The active key is lost, so a stopped replica cannot return before the reseal.
            None if self.config.keyring.keys().has_retained() => None,
            None => Some("does not respond"),
            Some(answer) => (!answer.sealing_keys.contains(&key)).then_some("does not have it"),
        }
    }

    /// Seals the authority's private key with `key`, or unseals it if `key` is `None`. Does nothing
    /// if this is already so.
    pub(crate) async fn reseal_authority(&self, key: Option<KeyId>) -> Result<(), AdminError> {
        let records = self.records.load_full();
        let cluster = records.cluster().ok_or_else(|| AdminError::Unavailable {
            reason: "the certificate authority is not recorded yet".to_owned(),
        })?;
        let stored = &cluster.ca_private_key;
        if sealed_under(stored) == key {
            return Ok(());
        }
        let keys = self.config.keyring.keys();
        let resealed = keys
            .unseal(AUTHORITY_KEY, stored)
            .and_then(|secret| keys.seal(key, AUTHORITY_KEY, &secret))
            .map_err(|error| AdminError::Refused { reason: error.to_string() })?;
        let op = admin::Op::ResealAuthority(ResealAuthority {
            ca_private_key: resealed.into(),
            replaces_sha256: Sha256::digest(stored).to_vec().into(),
        });
        let proposed = self.propose_admin(Admin { op: Some(op) }).await;
        proposed.map(drop).map_err(AdminError::from)
    }
}

/// Error of loading the certificate authority.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AuthorityError {
    /// Its private key is sealed with a key that this replica does not have.
    #[error(transparent)]
    Sealed(#[from] UnsealError),
    /// Its certificate or private key is damaged.
    #[error(transparent)]
    Damaged(#[from] SignError),
}

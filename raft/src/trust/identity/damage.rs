//! Files of a damaged replica: the stored refusal to start, and the identity that replaces its own.
//!
//! The next identity is prepared in a subdirectory. Once that has an `identity.json`, the old
//! identity is never used again, and each start continues the exchange until it is complete.

use std::path::PathBuf;
use std::{fs, io};

use serde::{Deserialize, Serialize};

use super::{
    DAMAGE, DATABASE_DIR, DataDir, IDENTITY, Identity, IdentityError, JOINING, REJOINING,
    SET_ASIDE, SNAPSHOT_DIR, TLS, json,
};
use crate::trust::files::{create_private, remove, write_durably};
use crate::trust::tls::{Credentials, PeerName, ReplicaKey};

/// Content of [`DAMAGE`]. It does not apply to a later identity of the directory.
#[derive(Serialize, Deserialize)]
struct Damage {
    cluster_id: String,
    replica_id: u64,
    reason: String,
}

impl Identity {
    /// Returns true if the certificate names this replica.
    pub(crate) fn has_certificate(&self, credentials: &Credentials) -> bool {
        PeerName::of(&credentials.certificate)
            == Ok(PeerName::new(&self.cluster_id, self.replica_id))
    }
}

impl DataDir {
    /// Records durably that the store of `identity` is damaged.
    pub(crate) fn note_damage(&self, identity: &Identity, reason: String) -> io::Result<()> {
        let damage = Damage {
            cluster_id: identity.cluster_id.clone(),
            replica_id: identity.replica_id,
            reason,
        };
        write_durably(&self.damage_file(), &json(&damage))
    }

    /// Returns the damage that an earlier start has found in the store of `identity`.
    pub(crate) fn damage(&self, identity: &Identity) -> Option<String> {
        let damage: Damage = serde_json::from_slice(&fs::read(self.damage_file()).ok()?).ok()?;
        (damage.cluster_id == identity.cluster_id && damage.replica_id == identity.replica_id)
            .then_some(damage.reason)
    }

    /// Returns the path of the file that [`Self::note_damage`] writes.
    pub(crate) fn damage_file(&self) -> PathBuf {
        self.path.join(DAMAGE)
    }

    /// Returns true if the file with the identity exists.
    pub(crate) fn has_identity(&self) -> bool {
        self.path.join(IDENTITY).exists()
    }

    /// Returns true if the files contain this identity and these credentials.
    pub(crate) fn contains(&self, identity: &Identity, credentials: &Credentials) -> bool {
        let is_own = |stored: Identity| {
            stored.cluster_id == identity.cluster_id && stored.replica_id == identity.replica_id
        };
        let is_same = |stored: Credentials| {
            stored.trusted().eq(credentials.trusted())
                && stored.certificate == credentials.certificate
                && stored.key.public_key() == credentials.key.public_key()
        };
        self.identity().ok().flatten().is_some_and(is_own) && self.credentials().is_ok_and(is_same)
    }

    /// Writes the identity and the credentials of a running replica again.
    pub(crate) fn rewrite(&self, identity: &Identity, credentials: &Credentials) -> io::Result<()> {
        create_private(&self.path.join(TLS))?;
        self.renew(credentials)?;
        self.mark_store(identity)
    }

    /// Returns the directory in which the next identity is prepared.
    pub(crate) fn next(&self) -> Self {
        Self::new(self.path.join(REJOINING))
    }

    /// Returns the key of the next identity: the key of an earlier attempt, or a new one.
    pub(crate) fn next_key(&self) -> Result<ReplicaKey, IdentityError> {
        let next = self.next();
        let prepare = || {
            // The exchange moves a part away only if the next identity has one too.
            let parts = [TLS, DATABASE_DIR, SNAPSHOT_DIR].map(|name| next.path.join(name));
            let created = parts.iter().try_for_each(|part| create_private(part));
            created
                .and_then(|()| self.sync())
                .map_err(|source| IdentityError::Io { path: next.path.clone(), source })?;
            next.joining_key("")
        };
        prepare().or_else(|error| match error.is_damage() {
            true => fs::remove_dir_all(&next.path).map_or(Err(error), |()| prepare()),
            false => Err(error),
        })
    }

    /// Deletes the store that an earlier repair has set aside. Must precede the next identity.
    pub(crate) fn discard_set_aside(&self) -> io::Result<()> {
        match fs::remove_dir_all(self.path.join(SET_ASIDE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| self.sync()),
        }
    }

    /// Returns the next identity if it is complete, unless an operator has given the directory a
    /// newer one meanwhile.
    pub(crate) fn next_identity(&self) -> Option<Identity> {
        let next = self.next().identity().ok()??;
        let is_newer = |own: Identity| {
            (own.cluster_id != next.cluster_id || own.replica_id > next.replica_id)
                && self.credentials().is_ok_and(|credentials| own.has_certificate(&credentials))
        };
        let is_outdated = self.identity().ok().flatten().is_some_and(is_newer);
        (!is_outdated).then_some(next)
    }

    /// Sets the identity and the store aside, if the next identity is complete. Returns their
    /// directory.
    pub(crate) fn adopt_next(&self) -> io::Result<Option<PathBuf>> {
        if self.next_identity().is_none() {
            if self.next().has_identity() {
                fs::remove_dir_all(self.next().path)?;
            }
            return Ok(None);
        }
        let kept = self.path.join(SET_ASIDE);
        remove(&self.damage_file())?;
        remove(&self.path.join(JOINING))?;
        self.exchange(&self.next(), &kept)?;
        Ok(Some(kept))
    }
}

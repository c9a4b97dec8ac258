//! Identity of a data directory: the replica, its cluster, and the certificates and key that prove
//! it.
//!
//! `identity.json` is written last, so that a directory either has an identity or has none: the
//! files of an interrupted `init` or `join` are recognised and used again. The store in the same
//! directory also contains the cluster id and the replica id; a directory in which they differ is
//! rejected.

mod credentials;
mod damage;
mod error;
mod exchange;
mod files;
mod restore_mark;
#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};

use hydrascale_peer_proto::raft::v1::InitCluster;
use rustls_pki_types::CertificateDer;
use serde::{Deserialize, Serialize};

pub(crate) use self::error::IdentityError;
pub use self::error::InitError;
use self::files::{CERTIFICATE_LABEL, read_certificate, read_text, to_pem};
use crate::trust::files::{create_private, remove, write_durably};
use crate::trust::tls::{Authority, Credentials, ReplicaKey};
use crate::{Cause, ReplicaId};

/// Cluster and replica that a data directory belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    /// UUID of the cluster.
    pub(crate) cluster_id: String,
    /// Id of the replica, assigned by the cluster and never reused.
    pub(crate) replica_id: u64,
    /// Members when this one joined or last ran, for a start without a store.
    #[serde(default)]
    pub(crate) peers: Vec<KnownPeer>,
    /// True once the store exists. If the store is missing afterwards it was lost, and with it the
    /// votes that this replica gave and the entries that it acknowledged.
    #[serde(default)]
    pub(crate) has_store: bool,
    /// True once the cluster has removed the replica, which must not start again.
    #[serde(default)]
    pub(crate) removed: bool,
    /// Configured initial number of replicas if the replicas formed the cluster by themselves; else
    /// 0.
    #[serde(default)]
    pub(crate) expect: usize,
}

/// Replica that can be contacted before the membership is known.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KnownPeer {
    /// Id of the replica.
    pub(crate) replica_id: u64,
    /// Address (`host:port`) of its peer listener.
    pub(crate) addr: String,
}

/// Mark of an unfinished join. A retry must use the same key, so that the cluster recognises the
/// replica and assigns no second id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct Joining {
    /// Token of the first attempt.
    token_id: String,
}

/// Data directory of a replica. This type covers its identity, certificates and key.
#[derive(Clone, Debug)]
pub(crate) struct DataDir {
    path: PathBuf,
}

impl DataDir {
    /// Returns a handle for the directory at `path`, which need not exist.
    pub(crate) fn new(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into() }
    }

    /// Returns the directory's path.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Reads the identity; `None` before `init` or `join` has finished.
    ///
    /// # Errors
    /// The identity cannot be read.
    pub(crate) fn identity(&self) -> Result<Option<Identity>, IdentityError> {
        let path = self.path.join(IDENTITY);
        let Some(text) = read_text(&path)? else {
            return Ok(None);
        };
        let identity = serde_json::from_str(&text);
        identity.map(Some).map_err(|source| IdentityError::Malformed { path, source })
    }

    /// Reads the certificates and the key.
    ///
    /// # Errors
    /// A certificate or the key is missing or damaged.
    pub(crate) fn credentials(&self) -> Result<Credentials, IdentityError> {
        if let Some(renewed) = credentials::read(&self.path.join(RENEWED))? {
            return Ok(renewed);
        }
        Ok(Credentials {
            authority: read_certificate(&self.path.join(CA_CERTIFICATE))?,
            also_trusted: Vec::new(),
            certificate: read_certificate(&self.path.join(CERTIFICATE))?,
            key: self.key()?,
            renewed_at: 0,
            as_of: 0,
        })
    }

    /// Stores renewed credentials atomically and removes the previous ones.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub(crate) fn renew(&self, credentials: &Credentials) -> io::Result<()> {
        credentials::write(&self.path.join(RENEWED), credentials)?;
        // The replicated state contains the authority's key by now, so a remaining copy is removed
        // too.
        [CA_KEY, KEY, CERTIFICATE, CA_CERTIFICATE]
            .iter()
            .try_for_each(|old| remove(&self.path.join(old)))
    }

    /// Returns the command that a new cluster's first replica must propose first; `None` for other
    /// replicas, and once the cluster has stored the command's content.
    ///
    /// # Errors
    /// A file is damaged.
    pub(crate) fn bootstrap(
        &self,
        identity: &Identity,
    ) -> Result<Option<InitCluster>, IdentityError> {
        if identity.replica_id != FIRST_REPLICA {
            return Ok(None);
        }
        let Some(key) = read_text(&self.path.join(CA_KEY))? else {
            return Ok(None);
        };
        let key = ReplicaKey::from_pem(&key).map_err(|error| self.damaged(CA_KEY, error))?;
        let certificate = read_certificate(&self.path.join(CA_CERTIFICATE))?;
        Ok(Some(InitCluster {
            cluster_id: identity.cluster_id.clone(),
            ca_certificate: certificate.to_vec().into(),
            ca_private_key: key.private_key().secret_der().to_vec().into(),
            level: 0,
        }))
    }

    /// Removes the file with the authority's key, durable on return. The cluster has stored the key
    /// by now, or will never use it.
    ///
    /// # Errors
    /// The file cannot be removed.
    pub(crate) fn forget_bootstrap(&self) -> io::Result<()> {
        remove(&self.path.join(CA_KEY))
    }

    /// Creates the directory if it is absent, and checks that it can take a new identity.
    ///
    /// # Errors
    /// The directory belongs to a replica, contains an unfinished restore, or contains files of
    /// other programs.
    pub(crate) fn claim(&self) -> Result<(), InitError> {
        self.check_unowned()?;
        if self.is_half_restored() {
            return Err(InitError::HalfRestored { path: self.path.clone() });
        }
        self.prepare()
    }

    /// Like [`Self::claim`], for a restore into the directory: first removes the files of an
    /// interrupted attempt.
    ///
    /// # Errors
    /// As [`Self::claim`], or another process restores into the directory.
    pub(crate) fn claim_for_restore(&self) -> Result<(), InitError> {
        self.check_unowned()?;
        let discarded = self.discard_interrupted_restore();
        discarded.map_err(|source| self.unusable(source))?;
        self.prepare()
    }

    fn check_unowned(&self) -> Result<(), InitError> {
        let identity = self.identity();
        match identity.map_err(|error| self.unusable(io::Error::other(error)))? {
            None => Ok(()),
            Some(identity) => Err(InitError::InUse {
                path: self.path.clone(),
                cluster_id: identity.cluster_id,
                replica: ReplicaId(identity.replica_id),
            }),
        }
    }

    fn unusable(&self, source: io::Error) -> InitError {
        InitError::DataDir { path: self.path.clone(), source }
    }

    fn prepare(&self) -> Result<(), InitError> {
        let dir = |source| self.unusable(source);
        create_private(&self.path).map_err(dir)?;
        for entry in std::fs::read_dir(&self.path).map_err(dir)? {
            let found = entry.map_err(dir)?.file_name().to_string_lossy().into_owned();
            if !OWN_LEFTOVERS.contains(&found.as_str()) {
                return Err(InitError::NotEmpty { path: self.path.clone(), found });
            }
        }
        create_private(&self.path.join(TLS)).map_err(dir)
    }

    /// Returns the key for a join: the key of an earlier attempt, also with another token, or a new
    /// one, stored durably.
    ///
    /// # Errors
    /// The directory cannot be read or written.
    pub(crate) fn joining_key(&self, token_id: &str) -> Result<ReplicaKey, IdentityError> {
        let path = self.path.join(JOINING);
        // An interrupted `init` leaves the key of an authority that no replica uses.
        self.forget_bootstrap()
            .map_err(|source| IdentityError::Io { path: self.path.join(CA_KEY), source })?;
        if let Some(key) = self.earlier_joining_key()? {
            return Ok(key);
        }
        let key = ReplicaKey::create().map_err(|error| self.damaged(KEY, error))?;
        let joining = Joining { token_id: token_id.to_owned() };
        remove(&path)
            .and_then(|()| write_durably(&self.path.join(KEY), key.to_pem().as_bytes()))
            .and_then(|()| write_durably(&path, &json(&joining)))
            .map_err(|source| IdentityError::Io { path, source })?;
        Ok(key)
    }

    /// Returns the key of an interrupted join.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub(crate) fn earlier_joining_key(&self) -> Result<Option<ReplicaKey>, IdentityError> {
        read_text(&self.path.join(JOINING))?.map(|_| self.key()).transpose()
    }

    /// Stores the identity and the certificates of a joined replica; its key is already stored.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub(crate) fn settle(
        &self,
        identity: &Identity,
        authority: &CertificateDer<'_>,
        certificate: &CertificateDer<'_>,
    ) -> io::Result<()> {
        write_durably(
            &self.path.join(CA_CERTIFICATE),
            to_pem(CERTIFICATE_LABEL, authority).as_bytes(),
        )?;
        write_durably(
            &self.path.join(CERTIFICATE),
            to_pem(CERTIFICATE_LABEL, certificate).as_bytes(),
        )?;
        write_durably(&self.path.join(IDENTITY), &json(identity))?;
        remove(&self.path.join(JOINING))
    }

    /// Stores the identity, the certificates and the keys of a new cluster's first replica.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub(crate) fn settle_first(
        &self,
        identity: &Identity,
        authority: &Authority,
        key: &ReplicaKey,
        certificate: &CertificateDer<'_>,
    ) -> io::Result<()> {
        let ca_key = to_pem(PRIVATE_KEY_LABEL, authority.key_pkcs8());
        write_durably(&self.path.join(CA_KEY), ca_key.as_bytes())?;
        write_durably(&self.path.join(KEY), key.to_pem().as_bytes())?;
        self.settle(identity, authority.certificate(), certificate)
    }

    /// Stores the identity, the certificates and the key of a new cluster's only replica, in a
    /// directory that already contains the store.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub(crate) fn settle_alone(
        &self,
        identity: &Identity,
        authority: &Authority,
        key: &ReplicaKey,
        certificate: &CertificateDer<'_>,
    ) -> io::Result<()> {
        create_private(&self.path.join(TLS))?;
        write_durably(&self.path.join(KEY), key.to_pem().as_bytes())?;
        self.settle(identity, authority.certificate(), certificate)
    }

    /// Records durably that the store exists.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub(crate) fn mark_store(&self, identity: &Identity) -> io::Result<()> {
        let marked = Identity { has_store: true, ..identity.clone() };
        write_durably(&self.path.join(IDENTITY), &json(&marked))
    }

    /// Records durably that the cluster has removed the replica.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub(crate) fn mark_removed(&self, identity: &Identity) -> io::Result<()> {
        let marked = Identity { has_store: true, removed: true, ..identity.clone() };
        write_durably(&self.path.join(IDENTITY), &json(&marked))
    }

    fn key(&self) -> Result<ReplicaKey, IdentityError> {
        let path = self.path.join(KEY);
        let pem = read_text(&path)?.ok_or(IdentityError::Missing { path })?;
        ReplicaKey::from_pem(&pem).map_err(|error| self.damaged(KEY, error))
    }

    fn damaged(&self, name: &str, source: impl Into<Cause>) -> IdentityError {
        IdentityError::Damaged { path: self.path.join(name), source: source.into() }
    }
}

fn json(value: &impl Serialize) -> Vec<u8> {
    let mut text = serde_json::to_vec_pretty(value).expect("plain strings and numbers serialize");
    text.push(b'\n');
    text
}

/// Id of the first replica of a new cluster; joining replicas get greater ones.
pub(crate) const FIRST_REPLICA: u64 = 1;

/// Directory of the database, below the data directory.
pub(crate) const DATABASE_DIR: &str = "db";
/// Directory of the snapshots, below the data directory.
pub(crate) const SNAPSHOT_DIR: &str = "snap";

const IDENTITY: &str = "identity.json";
const JOINING: &str = "joining.json";
const TLS: &str = "tls";
const CA_CERTIFICATE: &str = "tls/ca.pem";
const CA_KEY: &str = "tls/ca.key";
const CERTIFICATE: &str = "tls/replica.pem";
const KEY: &str = "tls/replica.key";
const RENEWED: &str = "tls/credentials.json";
const PRIVATE_KEY_LABEL: &str = "PRIVATE KEY";

/// Directory in which the next identity of a damaged replica is prepared.
const REJOINING: &str = "rejoining";
/// Directory to which the identity and the store of a damaged replica are moved.
const SET_ASIDE: &str = "damaged";
/// File with the damage that a start has found.
const DAMAGE: &str = "damage.json";

/// Files that an interrupted `init` or `join` or a repair leaves, and directories that file systems
/// create by themselves.
const OWN_LEFTOVERS: [&str; 8] =
    [TLS, JOINING, "joining.tmp", "identity.tmp", REJOINING, SET_ASIDE, DAMAGE, "lost+found"];

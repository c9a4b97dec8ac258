//! Keys and certificates of simulated replicas, and their rotation during the simulation. Their
//! bytes differ from run to run; no decision of a simulation depends on them.

use std::path::{Path, PathBuf};

use hydrascale_proto::raft::v1::{Admin, InitCluster, admin};
use time::OffsetDateTime;

use crate::trust::identity::Folder;
use crate::trust::tls::{Authority, Credentials, PeerName, ReplicaKey};
use crate::world::{chance, random};
use crate::{FEATURE_LEVELS, Keyring, Replica, SealingKeys};

/// Initial certificate authority of a simulated cluster, and its sealing keys.
pub(super) struct Secrets {
    cluster_id: &'static str,
    authority: Authority,
    keys: PathBuf,
}

impl Secrets {
    /// Creates the secrets; the sealing keys are in a file in `folder`.
    pub(super) fn create(cluster_id: &'static str, folder: &Path) -> Self {
        let keys = folder.join("sealing-keys");
        SealingKeys::add_to_file(&keys).expect("sealing key file can be written");
        let authority = Authority::create(cluster_id, OffsetDateTime::now_utc());
        Self {
            cluster_id,
            authority: authority.expect("certificate authority can be created"),
            keys,
        }
    }

    /// Returns the sealing keys, which are the same on every replica.
    pub(super) fn keyring(&self) -> Keyring {
        Keyring::new(SealingKeys::read(&self.keys).expect("sealing keys can be read"))
    }

    /// Creates the folder of a replica with a certificate in it.
    pub(super) fn certify(&self, id: u64, folder: &Path) {
        let key = ReplicaKey::create().expect("replica key can be created");
        let name = PeerName::new(self.cluster_id, id);
        let now = OffsetDateTime::now_utc();
        let certificate = self.authority.sign(&name, &key.public_key(), now);
        let credentials = Credentials {
            authority: self.authority.certificate().clone(),
            also_trusted: Vec::new(),
            certificate: certificate.expect("certificate can be signed"),
            key,
            renewed_at: 0,
            as_of: 0,
        };
        let folder = Folder::new(folder);
        folder.claim().expect("folder is empty");
        let stored = folder.renew(&credentials);
        stored.expect("certificate can be stored");
    }

    /// Returns the command that records the authority, which the first leader of a real cluster
    /// proposes.
    pub(super) fn init(&self) -> Admin {
        let init = InitCluster {
            cluster_id: self.cluster_id.to_owned(),
            ca_certificate: self.authority.certificate().to_vec().into(),
            ca_private_key: self.authority.key_pkcs8().to_vec().into(),
            level: FEATURE_LEVELS.max,
        };
        let op = Some(admin::Op::Init(init));
        Admin { op }
    }
}

/// Requests new certificates, a new authority, or sealing or unsealing of its key. The request may
/// fail; the cluster must stay correct.
pub(super) async fn rotate(asked: &Replica) {
    let core = asked.core();
    match random(0..3) {
        0 => drop(asked.renew_certificates(&[]).await),
        1 => {
            let held = core.certificate_state().issuer_sha256;
            drop(asked.rotate_authority(&held).await);
        }
        _ => {
            if let Ok(key) = asked.plan_sealing(chance(60)).await {
                drop(asked.reseal_authority(key).await);
            }
        }
    }
}

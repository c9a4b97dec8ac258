//! Keys and certificates of simulated replicas. Their bytes differ from run to run; only
//! their size can affect a simulation.

use std::fs;
use std::path::{Path, PathBuf};

use hydrascale_peer_proto::raft::v1::{Admin, InitCluster, admin};
use serde_json::json;
use time::OffsetDateTime;

use super::{CLUSTER, address};
use crate::trust::identity::DataDir;
use crate::trust::tls::{Authority, Credentials, PeerName, ReplicaKey};
use crate::{Keyring, SealingKeys};

/// Initial certificate authority of a simulated cluster, and its sealing keys.
pub struct Secrets {
    authority: Authority,
    keys: PathBuf,
}

impl Secrets {
    /// Creates the secrets; the sealing keys are in a file in `dir`.
    pub fn create(dir: &Path) -> Self {
        let keys = dir.join("sealing-keys");
        SealingKeys::add_to_file(&keys).expect("sealing key file can be written");
        let authority = Authority::create(CLUSTER, OffsetDateTime::now_utc());
        Self { authority: authority.expect("certificate authority can be created"), keys }
    }

    /// Returns the sealing keys, which are the same on every replica.
    pub fn keyring(&self) -> Keyring {
        Keyring::new(SealingKeys::read(&self.keys).expect("sealing keys can be read"))
    }

    /// Creates the directory of a replica with its certificate and its identity, in a cluster of
    /// `ids`.
    pub fn certify(&self, id: u64, ids: &[u64], path: &Path) {
        let key = ReplicaKey::create().expect("replica key can be created");
        let name = PeerName::new(CLUSTER, id);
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
        let dir = DataDir::new(path);
        dir.claim().expect("directory is empty");
        let stored = dir.renew(&credentials);
        stored.expect("certificate can be stored");
        let peers: Vec<_> = ids
            .iter()
            .filter(|peer| **peer != id)
            .map(|peer| json!({"replica_id": peer, "addr": address(*peer)}))
            .collect();
        let identity = json!({"cluster_id": CLUSTER, "replica_id": id, "peers": peers});
        let written = fs::write(path.join("identity.json"), identity.to_string());
        written.expect("identity can be written");
    }

    /// Returns the command that records the authority, which the first leader of a real cluster
    /// proposes.
    pub(super) fn init(&self, level: u32) -> Admin {
        let init = InitCluster {
            cluster_id: CLUSTER.to_owned(),
            ca_certificate: self.authority.certificate().to_vec().into(),
            ca_private_key: self.authority.key_pkcs8().to_vec().into(),
            level,
        };
        let op = Some(admin::Op::Init(init));
        Admin { op }
    }
}

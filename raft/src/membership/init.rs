//! Initialisation of a new cluster, without network.

use time::OffsetDateTime;
use uuid::Uuid;

use crate::trust::identity::{DataDir, FIRST_REPLICA, Identity};
use crate::trust::tls::{Authority, PeerName, ReplicaKey};
use crate::{InitError, ReplicaConfig};

/// Initialises a new cluster in the data directory and returns its id. For `expect` see
/// [`Identity`].
pub(crate) fn init_cluster(config: &ReplicaConfig, expect: usize) -> Result<String, InitError> {
    let dir = DataDir::new(&config.data_dir);
    dir.claim()?;
    let cluster_id = Uuid::new_v4().to_string();
    let now = OffsetDateTime::now_utc();
    let failed = |error: crate::trust::tls::SignError| InitError::Certificates(error.into());
    let authority = Authority::create(&cluster_id, now).map_err(failed)?;
    let key = ReplicaKey::create().map_err(failed)?;
    let name = PeerName::new(cluster_id.clone(), FIRST_REPLICA);
    let certificate = authority.sign(&name, &key.public_key(), now).map_err(failed)?;
    let identity = Identity {
        cluster_id: cluster_id.clone(),
        replica_id: FIRST_REPLICA,
        peers: Vec::new(),
        has_store: false,
        removed: false,
        expect,
    };
    dir.settle_first(&identity, &authority, &key, &certificate)
        .map_err(|source| InitError::DataDir { path: config.data_dir.clone(), source })?;
    Ok(cluster_id)
}

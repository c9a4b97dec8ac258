//! Sealing keys of a running replica: read at the start and again on SIGHUP. The replica stops if
//! it cannot unseal the Noise key with them.

pub(crate) mod source;

use std::sync::Arc;
use std::time::Duration;

use hydrascale_cluster::{Cluster, NoiseKeyError, NoiseKeySource, unseal_noise_key};
use hydrascale_config::SealingKeySource;
use hydrascale_net::reloadable::Reloadable;
use hydrascale_net::tasks::joined;
use hydrascale_raft::{KeyId, Keyring, UnsealError};
use hydrascale_runtime::timers::ticks;
use tokio::sync::{Notify, oneshot};
use tokio::task::{JoinSet, spawn_blocking};

/// Interval between checks that the Noise key can be unsealed.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Returns a source that unseals the Noise key for each handshake, so that the plain key is in
/// memory only for that time. It does not log why unsealing fails: the task of [`spawn`] reports
/// that, and stops the replica.
pub(super) fn noise_key_source(keyring: Keyring) -> NoiseKeySource {
    Arc::new(move |state| match unseal_noise_key(&keyring.keys(), state) {
        Ok(Some(key)) => Ok(key),
        Ok(None) => Err(NoiseKeyError::NotInitialised),
        Err(_) => Err(NoiseKeyError::Sealed),
    })
}

/// Starts the task that reads the keys again on `reload` and then notifies each of `then`. The
/// returned channel reports when the Noise key can no longer be unsealed, because of this replica's
/// keys or of a change by another replica.
pub(super) fn spawn(
    source: Reloadable<Option<SealingKeySource>>,
    keyring: Keyring,
    cluster: &Cluster,
    reload: Arc<Notify>,
    then: Vec<Arc<Notify>>,
    tasks: &mut JoinSet<()>,
) -> oneshot::Receiver<UnsealError> {
    let (lost, answer) = oneshot::channel();
    let cluster = cluster.clone();
    tasks.spawn(async move {
        let mut ticks = ticks(CHECK_INTERVAL);
        loop {
            tokio::select! {
                () = reload.notified() => {
                    reload_keys(source.get(), &keyring, &cluster).await;
                    then.iter().for_each(|part| part.notify_one());
                }
                _ = ticks.tick() => {
                    if let Err(error) = check_noise_key(&keyring, &cluster).await {
                        // The replica may be stopping already.
                        let _ = lost.send(error);
                        return;
                    }
                }
            }
        }
    });
    answer
}

/// Checks that the Noise key can be unsealed. The applied state may be older than the last change
/// of its seal, so a failure counts only after a linearizable read.
async fn check_noise_key(keyring: &Keyring, cluster: &Cluster) -> Result<(), UnsealError> {
    let check = || unseal_noise_key(&keyring.keys(), &cluster.state()).map(drop);
    if check().is_ok() || cluster.linearizable().await.is_err() {
        return Ok(());
    }
    check()
}

/// Replaces the keys with the keys from the source, unless the sealed secrets cannot be unsealed
/// with them.
async fn reload_keys(source: Arc<Option<SealingKeySource>>, keyring: &Keyring, cluster: &Cluster) {
    if source.is_none() && keyring.keys().current().is_none() {
        return;
    }
    let reading = spawn_blocking(move || source::read(Option::as_ref(&source)));
    let Some(read) = joined(reading.await) else {
        return;
    };
    let keys = match read {
        Ok(keys) => keys,
        Err(error) => {
            let error = hydrascale_runtime::chain(&error);
            return tracing::error!(error, "cannot reload sealing keys, keeping the old ones");
        }
    };
    let in_use = cluster.status().sealing_key;
    let lacks = |id: &KeyId| !keys.ids().any(|known| known == *id);
    if let Err(error) = unseal_noise_key(&keys, &cluster.state()) {
        tracing::error!(%error, "cannot reload sealing keys, keeping the old ones");
    } else if let Some(key) = in_use.filter(lacks) {
        tracing::error!(
            %key,
            "cannot reload sealing keys: the active key is missing"
        );
    } else {
        tracing::info!(?keys, "sealing keys reloaded");
        keyring.replace(keys);
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_cluster::testing::{Start as _, Tailnet};
    use hydrascale_raft::SealingKeys;
    use hydrascale_types::MachinePrivateKey;

    use super::*;
    use hydrascale_cluster::seal_noise_key;

    #[tokio::test]
    async fn a_noise_key_that_cannot_be_unsealed_is_not_reported_as_missing() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("sealing.key");
        SealingKeys::add_to_file(&path).unwrap();
        let keys = SealingKeys::read(&path).unwrap();
        let key = MachinePrivateKey::from_bytes([7; 32]);
        let sealed = seal_noise_key(&keys, &key).unwrap();
        let (cluster, _control) = Tailnet::builder().noise_key(sealed).start().await;
        let noise_key = |keys| noise_key_source(Keyring::new(keys))(&cluster.state());
        let public = noise_key(keys).map(|key| key.public());
        assert_eq!(public, Ok(key.public()));
        let without_keys = noise_key(SealingKeys::default()).map(|key| key.public());
        assert_eq!(without_keys, Err(NoiseKeyError::Sealed));
    }
}

//! Sealing keys of a running replica: read at the start, on SIGHUP and before a rotation. The
//! replica stops if it cannot unseal the Noise key with them.

pub(crate) mod source;

use std::sync::Arc;
use std::time::Duration;

use hydrascale_cluster::backup::sealing_key_of;
use hydrascale_cluster::{Cluster, NoiseKeyError, NoiseKeySource, unseal_noise_key};
use hydrascale_config::SealingKeySource;
use hydrascale_net::reloadable::Reloadable;
use hydrascale_raft::{KeyId, Keyring, UnsealError};
use hydrascale_runtime::chain;
use hydrascale_runtime::tasks::joined;
use hydrascale_runtime::timers::ticks;
use tokio::sync::{Notify, oneshot};
use tokio::task::{JoinSet, spawn_blocking};

use self::source::SealingSourceError;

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
    let mut requests = cluster.key_reload_requests();
    tasks.spawn(async move {
        let mut ticks = ticks(CHECK_INTERVAL);
        loop {
            tokio::select! {
                () = reload.notified() => {
                    if let Err(error) = reload_keys(source.get(), &keyring, &cluster).await {
                        let error = chain(&error);
                        tracing::error!(error, "cannot reload sealing keys, keeping the old ones");
                    }
                    then.iter().for_each(|part| part.notify_one());
                }
                Some(reply) = requests.recv() => {
                    let result = reload_keys(source.get(), &keyring, &cluster).await;
                    let _ = reply.send(result.map_err(|error| chain(&error)));
                }
                _ = ticks.tick() => {
                    drop_unused_keys(&keyring, &cluster);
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
    let check = || match unseal_noise_key(&keyring.keys(), &cluster.state()) {
        // The consensus layer lacks this key too, and decides whether to wait for a reseal.
        Err(UnsealError::MissingKey { id }) if cluster.status().sealing_key == Some(id) => Ok(()),
        result => result.map(drop),
    };
    if check().is_ok() || cluster.linearizable().await.is_err() {
        return Ok(());
    }
    check()
}

/// Replaces the keys with those from the source. A key that seals a secret stays in memory.
async fn reload_keys(
    source: Arc<Option<SealingKeySource>>,
    keyring: &Keyring,
    cluster: &Cluster,
) -> Result<(), SealingSourceError> {
    if source.is_none() && keyring.keys().current().is_none() {
        return Ok(());
    }
    let reading = spawn_blocking(move || source::read(Option::as_ref(&source)));
    let Some(read) = joined(reading.await) else {
        return Ok(());
    };
    let keys = read?.retaining(&keyring.keys(), &keys_in_use(cluster));
    if keys.has_retained() {
        tracing::error!(
            ?keys,
            "the active sealing key is only in memory; restore it or run `cluster \
             rotate-sealing-key` before any restart"
        );
    } else {
        tracing::info!(?keys, "sealing keys reloaded");
    }
    keyring.replace(keys);
    Ok(())
}

/// Drops the keys that are only in memory once they seal no secret.
fn drop_unused_keys(keyring: &Keyring, cluster: &Cluster) {
    let keys = keyring.keys();
    if keys.has_retained() {
        keyring.replace(keys.retaining(&keys, &keys_in_use(cluster)));
    }
}

fn keys_in_use(cluster: &Cluster) -> Vec<KeyId> {
    cluster.status().sealing_key.into_iter().chain(sealing_key_of(&cluster.state())).collect()
}

#[cfg(test)]
mod tests {
    use hydrascale_cluster::testing::{Start as _, Tailnet};
    use hydrascale_raft::SealingKeys;
    use hydrascale_types::MachinePrivateKey;

    use super::*;
    use hydrascale_cluster::seal_noise_key;

    #[tokio::test]
    async fn the_active_key_outlasts_reloads_of_a_lost_or_overwritten_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("sealing.key");
        let active = SealingKeys::add_to_file(&path).unwrap();
        let keyring = Keyring::new(SealingKeys::read(&path).unwrap());
        let sealed = seal_noise_key(&keyring.keys(), &MachinePrivateKey::from_bytes([7; 32]));
        let (cluster, _control) = Tailnet::builder().noise_key(sealed.unwrap()).start().await;
        let source = Arc::new(Some(SealingKeySource::File(path.clone())));
        for _ in 0..2 {
            std::fs::remove_file(&path).unwrap();
            reload_keys(Arc::clone(&source), &keyring, &cluster).await.unwrap_err();
            let new = SealingKeys::add_to_file(&path).unwrap();
            reload_keys(Arc::clone(&source), &keyring, &cluster).await.unwrap();
            drop_unused_keys(&keyring, &cluster);
            assert_eq!(Vec::from_iter(keyring.keys().ids()), [new, active]);
            assert!(noise_key_source(keyring.clone())(&cluster.state()).is_ok());
        }
    }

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

//! First use of a credential that was imported with a slow hash.

#[cfg(any(test, feature = "testing"))]
#[allow(clippy::unwrap_used, reason = "helpers of tests")]
pub(crate) mod testing;

use std::sync::Arc;
use std::time::Duration;

use hydrascale_proto::state::v1::SetSecretHash;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::State;
use hydrascale_state::secret::SecretText;
use tokio::time::timeout;

use super::imported_hash;
use crate::error::ProposeError;
use crate::handle::Cluster;
use crate::metrics::Limit;

/// Maximum time for a verification, which is enough for a queue of about 100 credentials.
const VERIFICATION_WAIT_MAX: Duration = Duration::from_secs(10);

impl Cluster {
    /// Returns a state in which [`State::has_secret`] is true if the secret is right. For an
    /// imported credential that has not been used yet, this takes its slow hash and a command.
    ///
    /// # Errors
    /// [`ProposeError::Unavailable`] if the queue is too long or the cluster accepts no writes.
    pub async fn verify_imported(&self, secret: &SecretText) -> Result<Arc<State>, ProposeError> {
        if self.state().unverified_hash(secret).is_some() {
            let stored = timeout(VERIFICATION_WAIT_MAX, Box::pin(self.store_fast_hash(secret)));
            stored.await.map_err(|_| {
                self.metrics().limit_hit(Limit::ImportedHashes);
                unavailable("too many keys are waiting")
            })??;
        }
        Ok(self.state())
    }

    async fn store_fast_hash(&self, secret: &SecretText) -> Result<(), ProposeError> {
        let queue = &self.inner.hash_queue;
        let _lock = queue.lock_credential(secret.prefix()).await;
        let state = self.state();
        let Some((imported, pepper)) = state.unverified_hash(secret).zip(state.secret_pepper())
        else {
            return Ok(());
        };
        if self.refuses_requests() {
            return Err(unavailable("there is no leader"));
        }
        let text = secret.clone();
        let hash = imported.to_owned();
        let is_right = queue.run(move || imported_hash::verify(text.expose_secret(), &hash));
        if !is_right.await.map_err(|_| unavailable("the replica is stopping"))? {
            return Ok(());
        }
        let op = Op::SetSecretHash(SetSecretHash {
            kind: secret.kind() as u32,
            prefix: secret.prefix().to_owned(),
            imported_hash: imported.to_owned(),
            secret_hash: secret.hash(pepper).to_vec().into(),
        });
        match self.propose(op).await {
            // Refused if the credential has just been deleted.
            Ok(_) | Err(ProposeError::Refused(_)) => Ok(()),
            Err(_) => Err(unavailable("the cluster accepts no changes")),
        }
    }
}

fn unavailable(cause: &str) -> ProposeError {
    ProposeError::Unavailable { reason: format!("cannot verify the imported key: {cause}") }
}

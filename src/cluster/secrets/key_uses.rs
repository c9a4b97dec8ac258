//! Recording of the last use of API keys, in the background.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use hydrascale_proto::state::v1::RecordApiKeyUses;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::ApiKey;
use hydrascale_types::Timestamp;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinSet;

use crate::handle::Cluster;
use crate::proposals::Proposals;

/// Precision of the stored time: a busy key costs one write in this time.
const PRECISION: Duration = Duration::from_secs(5 * 60);
/// Time for which uses are collected into one command.
const DELAY: Duration = Duration::from_secs(15);
/// Maximum number of keys in a command; further ones are recorded at their next use.
const KEYS_MAX: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct KeyUses {
    ids: Mutex<BTreeSet<u64>>,
    filled: Notify,
}

impl KeyUses {
    /// Starts the proposing task in `tasks`.
    pub(crate) fn spawn(proposals: Proposals, tasks: &mut JoinSet<()>) -> Arc<Self> {
        let uses = Arc::new(Self::default());
        tasks.spawn(Arc::clone(&uses).run(proposals));
        uses
    }

    async fn run(self: Arc<Self>, proposals: Proposals) {
        loop {
            self.filled.notified().await;
            tokio::time::sleep(DELAY).await;
            let key_ids = Vec::from_iter(std::mem::take(&mut *self.ids.lock()));
            let op = Op::RecordApiKeyUses(RecordApiKeyUses { key_ids });
            if let Err(error) = proposals.propose(op).await {
                tracing::debug!(%error, "use of api keys not recorded");
            }
        }
    }
}

impl Cluster {
    /// Records that a request was authenticated with `key`, unless a recent one is recorded.
    pub fn record_key_use(&self, key: &ApiKey, now: Timestamp) {
        if key.last_used_at > Some(now.saturating_sub(PRECISION)) {
            return;
        }
        let uses = &self.inner.key_uses;
        let mut ids = uses.ids.lock();
        if ids.is_empty() {
            uses.filled.notify_one();
        }
        if ids.len() < KEYS_MAX {
            ids.insert(key.id);
        }
    }
}

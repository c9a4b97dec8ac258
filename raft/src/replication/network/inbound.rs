//! Connections that other replicas have opened to this one. When a process ends, its host closes all
//! of them, which shows the failure sooner than a missing heartbeat does.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use tokio::sync::watch;

use crate::timing::now;

/// Connections of each replica that has presented its certificate. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Inbound(watch::Sender<BTreeMap<u64, Connections>>);

#[derive(Debug, Default)]
struct Connections {
    open: usize,
    /// Time at which the last one ended; `None` while one is open.
    lost_at: Option<Instant>,
}

impl Inbound {
    /// Records a new connection of `replica`.
    pub(crate) fn opened(&self, replica: u64) {
        self.count(replica, 1);
    }

    /// Records the end of a connection of `replica`.
    pub(crate) fn closed(&self, replica: u64) {
        self.count(replica, -1);
    }

    fn count(&self, replica: u64, change: isize) {
        self.0.send_modify(|all| {
            let connections = all.entry(replica).or_default();
            connections.open = connections.open.saturating_add_signed(change);
            connections.lost_at = (connections.open == 0).then(now);
        });
    }

    /// Returns the time since the last connection of `replica` ended; `None` while one is open, and
    /// before the first one.
    pub(crate) fn lost_for(&self, replica: u64) -> Option<Duration> {
        let lost_at = self.0.borrow().get(&replica)?.lost_at?;
        Some(now().saturating_duration_since(lost_at))
    }

    /// Returns a future that resolves when a connection opens or ends after this call.
    pub(crate) fn changed(&self) -> impl Future<Output = ()> + use<> {
        let mut all = self.0.subscribe();
        async move {
            // Fails only when the replica has stopped.
            let _ = all.changed().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_replica_is_lost_only_after_all_its_connections_have_ended() {
        let inbound = Inbound::default();
        assert_eq!(inbound.lost_for(2), None);
        inbound.opened(2);
        inbound.opened(2);
        inbound.closed(2);
        assert_eq!(inbound.lost_for(2), None);
        let changed = inbound.changed();
        inbound.closed(2);
        changed.await;
        assert_eq!(inbound.lost_for(2), Some(Duration::ZERO));
        inbound.opened(2);
        assert_eq!(inbound.lost_for(2), None);
    }
}

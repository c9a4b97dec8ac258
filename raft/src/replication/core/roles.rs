//! Changes of the role, the leader and the membership. On a follower, openraft's server metrics also
//! change with each message of the leader, which must not cause the work of a new role.

use openraft::alias::WatchReceiverOf;
use openraft::async_runtime::watch::WatchReceiver;

use super::{Core, ServerMetrics};
use crate::log::type_config::TypeConfig;

pub(crate) struct Roles {
    receiver: WatchReceiverOf<TypeConfig, ServerMetrics>,
    seen: ServerMetrics,
}

impl Core {
    /// Subscribes to the changes of the roles.
    pub(crate) fn roles(&self) -> Roles {
        let mut receiver = self.raft.server_metrics();
        let seen = without_contact(&receiver.borrow_and_update());
        Roles { receiver, seen }
    }
}

impl Roles {
    /// Waits for the next change. Returns false once consensus has ended.
    ///
    /// # Cancel safety
    /// No change is lost.
    pub(crate) async fn changed(&mut self) -> bool {
        while self.receiver.changed().await.is_ok() {
            let now = without_contact(&self.receiver.borrow_and_update());
            if now != self.seen {
                self.seen = now;
                return true;
            }
        }
        false
    }
}

fn without_contact(metrics: &ServerMetrics) -> ServerMetrics {
    let mut copy = metrics.clone();
    copy.last_leader_contact = None;
    copy
}

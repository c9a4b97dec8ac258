//! Heartbeats of the leader, and the election timer of the other replicas.
//!
//! openraft drives both by a tick every 100 ms. Only an election needs that precision, so the tick
//! is switched off while there is a working leader.

use std::sync::Arc;

use hydrascale_runtime::timers::next_tick;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;

use super::Core;
use crate::timing::HEARTBEAT_INTERVAL;

/// Sends or expects heartbeats, until consensus ends.
pub(crate) async fn keep_heartbeats(core: Arc<Core>) {
    let mut server = core.raft.server_metrics();
    let mut checks = core.activity.checks(core.timing.reconcile());
    loop {
        let leads = server.borrow_and_update().state == ServerState::Leader;
        let follows = core.leader().is_some_and(|leader| leader != core.id())
            && core.contact.silence() < core.timing.silence();
        core.raft.runtime_config().tick(!leads && !follows);
        let has_followers = leads && !core.others().is_empty();
        if has_followers {
            core.contact.renew_at(core.leader_contact());
            // Fails only if consensus has ended, which `observe` reports.
            let _ = core.raft.trigger().heartbeat().await;
        }
        tokio::select! {
            biased;
            changed = server.changed() => if changed.is_err() {
                return;
            },
            () = next_tick(HEARTBEAT_INTERVAL), if has_followers => {}
            () = checks.tick(), if !has_followers => {}
        }
    }
}

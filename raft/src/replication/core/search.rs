//! Searches for members that are not at their known addresses. A replica that moves tells the others
//! its new address, which is impossible if they have moved too.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::join_all;
use hydrascale_runtime::timers::next_tick;

use super::Core;

/// Checks new addresses, and searches whenever there is no leader, until the replica stops. With a
/// leader, the log provides all addresses.
pub(crate) async fn search_members(core: Arc<Core>) {
    loop {
        next_tick(core.timing.search()).await;
        // Open connections hide a wrong address until one of them has to be established again.
        let others = core.others().into_iter();
        join_all(others.map(|id| core.pool.check_move(id))).await;
        if core.lacks_leader().is_some() {
            core.search_silent_members().await;
        }
        core.check_removal().await;
    }
}

impl Core {
    async fn search_silent_members(&self) {
        let responding = self.probes.recent(self.timing.reachable_within());
        let mut silent = self.others();
        silent.retain(|id| responding.iter().all(|(other, _)| other != id));
        if silent.is_empty() {
            return;
        }
        // The members may have exchanged their addresses.
        let stored = self.effective_membership();
        let recorded = stored.membership().nodes().map(|(_, member)| &member.addr);
        let mut places: BTreeSet<String> = recorded.chain(&self.config.peers).cloned().collect();
        places.remove(&self.config.advertise_addr);
        for (_, answer) in &responding {
            places.remove(&answer.member.addr);
        }
        self.pool.search(&silent, &places).await;
    }
}

//! Heartbeats of the leader, and the election timer of the other replicas.
//!
//! openraft's timers count the time in which this process is frozen. If a host pauses all replicas,
//! they would start an election at each resumption, so this task decides when time has run out.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use hydrascale_runtime::timers::next_tick;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;

use super::Core;
use super::elections::ElectionPause;
use crate::timing::{HEARTBEAT_INTERVAL, Timing, now};

/// Sends or expects heartbeats, until consensus ends.
pub(crate) async fn keep_heartbeats(core: Arc<Core>) {
    let mut roles = core.roles();
    let timing = core.timing;
    let mut checks = core.activity.checks(timing.reconcile());
    let mut checked_at = now();
    let mut waits_until = now();
    let mut overdue = Duration::ZERO;
    loop {
        let pause = now().saturating_duration_since(std::mem::replace(&mut checked_at, now()));
        if pause > timing.idle_check() + timing.silence() {
            waits_until = now() + timing.silence();
            core.activity.note();
        }
        let leads = core.raft.server_metrics().borrow_watched().state == ServerState::Leader;
        let follows = core.leader().is_some_and(|leader| leader != core.id())
            && (core.contact.silence() < timing.silence() || now() < waits_until);
        core.pause_elections(ElectionPause::HasLeader, leads || follows);
        let has_followers = leads && !core.others().is_empty();
        let limit = timing.election() + core.allowance();
        overdue = match has_followers && core.time_without_leader() > limit {
            true => overdue.saturating_add(pause.min(HEARTBEAT_INTERVAL)),
            false => Duration::ZERO,
        };
        let is_quiet = is_quiet(overdue, timing);
        core.is_quiet.store(is_quiet, Ordering::Relaxed);
        if has_followers && !is_quiet {
            core.contact.renew_at(core.leader_contact());
            // Fails only if consensus has ended, which `observe` reports.
            let _ = core.raft.trigger().heartbeat().await;
        }
        tokio::select! {
            biased;
            is_running = roles.changed() => if !is_running {
                return;
            },
            () = core.contact.renewed(), if !leads && !follows => {}
            () = next_tick(HEARTBEAT_INTERVAL), if has_followers => {}
            () = checks.tick(), if !has_followers => {}
        }
    }
}

/// Returns true if a leader whose lease has been over for `overdue` must send nothing. It is quiet
/// for every other period of two leases, in which a majority can elect another leader although this
/// one still reaches a part of it.
fn is_quiet(overdue: Duration, timing: Timing) -> bool {
    let period = timing.election().saturating_mul(2).as_millis();
    let since = overdue.checked_sub(timing.probe());
    since.is_some_and(|elapsed| {
        elapsed.as_millis().checked_div(period).is_some_and(|count| count % 2 == 0)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_without_a_quorum_tries_once_more_and_then_pauses_every_two_seconds() {
        let is_quiet = |ms| is_quiet(Duration::from_millis(ms), Timing::new(1));
        let expected = [false, true, true, false, true];
        assert_eq!([250, 500, 2250, 2500, 4500].map(is_quiet), expected);
    }
}

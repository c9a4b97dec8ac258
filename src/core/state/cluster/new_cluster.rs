//! Prepares the state of a backup, or of a replica that lost its quorum, for a new cluster.
//!
//! The old cluster may have assigned IDs and addresses after that state, and their holders still use
//! them. The new cluster therefore continues further ahead. The distance grows with the age of the
//! state, so that two restores of one backup do not assign the same values either.

use std::net::IpAddr;
use std::time::Duration;

use hydrascale_machine::{FEATURE_LEVELS, RowWrite};
use hydrascale_types::Timestamp;

use crate::State;
use crate::apply::txn::{ApplyContext, Txn};
use crate::nodes::allocate::Pool;
use crate::tables::Record;

/// Number of IDs and addresses that are skipped even if the state is new.
const SKIPPED_MIN: u64 = 10_000;
/// Limit on further skipped addresses, which are counted one by one.
const SKIPPED_ADDRESSES_MAX: u64 = 1_000_000;

impl State {
    /// Returns the writes that skip the IDs and addresses that may have been assigned in the time
    /// `lost` after this state: 10,000, and one for each second.
    pub fn skip_ahead(&self, lost: Duration) -> Vec<RowWrite> {
        let Some(mut tailnet) = self.tailnet().cloned() else {
            return Vec::new();
        };
        // Any node may have returned in the lost time.
        tailnet.observed.clear();
        let ids = SKIPPED_MIN.saturating_add(lost.as_secs());
        for last in [
            &mut tailnet.last_user_id,
            &mut tailnet.last_node_id,
            &mut tailnet.last_pre_auth_key_id,
            &mut tailnet.last_api_key_id,
        ] {
            *last = last.saturating_add(ids);
        }
        if tailnet.last_tailnet_id != 0 {
            tailnet.last_tailnet_id += SKIPPED_MIN;
        }
        let addresses = SKIPPED_MIN + lost.as_secs() % SKIPPED_ADDRESSES_MAX;
        let (v4, v6) = (tailnet.settings.ipv4_prefix, tailnet.settings.ipv6_prefix);
        let skip = |pool: Option<Pool>, cursor| self.skip_addresses(pool?, cursor, addresses);
        if let Some(IpAddr::V4(ip)) = skip(v4.map(Pool::v4), tailnet.last_ipv4.map(IpAddr::V4)) {
            tailnet.last_ipv4 = Some(ip);
        }
        if let Some(IpAddr::V6(ip)) = skip(v6.map(Pool::v6), tailnet.last_ipv6.map(IpAddr::V6)) {
            tailnet.last_ipv6 = Some(ip);
        }
        vec![RowWrite::Put(tailnet.to_row())]
    }

    /// Returns the writes that mark the time `lost` after `saved_at` in the audit log and in the
    /// history of access. The next record gets an ID that no lost one can have had.
    pub fn mark_lost_time(&self, saved_at: Timestamp, lost: Duration) -> Vec<RowWrite> {
        if self.tailnet.is_none() {
            return Vec::new();
        }
        let now = saved_at.saturating_add(lost);
        // Replicas of the previous release can join a cluster that has not been migrated.
        let is_migrated = self.access_history.extent.is_some();
        let level = if is_migrated { FEATURE_LEVELS.max } else { FEATURE_LEVELS.min };
        let mut txn = Txn::new(self.clone(), &ApplyContext { index: 0, now, level });
        txn.skip_audit_ids(lost);
        txn.add_history_gap(saved_at, now);
        txn.finish().1
    }

    /// Returns the cursor after `count` free addresses. In a small pool it skips a quarter to a half
    /// of them, because allocation wraps around.
    fn skip_addresses(&self, pool: Pool, cursor: Option<IpAddr>, count: u64) -> Option<IpAddr> {
        let quarter = pool.size().saturating_sub(self.nodes.len() as u64) / 4;
        let count = match count > quarter.saturating_mul(2) {
            true => quarter + count.checked_rem(quarter).unwrap_or(1),
            false => count,
        };
        let used = &self.index.node_by_ip;
        (0..count).try_fold(cursor, |cursor, _| pool.after(cursor, used).map(Some))?
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Tailnet;

    /// Returns the ID and the addresses of the second node, after a restore if time was `lost`.
    fn next_node(lost: Option<Duration>) -> (u64, IpAddr, IpAddr) {
        let mut net = Tailnet::new();
        net.add_node(1);
        if let Some(lost) = lost {
            net.write(&net.state.skip_ahead(lost));
            net.state = State::load(net.rows()).unwrap();
        }
        let id = net.add_node(2);
        let node = net.state.node(id).unwrap();
        (id.0, node.ipv4.unwrap().into(), node.ipv6.unwrap().into())
    }

    #[test]
    fn a_node_after_a_restore_gets_neither_the_id_nor_the_addresses_of_a_lost_one() {
        let [lost, first, second] =
            [None, Some(0), Some(60)].map(|seconds| next_node(seconds.map(Duration::from_secs)));
        for (one, other) in [(lost, first), (first, second)] {
            assert!(one.0 < other.0 && one.1 < other.1 && one.2 < other.2);
        }
    }

    #[test]
    fn a_small_pool_does_not_wrap_around_to_the_next_address() {
        let state = State::default();
        let pool = Pool::v4("100.64.0.0/24".parse().unwrap());
        for count in 10_000..10_300 {
            let cursor = state.skip_addresses(pool, None, count).unwrap();
            let expected = IpAddr::from([100, 64, 0, 63])..IpAddr::from([100, 64, 0, 128]);
            assert!(expected.contains(&cursor), "{cursor}");
        }
    }
}

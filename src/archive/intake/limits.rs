//! Rates of uploads, so that no node can use up the room of the others. Each replica counts alone.

use std::collections::BTreeMap;
use std::time::Duration;

use hydrascale_runtime::rate::{KeyedRateLimiter, Rate, TokenBucket};
use hydrascale_types::{NodeId, UserId};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::Refusal;
use crate::TailnetArchive;
use crate::key::DAY;
use crate::tailnet::age_max;

const AGENT_RATE: Rate = Rate::per_second(1).with_burst(60);
/// A recorder may upload hundreds of sessions that have ended together.
const RECORDER_RATE: Rate = Rate::per_second(50).with_burst(1000);
/// Divisor of the quota for the reports of one account during the whole retention.
const REPORTS_SHARE: u64 = 4;
/// Divisor of the quota for the recordings of one account in a day. Sessions come in bursts.
const RECORDINGS_SHARE: u64 = 16;

/// Whoever pays for an upload. A person pays for all own nodes, because they can add more.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Account {
    User(UserId),
    Node(NodeId),
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Upload {
    Reports,
    Recording,
}

pub(super) struct Limits {
    agents: KeyedRateLimiter<NodeId>,
    recorders: KeyedRateLimiter<NodeId>,
    bytes: Mutex<BTreeMap<(Upload, Account), TokenBucket>>,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            agents: KeyedRateLimiter::new(AGENT_RATE),
            recorders: KeyedRateLimiter::new(RECORDER_RATE),
            bytes: Mutex::default(),
        }
    }
}

impl Limits {
    pub(super) fn take_request(&self, upload: Upload, node: NodeId) -> Result<(), Refusal> {
        let limiter = if upload == Upload::Reports { &self.agents } else { &self.recorders };
        limiter
            .check(node, Instant::now())
            .map_err(|wait| Refusal::throttled("this node sends too many requests", wait))
    }

    /// Refuses an account that has stored more than its bytes for a day.
    pub(super) fn check_bytes(&self, upload: Upload, account: Account) -> Result<(), Refusal> {
        let bucket = self.bytes.lock().get(&(upload, account)).copied().unwrap_or_default();
        match bucket.debt(DAY, Instant::now()) {
            Duration::ZERO => Ok(()),
            wait => Err(Refusal::throttled(
                "this server has used its daily share of the archive; a larger archive gives a larger share",
                wait,
            )),
        }
    }

    pub(super) fn charge(
        &self,
        upload: Upload,
        account: Account,
        bytes: u64,
        archive: &TailnetArchive,
    ) {
        let days = (age_max(&archive.state).as_secs() / DAY.as_secs()).max(1);
        let divisor =
            if upload == Upload::Reports { REPORTS_SHARE * days } else { RECORDINGS_SHARE };
        let daily = (archive.quota() / divisor).max(1);
        let cost = u128::from(bytes) * DAY.as_millis() / u128::from(daily);
        let cost = Duration::from_millis(cost.try_into().unwrap_or(u64::MAX)).min(2 * DAY);
        let now = Instant::now();
        let mut buckets = self.bytes.lock();
        if !buckets.contains_key(&(upload, account)) && buckets.len().is_power_of_two() {
            buckets.retain(|_, bucket| !bucket.is_full(now));
        }
        buckets.entry((upload, account)).or_default().charge(cost, now);
    }
}

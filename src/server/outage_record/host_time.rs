//! Measurement of time across restarts of the process and of its host.

use std::fs;
use std::time::Duration;

use hydrascale_net::clock;
use hydrascale_types::Timestamp;
use serde::{Deserialize, Serialize};

/// Reading of the host's clocks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct HostTime {
    /// Random ID of the kernel's current boot; `None` if the host does not report it or its uptime.
    pub(super) boot_id: Option<String>,
    /// Time since that boot, including suspension. Setting the clock does not change it.
    pub(super) uptime: Duration,
    pub(super) wall: Timestamp,
}

impl HostTime {
    pub(super) fn now() -> Self {
        let uptime = read_uptime();
        Self {
            boot_id: uptime
                .and_then(|_| fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()),
            uptime: uptime.unwrap_or_default(),
            wall: clock::now(),
        }
    }

    /// Returns the time since `earlier`; `None` if the clocks contradict each other.
    pub(super) fn since(&self, earlier: &Self) -> Option<Duration> {
        self.since_in_same_boot(earlier).or_else(|| {
            // The host has booted after `earlier`, unless its clock is behind or it is another host.
            let booted_at = self.wall.saturating_sub(self.uptime);
            (booted_at >= earlier.wall).then(|| self.wall.saturating_since(earlier.wall))
        })
    }

    /// Returns the time since `earlier` if that is an earlier reading of the same boot.
    pub(super) fn since_in_same_boot(&self, earlier: &Self) -> Option<Duration> {
        let is_same_boot = self.boot_id.is_some() && self.boot_id == earlier.boot_id;
        self.uptime.checked_sub(earlier.uptime).filter(|_| is_same_boot)
    }
}

fn read_uptime() -> Option<Duration> {
    let text = fs::read_to_string("/proc/uptime").ok()?;
    Duration::try_from_secs_f64(text.split(' ').next()?.parse().ok()?).ok()
}

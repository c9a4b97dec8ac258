//! Wall clock faults.

use anyhow::Result;
use tokio::time::sleep;

use super::Executor;
use crate::cluster::{CLOCK_DELAY, Skew};

impl Executor<'_> {
    pub(super) fn set_clock(&self, victim: usize, skew: Skew) -> Result<()> {
        self.cluster.replica(victim)?.set_clock(skew)
    }

    /// Sets a clock to each error in turn, and waits until the replica has that time.
    pub(super) async fn step_clock(&self, victim: usize, skews: &[Skew]) -> Result<()> {
        for skew in skews {
            self.set_clock(victim, *skew)?;
            sleep(CLOCK_DELAY).await;
        }
        Ok(())
    }

    /// Corrects a clock and waits until the replica has the correct time, so that the next fault
    /// does not make two clocks wrong at once.
    pub(super) async fn reset_clock(&self, victim: usize) -> Result<()> {
        self.step_clock(victim, &[Skew::NONE]).await
    }
}

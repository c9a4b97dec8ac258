//! Wall clock faults.

use std::time::Duration;

use anyhow::Result;
use hydrascale_kit::{
    cluster::{CLOCK_DELAY, Skew, TIME_TOLERANCE},
    wait,
};
use tokio::time::sleep;

use super::Executor;

const CLOCK_OFFSET: &str = "hydrascale_clock_offset_seconds";
/// Time limit until a replica has compared its changed clock with the others.
const REPORT_LIMIT: Duration = Duration::from_secs(20);

impl Executor<'_> {
    pub(super) fn set_clock(&self, victim: usize, skew: Skew) -> Result<()> {
        self.cluster.replica(victim)?.set_clock(skew)
    }

    /// Sets a clock to each error in turn, and waits until the replica has that time.
    pub(super) async fn step_clock(&self, victim: usize, skews: &[Skew]) -> Result<()> {
        for skew in skews {
            self.set_clock(victim, *skew)?;
            sleep(CLOCK_DELAY).await;
            if u128::from(skew.offset_ms.unsigned_abs()) > TIME_TOLERANCE.as_millis() {
                self.wait_for_wrong_clock(victim).await?;
            }
        }
        Ok(())
    }

    /// Waits until the replica reports a wrong clock, which proves that the fault has an effect.
    async fn wait_for_wrong_clock(&self, victim: usize) -> Result<()> {
        let replica = self.cluster.replica(victim)?;
        let is_wrong = async || {
            let offset = replica.metric(CLOCK_OFFSET).await.ok()?;
            (offset.abs() > TIME_TOLERANCE.as_secs_f64() / 2.0).then_some(())
        };
        wait::until("the replica reports its wrong clock", REPORT_LIMIT, is_wrong).await?;
        Ok(())
    }

    /// Corrects a clock and waits until the replica has the correct time, so that the next fault
    /// does not make two clocks wrong at once.
    pub(super) async fn reset_clock(&self, victim: usize) -> Result<()> {
        self.step_clock(victim, &[Skew::NONE]).await
    }
}

//! A data directory that goes back in time. The other replicas keep running, so one of them has
//! seen the replica in a later state, and the replica must refuse every start.

use std::time::Duration;

use anyhow::{Context as _, Result};
use hydrascale_kit::cluster::Exit;
use tokio::time::sleep;

use super::Executor;
use crate::nemesis::fault::Rollback;

/// Time limit from the start of a replica to its refusal.
const REFUSAL_LIMIT: Duration = Duration::from_secs(30);

impl Executor<'_> {
    /// Copies the directory of a replica, puts the copy back after `age`, starts the replica
    /// several times, and replaces it.
    pub(super) async fn roll_back(
        &mut self,
        victim: usize,
        rollback: Rollback,
        age: Duration,
    ) -> Result<()> {
        let id = self.cluster.id_of(victim).await?;
        let copy = self.cluster.copy_dir(victim, rollback.copy_of).await?;
        // The copy lacks at least this change, whatever the workload does.
        let change = ["apikeys", "create"];
        self.cluster.retry_command(victim, &change).await?;
        sleep(age).await;
        self.cluster.kill(victim).await?;
        self.cluster.put_back(&copy).await?;
        for start in 1..=rollback.starts {
            let refused = self.start_refused(victim).await;
            refused.with_context(|| format!("start {start} with the old directory"))?;
        }
        self.replace_stopped(victim, &id).await
    }

    async fn start_refused(&mut self, victim: usize) -> Result<()> {
        self.cluster.start_replica(victim)?;
        let exit = self.cluster.wait_exit(victim, REFUSAL_LIMIT).await?;
        exit.check(Exit::NEEDS_OPERATOR, &["went back in time"]).await
    }
}

//! Membership churn: an additional replica joins, is demoted, promoted and removed.

use anyhow::{Context as _, Result};

use super::Executor;
use crate::nemesis::fault::ChurnStep;

impl Executor<'_> {
    /// Performs all steps. `victim` is killed before step `killed_at` and started again after it.
    pub(super) async fn churn(&mut self, victim: usize, killed_at: ChurnStep) -> Result<()> {
        let spare = self.voters;
        let mut id = String::new();
        for step in ChurnStep::ALL {
            if step == killed_at {
                self.cluster.kill(victim).await?;
            }
            let done = self.churn_step(step, spare, &mut id).await;
            if step == killed_at {
                self.cluster.start_replica(victim)?;
                self.cluster.wait_ready(victim).await?;
            }
            done.with_context(|| format!("membership change {step:?} of the additional replica"))?;
        }
        Ok(())
    }

    async fn churn_step(&mut self, step: ChurnStep, spare: usize, id: &mut String) -> Result<()> {
        let voters = self.voters;
        match step {
            ChurnStep::Join => {
                let made = self.retry_command(&["cluster", "join-token", "create"], None).await?;
                let token =
                    made["joinToken"].as_str().context("no join token in the output")?.to_owned();
                self.cluster.start_new(spare, &token).await?;
                *id = self.cluster.id_of(spare).await?;
                self.wait_voters(voters + 1, spare).await
            }
            ChurnStep::Demote => {
                self.retry_command(&["cluster", "demote", id, "--wait", "20s"], Some(spare))
                    .await?;
                self.wait_voters(voters, spare).await
            }
            ChurnStep::Promote => {
                self.retry_command(&["cluster", "promote", id, "--wait", "20s"], Some(spare))
                    .await?;
                self.wait_voters(voters + 1, spare).await
            }
            ChurnStep::Remove => {
                self.retry_command(&["cluster", "remove", id, "--wait", "20s"], Some(spare))
                    .await?;
                self.cluster.wait_removed(spare).await?;
                self.wait_voters(voters, spare).await
            }
        }
    }
}

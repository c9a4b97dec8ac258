//! Runs the jobs while this replica leads: their schedule, retries, spans and metric.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, stream};
use hydrascale_config::Config;
use hydrascale_net::reloadable::Reloadable;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_runtime::blocking::spawn_blocking;
use hydrascale_runtime::tasks::joined;
use hydrascale_runtime::timers::next_tick;
use hydrascale_state::State;
use tokio::time::{sleep, timeout_at};
use tracing::Instrument;

use super::{JOBS, Job, JobInput};
use crate::report::alarms;
use crate::{AppliedChange, Cluster, ProposeError, running_time};

/// Pause after a run whose commands did not commit.
pub(super) const RETRY_DELAY: Duration = Duration::from_secs(2);
/// Shortest interval at which a job passes over all additional tailnets.
const SWEEP_INTERVAL_MIN: Duration = Duration::from_mins(1);
/// Number of tailnets for which such a pass proposes at once.
const SWEEP_CONCURRENCY: usize = 16;

/// Runs the jobs of a tailnet while this replica leads. Never returns.
///
/// An idle tailnet has no tasks. The first tailnet therefore runs the jobs that cover idle tailnets
/// for all others. It also measures the running time.
pub async fn run_jobs(cluster: Cluster, config: Reloadable<Config>) {
    let runner = |job| Runner { job, cluster: cluster.clone(), config: config.clone() };
    let run_all = || async {
        let own = JOBS.iter().filter(|job| cluster.is_first() || !job.covers_idle);
        let swept = JOBS.iter().filter(|job| cluster.is_first() && job.covers_idle);
        let own_runs = join_all(own.map(|job| runner(job).repeat()));
        let sweeps = join_all(swept.map(|job| runner(job).repeat_sweep()));
        let measuring = async {
            if cluster.is_first() {
                running_time::measure(&cluster, &config).await;
            }
        };
        tokio::join!(own_runs, sweeps, measuring);
    };
    cluster.while_leading("jobs", run_all).await;
}

/// One job in one tailnet.
struct Runner {
    job: &'static Job,
    cluster: Cluster,
    config: Reloadable<Config>,
}

impl Runner {
    async fn repeat(self) {
        if self.job.trigger.is_none() {
            next_tick(self.job.interval).await;
        }
        loop {
            let triggered = self.next_trigger();
            match self.run().await {
                // The same command would be refused again, so it waits for the next regular run.
                Ok(()) | Err(ProposeError::Refused(_)) => {
                    let _ = timeout_at(next_tick(self.job.interval).deadline(), triggered).await;
                }
                Err(ProposeError::Unavailable { .. } | ProposeError::Unknown { .. }) => {
                    sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// Resolves at the first change after this call that triggers the job, or that may have.
    fn next_trigger(&self) -> impl Future<Output = ()> + use<> {
        let subscription = self.job.trigger.map(|trigger| (trigger, self.cluster.subscribe()));
        async move {
            let Some((trigger, mut changes)) = subscription else {
                return pending().await;
            };
            while let Ok(applied) = changes.recv().await
                && matches!(&applied.change, AppliedChange::Change(change) if !trigger(change))
            {
            }
        }
    }

    /// Runs the job in the additional tailnets. Only those with work get a handle.
    async fn repeat_sweep(self) {
        let (job, first, config) = (self.job, &self.cluster, &self.config);
        loop {
            next_tick(job.interval.max(SWEEP_INTERVAL_MIN)).await;
            let tailnets = first.tailnets();
            let due = self.bind_input();
            if tailnets.is_single() {
                continue;
            }
            let search = spawn_blocking(move || {
                let has_work = |state: &&Arc<State>| !state.is_first() && !due(state).is_empty();
                Vec::from_iter(tailnets.iter().filter(has_work).map(|state| state.id()))
            });
            let run = |id| async move {
                if let Some(cluster) = first.open(id) {
                    // The next pass is the retry.
                    let _ = Self { job, cluster, config: config.clone() }.run().await;
                }
            };
            let ids = joined(search.await).unwrap_or_default();
            stream::iter(ids).for_each_concurrent(SWEEP_CONCURRENCY, run).await;
        }
    }

    /// Proposes the commands that are due, up to the first failure.
    async fn run(&self) -> Result<(), ProposeError> {
        let job = self.job.name;
        for _ in 0..self.job.rounds_max {
            let commands = self.due().await;
            if commands.is_empty() || !self.may_propose() {
                break;
            }
            let span = tracing::debug_span!("job", job, tailnet.id = self.cluster.state().id().0);
            let result = Box::pin(self.propose(commands)).instrument(span).await;
            self.cluster.metrics().job_ended(job, result.as_ref().err());
            result.inspect_err(|error| tracing::debug!(job, %error, "job failed, retrying"))?;
        }
        Ok(())
    }

    fn may_propose(&self) -> bool {
        !(self.cluster.is_first() && self.cluster.is_outvoted(self.job.file_keys))
    }

    async fn due(&self) -> Vec<Op> {
        let state = self.cluster.state();
        let due = self.bind_input();
        if self.job.blocks {
            joined(self.cluster.cpu().spawn(move || due(&state)).await).unwrap_or_default()
        } else {
            due(&state)
        }
    }

    /// Returns the job's function with the current time and configuration.
    fn bind_input(&self) -> impl Fn(&State) -> Vec<Op> + Send + use<> {
        let due = self.job.due;
        let config = self.config.get();
        let leader = self.cluster.replica_id();
        let now = self.cluster.now();
        let running_time = self.cluster.running_time();
        move |state| match state.tailnet() {
            Some(_) => due(&JobInput {
                state,
                config: Some(&config),
                leader,
                now,
                running_time: &running_time,
            }),
            // The tailnet is not created yet, or was removed.
            None => Vec::new(),
        }
    }

    async fn propose(&self, commands: Vec<Op>) -> Result<(), ProposeError> {
        for op in commands {
            let done = self.cluster.propose(op.clone()).await?;
            if let Op::SetAlarm(alarm) = &op {
                alarms::log(alarm);
            } else if let Op::PruneNodes(_) = op {
                tracing::info!(count = done.id, "absent nodes pruned");
            }
        }
        Ok(())
    }
}

//! Concurrency limit for work that would delay other tasks.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

use hydrascale_runtime::blocking::processors;
use hydrascale_runtime::cpu_share::CpuShare;
use hydrascale_runtime::tasks::joined;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

type Job = Box<dyn FnOnce() + Send>;

/// Runs work on blocking threads, on half of the processors at most; the others remain free for the
/// rest of the replica, above all for Raft heartbeats.
pub(super) struct ComputeLimit {
    cpu: CpuShare,
    permits: Arc<Semaphore>,
    /// Waiting work of [`Self::run_queued`], one job for each caller.
    jobs: Arc<Mutex<VecDeque<Job>>>,
}

impl ComputeLimit {
    pub(super) fn new(cpu: CpuShare) -> Self {
        Self { cpu, permits: Arc::new(Semaphore::new(permit_count())), jobs: Arc::default() }
    }

    /// Runs the work when a permit is available; `None` when the replica stops. Returns the permit
    /// with the result: the next work starts when it is dropped.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<(T, OwnedSemaphorePermit)> {
        let permit = Arc::clone(&self.permits).acquire_owned().await.ok()?;
        // The permit lasts as long as the work, even if the caller no longer waits.
        let working = self.cpu.spawn(move || (work(), permit));
        joined(working.await)
    }

    /// Like [`Self::run`], but a thread continues with the next job at once. In a storm, waking the
    /// task of each job first takes far longer than the jobs. A panic is resumed in its job's caller.
    pub(super) async fn run_queued<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let (done, mut result) = oneshot::channel();
        self.jobs.lock().push_back(Box::new(move || {
            if !done.is_closed() {
                // Fails if the caller has stopped waiting meanwhile.
                let _ = done.send(catch_unwind(AssertUnwindSafe(work)));
            }
        }));
        let jobs = Arc::clone(&self.jobs);
        let run_all = move || std::iter::from_fn(|| jobs.lock().pop_front()).for_each(|job| job());
        let outcome = tokio::select! {
            biased;
            outcome = &mut result => outcome,
            ended = self.run(run_all) => {
                drop(ended?);
                result.await
            }
        };
        Some(outcome.ok()?.unwrap_or_else(|panic| resume_unwind(panic)))
    }

    /// Waits until no work is running.
    #[cfg(test)]
    pub(super) async fn wait_until_idle(&self) {
        let all = u32::try_from(permit_count()).unwrap();
        let _all_permits = self.permits.acquire_many(all).await.unwrap();
    }
}

fn permit_count() -> usize {
    (processors() / 2).max(1)
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, poll};

    use super::*;

    #[tokio::test]
    async fn a_job_does_not_wait_until_the_tasks_of_earlier_jobs_run() {
        let limit = ComputeLimit::new(CpuShare::default());
        let all = u32::try_from(permit_count()).unwrap();
        let taken = limit.permits.acquire_many(all).await.unwrap();
        let mut calls = Vec::new();
        for number in 0..=all {
            let mut call = Box::pin(limit.run_queued(move || number));
            assert!(poll!(&mut call).is_pending());
            calls.push(call);
        }
        drop(taken);
        let _ = poll!(&mut calls[0]);
        assert_eq!(calls.pop().unwrap().await, Some(all));
    }

    #[tokio::test]
    async fn a_panic_reaches_only_the_caller_of_its_job() {
        let limit = ComputeLimit::new(CpuShare::default());
        let all = u32::try_from(permit_count()).unwrap();
        let taken = limit.permits.acquire_many(all).await.unwrap();
        let failing = limit.run_queued::<()>(|| panic!("the job fails"));
        let (first, second, ()) = futures::join!(
            limit.run_queued(|| 1),
            AssertUnwindSafe(failing).catch_unwind(),
            async { drop(taken) }
        );
        assert_eq!(first, Some(1));
        assert!(second.is_err());
    }
}

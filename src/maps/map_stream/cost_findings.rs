//! Findings about a policy that exceeds a cost limit. The search for them can take seconds, so it runs
//! in the background.

use std::sync::Arc;

use hydrascale_findings::{Finding, FindingCode};
use hydrascale_netmap::NetmapInput;
use hydrascale_runtime::cpu_share::CpuShare;
use hydrascale_runtime::tasks::joined;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

/// Ratio of the pause after a search to its duration: searches use at most a fifth of a processor.
const PAUSE_FACTOR: u32 = 4;

/// Result of the last search.
#[derive(Default)]
pub(super) struct CostFindings {
    /// Version of the policy, and its findings.
    last: Arc<Mutex<(u64, Vec<Finding>)>>,
    /// Version of the last input that was searched. Locked during a search and the pause after it.
    busy: Arc<tokio::sync::Mutex<Option<u64>>>,
}

impl CostFindings {
    /// Returns the last findings for a version of the policy, and starts `find` if a search is due.
    pub(super) fn get(
        &self,
        version: u64,
        input_version: u64,
        cpu: CpuShare,
        find: impl FnOnce() -> Vec<Finding> + Send + 'static,
    ) -> Vec<Finding> {
        if let Ok(mut busy) = Arc::clone(&self.busy).try_lock_owned()
            && *busy != Some(input_version)
        {
            let last = Arc::clone(&self.last);
            tokio::spawn(async move {
                let start = Instant::now();
                if let Some(findings) = joined(cpu.spawn(find).await) {
                    *last.lock() = (version, findings);
                    *busy = Some(input_version);
                }
                sleep(start.elapsed().saturating_mul(PAUSE_FACTOR)).await;
                drop(busy);
            });
        }
        let (searched, findings) = self.last.lock().clone();
        if searched == version { findings } else { Vec::new() }
    }
}

/// Computes the findings. Call it on a blocking thread.
pub(super) fn search(input: &NetmapInput) -> Vec<Finding> {
    let over = input.engine.cost_warning().map(|problem| (FindingCode::PolicyOverBudget, problem));
    input
        .engine
        .omissions()
        .into_iter()
        .map(|problem| (FindingCode::PolicyRulesOmitted, problem))
        .chain(over)
        .map(|(code, problem)| Finding::new(code, "policy", format!("policy: {problem}")))
        .collect()
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn an_unchanged_input_is_not_searched_again() {
        let cache = CostFindings::default();
        for (input_version, starts) in [(7, true), (7, false), (8, true)] {
            cache.get(1, input_version, CpuShare::default(), Vec::new);
            assert_eq!(cache.busy.try_lock().is_err(), starts);
            drop(cache.busy.lock().await);
        }
    }

    #[tokio::test]
    async fn status_neither_waits_for_a_slow_search_nor_starts_another() {
        let cache = CostFindings::default();
        let (finish, finished) = oneshot::channel::<Vec<Finding>>();
        let slow = move || finished.blocking_recv().unwrap();
        assert!(cache.get(1, 7, CpuShare::default(), slow).is_empty());

        let (start, started) = oneshot::channel();
        cache.get(1, 8, CpuShare::default(), move || {
            start.send(()).unwrap();
            Vec::new()
        });
        started.await.unwrap_err();

        let finding = Finding::new(FindingCode::PolicyOverBudget, "policy", "too large");
        finish.send(vec![finding]).unwrap();
        let _idle = cache.busy.lock().await;
        assert_eq!(cache.get(1, 8, CpuShare::default(), Vec::new).len(), 1);
        assert!(cache.get(2, 9, CpuShare::default(), Vec::new).is_empty());
    }
}

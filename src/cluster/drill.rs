//! Drills: copies of a cluster that have its credentials, and must not use them on outside services.

use std::future::poll_fn;
use std::task::Poll;

use hydrascale_findings::{Finding, FindingCode};

use crate::handle::Cluster;

impl Cluster {
    /// Returns true if this cluster was restored or recovered with `--drill`.
    pub fn is_drill(&self) -> bool {
        self.lineage().is_isolated
    }

    pub(crate) fn drill_warning(&self) -> Option<Finding> {
        let problem = "this cluster is a drill: single sign-on, webhooks, log streams, syslog and uploads are off";
        self.is_drill().then(|| Finding::new(FindingCode::ClusterIsDrill, "cluster", problem))
    }

    /// Wraps a task that contacts an outside service, so that it never runs in a drill. A replica
    /// that joins one learns that only when it catches up, so each step of the task checks again.
    pub fn unless_drill<F: Future<Output = ()>>(
        &self,
        task: F,
    ) -> impl Future<Output = ()> + use<F> {
        let cluster = self.clone();
        let mut task = Box::pin(task);
        poll_fn(move |context| match cluster.is_drill() {
            true => Poll::Pending,
            false => task.as_mut().poll(context),
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use hydrascale_raft::Lineage;

    use crate::testing::{Start as _, Tailnet};

    #[tokio::test]
    async fn no_tailnet_of_a_drill_runs_a_task_that_contacts_the_outside() {
        let (first, control) = Tailnet::builder().start().await;
        let acme = first.create_tailnet("acme").await;
        for is_isolated in [false, true] {
            control.set_lineage(Lineage { is_isolated, ..Lineage::default() });
            assert_eq!(first.drill_warning().is_some(), is_isolated);
            for cluster in [&first, &acme] {
                assert_eq!(cluster.unless_drill(async {}).now_or_never().is_none(), is_isolated);
            }
        }
    }
}

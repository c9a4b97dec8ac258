//! Limits on the work that requests of Tailnet Lock cause.

use std::sync::Arc;

use axum::http::StatusCode;
use hydrascale_runtime::blocking::spawn_blocking;
use hydrascale_runtime::rate::{KeyedRateLimiter, Rate};
use hydrascale_types::NodeId;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::limits::rate_limits::retry_seconds;
use crate::limits::{LOCK_COMPUTATIONS_MAX, LOCK_REQUESTS_PER_MINUTE, LOCK_SECRETS_PER_MINUTE};
use crate::metrics::{ControlMetrics, Limit};
use crate::reply::Reply;

/// Rate limiters per node, and the slots for cryptography.
pub(crate) struct LockLimiter {
    requests: KeyedRateLimiter<NodeId>,
    secrets: KeyedRateLimiter<NodeId>,
    computations: Arc<Semaphore>,
    metrics: ControlMetrics,
}

impl LockLimiter {
    pub(crate) fn new(metrics: ControlMetrics) -> Self {
        let per_minute = |count| KeyedRateLimiter::new(Rate::per_minute(count));
        Self {
            requests: per_minute(LOCK_REQUESTS_PER_MINUTE),
            secrets: per_minute(LOCK_SECRETS_PER_MINUTE),
            computations: Arc::new(Semaphore::new(LOCK_COMPUTATIONS_MAX)),
            metrics,
        }
    }

    /// Takes one request from the limit of a node; the error is the response to send instead.
    pub(crate) fn take_request(&self, node: NodeId) -> Result<(), Reply> {
        self.take(&self.requests, node, Limit::LockRequests)
    }

    /// Takes one check of a disablement secret from the limit of a node.
    pub(crate) fn take_secret(&self, node: NodeId) -> Result<(), Reply> {
        self.take(&self.secrets, node, Limit::LockSecrets)
    }

    /// Runs `work` on a blocking thread. It keeps its slot if the client cancels the request.
    pub(crate) async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, Reply> + Send + 'static,
    ) -> Result<T, Reply> {
        if self.computations.available_permits() == 0 {
            self.metrics.limit_hit(Limit::LockComputations);
        }
        let slot = Arc::clone(&self.computations).acquire_owned().await;
        let task = spawn_blocking(move || {
            let _slot = slot;
            work()
        });
        let failed = |_| Reply::empty(StatusCode::INTERNAL_SERVER_ERROR);
        task.await.map_err(failed)?
    }

    fn take(
        &self,
        limiter: &KeyedRateLimiter<NodeId>,
        node: NodeId,
        limit: Limit,
    ) -> Result<(), Reply> {
        limiter.check(node, Instant::now()).map_err(|wait| {
            self.metrics.limit_hit(limit);
            let wait_s = retry_seconds(wait);
            Reply::too_many("too many lock requests from this node; try again later", wait_s)
        })
    }
}

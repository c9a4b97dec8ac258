//! Asks a replica whether it would start again. The application runs the check.

use std::time::Duration;

use hydrascale_peer_proto::raft::v1::{PreflightReply, PreflightRequest};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tonic::Status;

use super::core::Core;
use super::network::ConnectionClass;

/// Time limit of a check, which may ask a key management service.
const TIMEOUT: Duration = Duration::from_secs(15);

/// Queue of requests for a check. Each request is the channel for its result.
pub type PreflightQueue = mpsc::Sender<oneshot::Sender<PreflightReply>>;

/// Reason why a check has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PreflightError {
    /// The network, a file system or a command hangs.
    #[error("no result within {TIMEOUT:?}")]
    TimedOut,
    /// The request failed.
    #[error("{0}")]
    Failed(String),
}

impl Core {
    /// Runs the check on `target`, which may be this replica.
    pub(crate) async fn preflight(&self, target: u64) -> Result<PreflightReply, PreflightError> {
        let check = async {
            if target != self.id() {
                return self.preflight_remote(target).await;
            }
            self.preflight_here()
                .await
                .map_err(|status| PreflightError::Failed(status.message().to_owned()))
        };
        timeout(TIMEOUT, check).await.unwrap_or(Err(PreflightError::TimedOut))
    }

    /// Runs the check on this replica.
    pub(crate) async fn preflight_here(&self) -> Result<PreflightReply, Status> {
        let queue =
            self.preflight_queue.get().ok_or_else(|| Status::unavailable("it is starting"))?;
        let (sender, result) = oneshot::channel();
        queue.try_send(sender).map_err(|_| Status::unavailable("it is busy or stopping"))?;
        let reply = result.await.map_err(|_| Status::unavailable("it is stopping"))?;
        Ok(PreflightReply { needs_repair: self.damage.get().is_some(), ..reply })
    }

    async fn preflight_remote(&self, target: u64) -> Result<PreflightReply, PreflightError> {
        let request = self.pool.request(target, PreflightRequest {});
        let mut client = self.pool.client(target, ConnectionClass::Control);
        let reply = match client.preflight(request).await {
            Ok(response) => self.pool.answer(target, response),
            Err(status) => Err(self.pool.classify_error(target, &status)),
        };
        reply.map_err(|error| PreflightError::Failed(error.to_string()))
    }
}

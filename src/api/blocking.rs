//! Work that takes too long for the threads that serve requests.

use hydrascale_runtime::blocking::spawn_blocking;

use super::error::{ApiError, ErrorKind};
use super::limits::Admission;

/// Runs work on a blocking thread. The request counts towards its caller's limits until it ends.
pub(super) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ApiError> {
    let failed = |_| {
        ApiError::new(
            ErrorKind::Internal,
            "internal error while processing the request; see the replica's log",
        )
    };
    let admission = Admission::current();
    let work = move || {
        let _kept = admission;
        work()
    };
    spawn_blocking(work).await.map_err(failed)
}

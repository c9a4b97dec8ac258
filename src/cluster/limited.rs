//! Limit of the credential for which the current task proposes commands.

use hydrascale_proto::state::v1::Owners;
use hydrascale_state::rights::OwnerLimit;

tokio::task_local! {
    static CURRENT: Option<OwnerLimit>;
}

/// Runs `work`. Apply enforces the limit for every audited command that it proposes in the same task.
pub async fn with_limit<F: Future>(limit: Option<OwnerLimit>, work: F) -> F::Output {
    CURRENT.scope(limit, work).await
}

/// Returns the limit of the surrounding [`with_limit`].
pub(super) fn current_limit() -> Option<Owners> {
    let names = CURRENT.try_with(|limit| Some(limit.as_ref()?.names().to_vec()));
    names.ok().flatten().map(|names| Owners { names })
}

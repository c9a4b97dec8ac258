//! States in which `tailscaled` is no member of a tailnet.

/// Reason why `tailscaled` passes no traffic.
#[derive(Debug, thiserror::Error)]
pub enum NotRunning {
    /// `NeedsLogin`.
    #[error("this node is logged out, or its key has expired; run `tailscale up`")]
    LoggedOut,
    /// `NeedsMachineAuth`.
    #[error(
        "this node is waiting for approval; an administrator must run `hydrascale nodes approve`"
    )]
    NotApproved,
    /// See [`Tailscaled::is_locked_out`](crate::Tailscaled::is_locked_out).
    #[error("this node is not signed under Tailnet Lock; see `tailscale lock status`")]
    LockedOut,
    /// Any other state but `Running`.
    #[error("tailscaled is in the state {0}; see `tailscale status`")]
    Other(String),
}

/// Checks the field `BackendState` of a status.
///
/// # Errors
/// The state is not `Running`.
pub fn check_running(backend_state: &str) -> Result<(), NotRunning> {
    match backend_state {
        "Running" => Ok(()),
        "NeedsLogin" => Err(NotRunning::LoggedOut),
        "NeedsMachineAuth" => Err(NotRunning::NotApproved),
        other => Err(NotRunning::Other(other.to_owned())),
    }
}

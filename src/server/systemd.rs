//! Notifications for systemd (`sd_notify(3)`). Without `NOTIFY_SOCKET` they do nothing.

use sd_notify::NotifyState;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

/// Reports that the start has succeeded. `status` appears in `systemctl status`.
pub(super) fn notify_ready(status: &str) {
    notify(&[NotifyState::Ready, NotifyState::Status(status)]);
}

pub(super) fn notify_stopping() {
    notify(&[NotifyState::Stopping, NotifyState::Status("draining")]);
}

/// Feeds the watchdog of the unit, if it has one, for as long as the runtime runs tasks. The loss of
/// the quorum does not count as a failure: a restart would not help, and would end the relay.
pub(super) fn feed_watchdog() -> Option<AbortOnDropHandle<()>> {
    let limit = sd_notify::watchdog_enabled()?;
    Some(AbortOnDropHandle::new(tokio::spawn(async move {
        loop {
            notify(&[NotifyState::Watchdog]);
            sleep(limit / 3).await;
        }
    })))
}

fn notify(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!(%error, "cannot notify systemd through NOTIFY_SOCKET");
    }
}

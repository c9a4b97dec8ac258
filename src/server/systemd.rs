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
/// the quorum does not count as a failure: a restart would not help, and would stop the relay.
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
    let socket = std::env::var("NOTIFY_SOCKET").unwrap_or_default();
    let sent = match socket.strip_prefix('@') {
        #[cfg(target_os = "linux")]
        Some(name) => notify_abstract(name, states),
        _ => sd_notify::notify(states),
    };
    if let Err(error) = sent {
        tracing::warn!(%error, "cannot notify systemd through NOTIFY_SOCKET");
    }
}

/// Sends to a socket in the abstract namespace, whose name sd-notify 0.5 takes for a path.
#[cfg(target_os = "linux")]
fn notify_abstract(name: &str, states: &[NotifyState<'_>]) -> std::io::Result<()> {
    use std::os::linux::net::SocketAddrExt as _;
    use std::os::unix::net::{SocketAddr, UnixDatagram};

    let lines: Vec<String> = states.iter().map(ToString::to_string).collect();
    let address = SocketAddr::from_abstract_name(name)?;
    UnixDatagram::unbound()?.send_to_addr(lines.join("\n").as_bytes(), &address)?;
    Ok(())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::os::linux::net::SocketAddrExt as _;
    use std::os::unix::net::{SocketAddr, UnixDatagram};

    use super::*;

    #[test]
    fn readiness_reaches_an_abstract_socket() {
        let name = format!("hydrascale-notify-{}", std::process::id());
        let address = SocketAddr::from_abstract_name(&name).unwrap();
        let socket = UnixDatagram::bind_addr(&address).unwrap();
        notify_abstract(&name, &[NotifyState::Ready, NotifyState::Watchdog]).unwrap();
        let mut received = [0; 64];
        let len = socket.recv(&mut received).unwrap();
        assert_eq!(&received[..len], b"READY=1\nWATCHDOG=1");
    }
}

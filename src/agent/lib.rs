//! Reports the connections that reach a node from the tailnet.
//!
//! ```text
//! kernel, tailscaled --> collector --> ledger --> spool --> sender --> archive
//! ```
//!
//! The agent has no secret of its own, and no packet passes it. Invariants and decisions:
//! `DESIGN.md`.

mod args;
mod checkpoint;
mod client;
mod collector;
mod kernel;
mod ledger;
mod metrics;
mod sender;
mod shared;
mod spool;
mod uplink;
mod view;

use std::sync::Arc;
use std::time::Duration;

use hydrascale_sidecar::{ListenError, Tailscaled, bind, serve_monitoring};
use sd_notify::NotifyState;
use tokio_util::sync::CancellationToken;

pub use self::args::AgentArgs;
use self::collector::Collector;
pub use self::kernel::KernelError;
use self::metrics::Metrics;
use self::sender::Sender;
use self::shared::{Shared, blocking};
use self::spool::Spool;
pub use self::spool::SpoolError;
use self::uplink::Uplink;

/// Time for the last upload. It is short, because it is part of the pause of a restart.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// Reason why an agent cannot run.
#[derive(Debug, thiserror::Error)]
pub enum AgentError {
    /// The address for metrics is not available.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// The state directory is not available.
    #[error(transparent)]
    Spool(#[from] SpoolError),
    /// The kernel's connections are not available.
    #[error(transparent)]
    Kernel(#[from] KernelError),
}

/// Runs an agent until `stop` is cancelled. It waits for `tailscaled` and for the server.
///
/// # Errors
/// Fails if it lacks its address, its state directory, or a right at the kernel.
pub async fn run(args: &AgentArgs, stop: CancellationToken) -> Result<(), AgentError> {
    let metrics = Metrics::default();
    let (spool, saved) = blocking({
        let dir = args.state_dir.clone();
        let space = u64::from(args.spool_size.get()) << 20;
        let metrics = metrics.clone();
        move || Spool::open(&dir, space, metrics)
    })
    .await?;
    let listener = bind(args.metrics_listen, "--metrics-listen").await?;
    let shared = Arc::new(Shared::new(spool, saved.logging, metrics.clone()));
    let tailscaled = Tailscaled::new(args.tailscaled_socket.clone());
    let uplink = Uplink::new(tailscaled.clone());
    let collector = Collector::start(&shared, tailscaled, args.interval, saved).await?;
    let mut sender =
        Sender::new(&shared, args.interval, |owner, reports| uplink.post(owner, reports));
    let health = Arc::clone(&shared);
    let monitoring =
        serve_monitoring(listener, move || health.problem(), move |to| metrics.register(to));
    // systemd starts `tailscaled` after this, so that the agent misses nothing at a boot.
    if let Err(error) = sd_notify::notify(&[NotifyState::Ready]) {
        tracing::warn!(%error, "cannot notify systemd through NOTIFY_SOCKET");
    }
    tracing::info!(metrics = %args.metrics_listen, "agent started");
    tokio::select! {
        collected = Box::pin(collector.run(&stop)) => collected?,
        ((), ()) = Box::pin(async { tokio::join!(monitoring, sender.run()) }) => {}
    }
    sender.flush(FLUSH_TIMEOUT).await;
    tracing::info!(unsent = shared.metrics.spooled.get(), "agent stopped");
    Ok(())
}

//! Listeners of an ingress, and the task that follows `tailscaled`.

use std::sync::Arc;
use std::time::Duration;

use hydrascale_net::reloadable::Reloadable;
use hydrascale_runtime::tasks::Tasks;
use hydrascale_sidecar::{ListenError, RequestError, bind, serve_monitoring};
use prometheus_client::registry::Registry;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::args::IngressArgs;
use crate::connection::Ingress;
use crate::directory::Directory;

/// Pause between two requests for the status. It is most of the time that a withdrawal takes.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Time that open connections get to end after a stop; less than the 10 s that Docker waits.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Reason why an ingress cannot run.
#[derive(Debug, thiserror::Error)]
pub enum IngressError {
    /// An address is in use, or the process may not use it.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// A task has panicked.
    #[error("{0}; start the ingress again")]
    Task(String),
}

/// Text of the reason why the ingress cannot serve; `None` while it can.
type Problem = Reloadable<Option<String>>;

/// Runs an ingress until `stop` is cancelled. It waits for `tailscaled` if that is not ready.
///
/// # Errors
/// Fails if it cannot listen, or if one of its tasks fails.
pub async fn run(args: &IngressArgs, stop: CancellationToken) -> Result<(), IngressError> {
    let ingress = Arc::new(Ingress::new(args));
    let problem = Problem::from(Some("the ingress is starting".to_owned()));
    let connections = TaskTracker::new();
    let mut listeners = JoinSet::new();
    for listen in &args.listen {
        let listener = bind(listen.address, "--listen").await?;
        let ingress = Arc::clone(&ingress);
        let port = listen.public_port;
        listeners.spawn(accept(listener, port, ingress, connections.clone()));
        tracing::info!(address = %listen.address, port, "listening for funnel connections");
    }
    let monitoring = bind(args.metrics_listen, "--metrics-listen").await?;
    let health = problem.clone();
    let source = Arc::clone(&ingress);
    listeners.spawn(serve_monitoring(
        monitoring,
        move || Option::clone(&health.get()),
        move |registry| register(&source, registry),
    ));
    let listeners = Tasks::new("the ingress", listeners);
    let serving = async {
        if let Some(reason) = stop.run_until_cancelled(listeners.ended()).await {
            return Err(IngressError::Task(reason));
        }
        drop(listeners);
        connections.close();
        tracing::info!(connections = connections.len(), "ingress stopping");
        let _ = timeout(DRAIN_TIMEOUT, connections.wait()).await;
        Ok(())
    };
    tokio::select! {
        ended = serving => ended,
        never = follow(&ingress, &problem) => never,
    }
}

/// Serves the connections of a listener that clients reach at `port`.
pub(crate) async fn accept(
    listener: TcpListener,
    port: u16,
    ingress: Arc<Ingress>,
    tasks: TaskTracker,
) {
    loop {
        let (tcp, remote) = hydrascale_sidecar::accept(&listener).await;
        if let Some(connection) = ingress.admit(remote).await {
            let ingress = Arc::clone(&ingress);
            tasks.spawn(async move { ingress.serve(connection, tcp, port).await });
        }
    }
}

/// Keeps the directory and the problem up to date; never returns.
async fn follow<T>(ingress: &Ingress, problem: &Problem) -> T {
    loop {
        let found = refresh(ingress).await;
        if *problem.get() != found {
            match &found {
                Some(reason) => tracing::warn!(reason, "ingress is not ready"),
                None => tracing::info!("ingress is ready"),
            }
            problem.replace(found);
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Reads the directory from `tailscaled`, and returns the problem if there is one. Without an answer
/// the directory stays: all bytes pass `tailscaled`, which drops those of a withdrawn node itself.
pub(crate) async fn refresh(ingress: &Ingress) -> Option<String> {
    let reading = async {
        let status = ingress.tailscaled.get("status").await?;
        Ok::<_, RequestError>(Directory::of(&status, ingress.tailscaled.is_locked_out().await?))
    };
    let directory = match reading.await {
        Ok(directory) => directory,
        Err(error) => return Some(error.to_string()),
    };
    let problem = directory.as_ref().err().map(ToString::to_string);
    let directory = directory.unwrap_or_default();
    if *ingress.directory.get() != directory {
        tracing::info!(nodes = directory.targets.len(), "published nodes changed");
        ingress.directory.replace(directory);
    }
    problem
}

fn register(ingress: &Ingress, registry: &mut Registry) {
    let metrics = &ingress.metrics;
    let count = |number| i64::try_from(number).unwrap_or(i64::MAX);
    metrics.nodes.set(count(ingress.directory.get().targets.len()));
    metrics.open.set(count(ingress.usage.connections()));
    metrics.register(registry);
}

//! Listeners of an ingress, and the task that follows `tailscaled`.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::{StatusCode, header};
use axum::routing::get;
use hydrascale_net::reloadable::Reloadable;
use hydrascale_runtime::tasks::Tasks;
use prometheus_client::encoding::text;
use prometheus_client::registry::Registry;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::args::IngressArgs;
use crate::connection::Ingress;
use crate::directory::Directory;
use crate::tailscaled;

/// Pause between two requests for the status. It is most of the time that a withdrawal takes.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Time after which `tailscaled` counts as frozen.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause after a failed `accept`, which usually lacks a file descriptor.
const ACCEPT_PAUSE: Duration = Duration::from_millis(500);
/// Time that open connections get to end after a stop; less than the 10 s that Docker waits.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// Reason why an ingress cannot run.
#[derive(Debug, thiserror::Error)]
pub enum IngressError {
    /// An address is in use, or the process may not use it.
    #[error("cannot listen on {address}; free the address, or choose another with {flag}")]
    Listen {
        /// Address of the listener.
        address: SocketAddr,
        /// Flag that sets the address.
        flag: &'static str,
        /// Error of the operating system.
        source: io::Error,
    },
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
    let router = monitoring_routes(&ingress, &problem);
    listeners.spawn(async { drop(axum::serve(monitoring, router).await) });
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

async fn bind(address: SocketAddr, flag: &'static str) -> Result<TcpListener, IngressError> {
    let listener = TcpListener::bind(address).await;
    listener.map_err(|source| IngressError::Listen { address, flag, source })
}

/// Serves the connections of a listener that clients reach at `port`.
pub(crate) async fn accept(
    listener: TcpListener,
    port: u16,
    ingress: Arc<Ingress>,
    tasks: TaskTracker,
) {
    loop {
        match listener.accept().await {
            Ok((tcp, remote)) => {
                if let Some(connection) = ingress.admit(remote).await {
                    // This fails only for a closed connection, which the first read finds too.
                    let _ = tcp.set_nodelay(true);
                    let ingress = Arc::clone(&ingress);
                    tasks.spawn(async move { ingress.serve(connection, tcp, port).await });
                }
            }
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                sleep(ACCEPT_PAUSE).await;
            }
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
    let (status, lock) = match timeout(STATUS_TIMEOUT, tailscaled::status(&ingress.socket)).await {
        Ok(Ok(status)) => status,
        Ok(Err(error)) => return Some(error.to_string()),
        Err(_) => return Some(format!("tailscaled has not answered in {STATUS_TIMEOUT:?}")),
    };
    let directory = Directory::of(&status, &lock);
    let problem = directory.as_ref().err().map(ToString::to_string);
    let directory = directory.unwrap_or_default();
    if *ingress.directory.get() != directory {
        tracing::info!(nodes = directory.targets.len(), "published nodes changed");
        ingress.directory.replace(directory);
    }
    problem
}

fn monitoring_routes(ingress: &Arc<Ingress>, problem: &Problem) -> Router {
    let ingress = Arc::clone(ingress);
    let problem = problem.clone();
    let health = move || {
        std::future::ready(match &*problem.get() {
            Some(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
            None => (StatusCode::OK, "ok\n".to_owned()),
        })
    };
    let metrics = move || {
        let metrics = &ingress.metrics;
        let count = |number| i64::try_from(number).unwrap_or(i64::MAX);
        metrics.nodes.set(count(ingress.directory.get().targets.len()));
        metrics.open.set(count(ingress.usage.connections()));
        let mut registry = Registry::default();
        let mut body = String::new();
        metrics.register(&mut registry);
        let encoded = text::encode(&mut body, &registry);
        let response = encoded.map(|()| ([(header::CONTENT_TYPE, OPEN_METRICS)], body));
        std::future::ready(response.map_err(|_| StatusCode::INTERNAL_SERVER_ERROR))
    };
    Router::new().route("/health", get(health)).route("/metrics", get(metrics))
}

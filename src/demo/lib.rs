//! `hydrascale demo`: a small cluster on this host with a user, a pre-auth key and a live status
//! view. Each replica is a separate process with its own data directory; one TCP port distributes
//! clients over them. Ctrl-C drains the replicas and stops the demo.

mod actions;
mod cluster;
mod dir;
mod program;
mod proxy;
mod replica;
mod view;

use std::io::Write;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

pub use self::actions::Action;
use self::cluster::Demo;
pub use self::cluster::FIRST_SESSION_SCOPES;
use self::dir::DemoDir;

/// Maximum time until all replicas are ready.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Options of the demonstration cluster.
#[derive(Clone, Debug, Args)]
pub struct DemoArgs {
    /// Act on the demo that runs in --data-dir, instead of starting one
    #[arg(requires = "data_dir", conflicts_with_all = ["replicas", "listen_addr"])]
    pub action: Option<Action>,
    /// Number of replicas, 1 to 7; each is a separate process
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=7))]
    pub replicas: u8,
    /// Listen address for clients; connections are distributed over all replicas
    #[arg(long, default_value = "127.0.0.1:8080", value_name = "ADDR")]
    pub listen_addr: SocketAddr,
    /// Directory for the replicas' data [default: a temporary directory, deleted at exit]
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
}

/// Runs the demo until Ctrl-C or SIGTERM, or performs an action on a running demo. A replica that
/// needs more than `stop_max` to stop is killed.
///
/// # Errors
/// The directory or the address cannot be used, or a replica does not start; the message contains
/// the path of its log.
pub async fn run(
    args: DemoArgs,
    stop_max: Duration,
    out: &mut (dyn Write + Send),
) -> anyhow::Result<()> {
    if let (Some(action), Some(dir)) = (args.action, &args.data_dir) {
        let result = actions::request(dir, action).await?;
        return Ok(writeln!(out, "{result}")?);
    }
    let dir = DemoDir::create(args.data_dir.as_deref())?;
    let requests = actions::listen(&dir.path).await?;
    let listener = listen(args.listen_addr).await?;
    let server_url = format!("http://{}", listener.local_addr()?);
    let mut demo = Demo::prepare(&dir.path, usize::from(args.replicas), &server_url)?;
    let path = dir.path.display();
    writeln!(out, "starting {} replicas in {path}", args.replicas)?;
    let mut tasks = JoinSet::new();
    tasks.spawn(proxy::run(listener, demo.client_addrs()));
    let showing = async {
        let started = tokio::time::timeout(START_TIMEOUT, demo.start(out)).await;
        let key = started.with_context(|| format!("not ready after {START_TIMEOUT:?}"))??;
        let link = demo.console_link().await?;
        writeln!(out, "{}", view::instructions(&demo, &key, &link))?;
        view::print_status(out, &mut demo, &requests).await
    };
    let outcome = tokio::select! {
        outcome = showing => outcome,
        () = stop_signal() => Ok(()),
    };
    if outcome.is_err() {
        demo.print_logs(out)?;
    }
    writeln!(out, "stopping the replicas")?;
    demo.stop(stop_max).await;
    outcome
}

/// Listens on `addr`, or on a free port if that one is in use.
async fn listen(addr: SocketAddr) -> anyhow::Result<TcpListener> {
    match TcpListener::bind(addr).await {
        Ok(listener) => Ok(listener),
        Err(error) if error.kind() == std::io::ErrorKind::AddrInUse => {
            let any = SocketAddr::new(addr.ip(), 0);
            TcpListener::bind(any)
                .await
                .with_context(|| format!("no port is free on {}", addr.ip()))
        }
        Err(error) => Err(error).with_context(|| format!("cannot listen on {addr}")),
    }
}

/// Waits for Ctrl-C or SIGTERM.
async fn stop_signal() {
    use tokio::signal::unix::{SignalKind, signal};
    let terminate = async {
        match signal(SignalKind::terminate()) {
            Ok(mut signals) => {
                signals.recv().await;
            }
            Err(_) => std::future::pending().await,
        }
    };
    tokio::select! {
        _ = tokio::signal::ctrl_c() => {}
        () = terminate => {}
    }
}

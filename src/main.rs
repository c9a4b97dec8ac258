//! The `hydrascale` executable, which can also be installed under the name `headscale`.
//!
//! Three or more equal replicas replicate the tailnet's state in one Raft group; any replica
//! terminates any client's Noise session and streams its netmap. `.github/CONTRIBUTING.md` has the
//! diagram of all packages.

#[cfg(all(target_os = "linux", target_feature = "sse4.2"))]
mod processor;

use std::env;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use hydrascale_agent::AgentArgs;
use hydrascale_cli::Output;
use hydrascale_commands::Hooks;
use hydrascale_config::{Config, Environment, LogConfig, LogFormat};
use hydrascale_demo::DemoArgs;
use hydrascale_ingress::IngressArgs;
use hydrascale_recorder::{RecorderArgs, Signals};
use mimalloc::MiMalloc;
use rustix::process::{self, Resource, Rlimit, setrlimit};
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// Time that blocked threads get to finish at shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

fn main() -> ExitCode {
    disable_core_dumps();
    let argv: Vec<_> = env::args_os().collect();
    let environment = Environment::of_process();
    let hooks = Hooks { serve, demo: run_demo, ingress, recorder, agent };
    ExitCode::from(Output::with_standard_streams(|out| {
        hydrascale_commands::run(&argv, &environment, &hooks, out)
    }))
}

/// Keeps the keys in memory from reaching a core file, or another process of the same user. Neither
/// call fails with these arguments.
fn disable_core_dumps() {
    let none = Rlimit { current: Some(0), maximum: Some(0) };
    let _ = setrlimit(Resource::Core, none);
    // A handler such as systemd-coredump gets the dump regardless of the limit.
    #[cfg(target_os = "linux")]
    let _ = process::set_dumpable_behavior(process::DumpableBehavior::NotDumpable);
}

fn serve(config: Config) -> anyhow::Result<()> {
    // An upgrade replaces the file, after which its path is no longer known.
    let program = env::current_exe();
    let serving = async {
        let name = config.cluster.replica_name.clone();
        let _telemetry = hydrascale_telemetry::init(&config.log, config.otlp.as_ref(), &name)?;
        let stop = CancellationToken::new();
        let reload = Arc::new(Notify::new());
        let hang_up = Arc::clone(&reload);
        let _guard = tokio::spawn(handle_signals([stop.clone()], move || hang_up.notify_one())?);
        anyhow::Ok(Box::pin(hydrascale_server::serve(config, stop, reload)).await)
    };
    match run_to_end(runtime()?, serving, SHUTDOWN_TIMEOUT)? {
        Err(ended) if ended.is_rejoining() => Err(start_again(program))
            .context("cannot start again; the replica rejoins at its next start"),
        served => Ok(served?),
    }
}

/// Replaces this process by a new run of the program, so that nothing of the old replica remains.
/// The process id stays, and a service manager notices nothing. Returns only after a failure.
fn start_again(program: io::Result<PathBuf>) -> io::Error {
    let mut arguments = env::args_os();
    let name = arguments.next().unwrap_or_default();
    program.map_or_else(|error| error, |path| Command::new(path).arg0(name).args(arguments).exec())
}

fn ingress(args: &IngressArgs) -> anyhow::Result<()> {
    let log = LogConfig { level: args.log_level, format: LogFormat::Text };
    let stop = CancellationToken::new();
    run_sidecar("ingress", &log, [stop.clone()], || (), hydrascale_ingress::run(args, stop))
}

fn recorder(args: &RecorderArgs) -> anyhow::Result<()> {
    let log = LogConfig { level: args.log_level, format: LogFormat::Text };
    let signals = Signals::default();
    let Signals { when_idle, drain, now } = signals.clone();
    let running = hydrascale_recorder::run(args, signals);
    run_sidecar("recorder", &log, [drain, now], move || when_idle.cancel(), running)
}

fn agent(args: &AgentArgs) -> anyhow::Result<()> {
    let log = LogConfig { level: args.log_level, format: LogFormat::Text };
    let stop = CancellationToken::new();
    run_sidecar("agent", &log, [stop.clone()], || (), hydrascale_agent::run(args, stop))
}

/// Runs a program that works beside an official client. [`handle_signals`] describes `stops` and
/// `on_hang_up`.
fn run_sidecar<const N: usize>(
    name: &str,
    log: &LogConfig,
    stops: [CancellationToken; N],
    on_hang_up: impl Fn() + Send + 'static,
    program: impl Future<Output = Result<(), impl Into<anyhow::Error>>>,
) -> anyhow::Result<()> {
    let serving = async {
        let _telemetry = hydrascale_telemetry::init(log, None, name)?;
        hydrascale_server::raise_open_files_limit();
        let _guard = tokio::spawn(handle_signals(stops, on_hang_up)?);
        program.await.map_err(Into::into)
    };
    run_to_end(runtime()?, serving, SHUTDOWN_TIMEOUT)
}

/// Runs `work` to completion, then shuts the runtime down. Threads that still block after
/// `shutdown_timeout` are abandoned: a hanging file system, such as one for backups, would block
/// them forever.
fn run_to_end<T>(runtime: Runtime, work: impl Future<Output = T>, shutdown_timeout: Duration) -> T {
    let outcome = runtime.block_on(work);
    runtime.shutdown_timeout(shutdown_timeout);
    outcome
}

/// Returns a future that calls `on_hang_up` at each SIGHUP, and cancels the next of `stops` at each
/// SIGTERM, SIGINT or SIGQUIT.
fn handle_signals<const N: usize>(
    stops: [CancellationToken; N],
    on_hang_up: impl Fn(),
) -> anyhow::Result<impl Future<Output = ()>> {
    let mut hang_up = signal(SignalKind::hangup()).context("cannot handle SIGHUP")?;
    let mut terminate = signal(SignalKind::terminate()).context("cannot handle SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("cannot handle SIGINT")?;
    let mut quit = signal(SignalKind::quit()).context("cannot handle SIGQUIT")?;
    Ok(async move {
        for stop in stops {
            loop {
                tokio::select! {
                    _ = terminate.recv() => break,
                    _ = interrupt.recv() => break,
                    _ = quit.recv() => break,
                    _ = hang_up.recv() => on_hang_up(),
                }
            }
            stop.cancel();
        }
    })
}

fn run_demo(args: DemoArgs, _environment: &Environment) -> anyhow::Result<()> {
    let mut out = io::stdout();
    let demo = hydrascale_demo::run(args, hydrascale_server::STOP_MAX, &mut out);
    let outcome = run_to_end(runtime()?, demo, SHUTDOWN_TIMEOUT);
    out.flush()?;
    outcome
}

fn runtime() -> anyhow::Result<Runtime> {
    Builder::new_multi_thread().enable_all().build().context("cannot start the async runtime")
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn a_hanging_file_system_does_not_delay_the_shutdown() {
        let (hanging, hangs) = mpsc::channel::<()>();
        let work = async {
            tokio::task::spawn_blocking(move || hangs.recv().is_ok());
        };
        run_to_end(runtime().unwrap(), work, Duration::from_millis(1));
        drop(hanging);
    }
}

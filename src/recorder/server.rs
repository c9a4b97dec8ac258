//! Start, health and stop of a recorder.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use hydrascale_runtime::rate::{Rate, RateLimiter};
use hydrascale_runtime::timers::next_tick;
use hydrascale_sidecar::{ListenError, Tailscaled, bind, serve_monitoring};
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::args::RecorderArgs;
use crate::failure::Failure;
use crate::http::CLOSE_TIMEOUT;
use crate::listeners::Listeners;
use crate::metrics::Metrics;
use crate::session::blocking;
use crate::slots::Slots;
use crate::spool::{Spool, SpoolError};
use crate::upload;

/// Period in which `tailscaled` and the disk are checked.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time for interrupted sessions to finish their files. The next start finishes the rest.
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for the uploads before an exit. The next start uploads the rest.
const LAST_UPLOADS_TIMEOUT: Duration = Duration::from_secs(20);
/// Time for which an error of the disk makes the recorder unhealthy.
const DISK_ERROR_DURATION: Duration = Duration::from_mins(1);
/// Maximum number of syncs at a time. Each takes a thread.
const SYNCS_MAX: usize = 32;
/// Maximum number of connections whose sender is being looked up.
const LOOKUPS_MAX: usize = 64;
/// A session may need a second connection, and a refusal needs one too.
const CONNECTIONS_PER_SESSION: usize = 2;
const SPARE_CONNECTIONS: usize = 16;
/// Rate of the warnings that a sender can cause.
const WARNINGS: Rate = Rate::per_second(1).with_burst(100);

/// Reason why a recorder cannot run.
#[derive(Debug, thiserror::Error)]
pub enum RecorderError {
    /// An address is in use, or the process may not use it.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// The spool cannot be used.
    #[error(transparent)]
    Spool(#[from] SpoolError),
}

/// Ways to stop a recorder, from the gentlest.
#[derive(Clone, Debug, Default)]
pub struct Signals {
    /// Goes on accepting sessions, and stops as soon as none is open.
    pub when_idle: CancellationToken,
    /// Accepts no more sessions, waits for the open ones, and uploads.
    pub drain: CancellationToken,
    /// After `drain`: interrupts the open sessions, and leaves the uploads to the next start.
    pub now: CancellationToken,
}

/// Reasons for `/health`; those with a time count until then.
#[derive(Default)]
pub(crate) struct Problems {
    unreachable: Option<String>,
    disk: Option<(Instant, String)>,
    pub(crate) upload: Option<String>,
    pub(crate) throttled: Option<(Instant, String)>,
}

/// Data that all tasks share.
pub(crate) struct Recorder {
    pub(crate) tailscaled: Tailscaled,
    pub(crate) spool: Arc<Spool>,
    pub(crate) sessions: Arc<Slots>,
    pub(crate) connections: Arc<Slots>,
    pub(crate) lookups: Arc<Semaphore>,
    pub(crate) syncs: Semaphore,
    pub(crate) session_tasks: TaskTracker,
    pub(crate) connection_tasks: TaskTracker,
    /// Closes all sessions and connections.
    pub(crate) interrupt: CancellationToken,
    pub(crate) problems: Mutex<Problems>,
    pub(crate) metrics: Metrics,
    warnings: RateLimiter,
    drain_timeout: Duration,
}

/// Runs a recorder until a signal stops it. It waits for `tailscaled` if that is not ready.
///
/// # Errors
/// Fails if it cannot use its spool, or an address that a flag names.
pub async fn run(args: &RecorderArgs, signals: Signals) -> Result<(), RecorderError> {
    let recorder = Recorder::open(args).await?;
    let mut fixed = Vec::new();
    for &address in &args.listen {
        fixed.push((address, bind(address, "--listen").await?));
    }
    let listener = bind(args.metrics_listen, "--metrics-listen").await?;
    let health = Arc::clone(&recorder);
    let source = Arc::clone(&recorder);
    let monitoring =
        serve_monitoring(listener, move || health.problem(), move |all| source.register(all));
    tokio::select! {
        () = monitoring => {}
        () = recorder.serve(fixed, &signals) => {}
    }
    Ok(())
}

impl Recorder {
    pub(crate) async fn open(args: &RecorderArgs) -> Result<Arc<Self>, SpoolError> {
        let dir = args.spool_dir.clone();
        let size = u64::from(args.spool_size.get()) << 20;
        let spool = blocking(move || Spool::open(&dir, size)).await?;
        let connections = |sessions: usize| {
            sessions.saturating_mul(CONNECTIONS_PER_SESSION).saturating_add(SPARE_CONNECTIONS)
        };
        let in_all = args.sessions.get();
        let per_sender = args.sessions_per_sender();
        let unreachable = Some("the recorder is starting".to_owned());
        Ok(Arc::new(Self {
            tailscaled: Tailscaled::new(args.tailscaled_socket.clone()),
            spool: Arc::new(spool),
            sessions: Slots::new(in_all, per_sender),
            connections: Slots::new(connections(in_all), connections(per_sender)),
            lookups: Arc::new(Semaphore::new(LOOKUPS_MAX)),
            syncs: Semaphore::new(SYNCS_MAX),
            session_tasks: TaskTracker::new(),
            connection_tasks: TaskTracker::new(),
            interrupt: CancellationToken::new(),
            problems: Mutex::new(Problems { unreachable, ..Problems::default() }),
            metrics: Metrics::default(),
            warnings: RateLimiter::new(WARNINGS),
            drain_timeout: args.drain_timeout,
        }))
    }

    pub(crate) async fn serve(
        self: &Arc<Self>,
        fixed: Vec<(SocketAddr, TcpListener)>,
        signals: &Signals,
    ) {
        let last_uploads = CancellationToken::new();
        let mut uploads = pin!(upload::run(self, &last_uploads));
        let sessions = async {
            self.accept(Listeners::new(Arc::clone(self), fixed), signals).await;
            self.drain(&signals.now).await;
        };
        tokio::select! {
            () = sessions => {}
            () = &mut uploads => {}
            () = self.watch() => {}
        }
        last_uploads.cancel();
        signals.now.run_until_cancelled(timeout(LAST_UPLOADS_TIMEOUT, uploads)).await;
        tracing::info!(spool_bytes = self.spool.space.lock().used(), "recorder stopped");
    }

    /// Accepts sessions until a signal forbids it, and then closes the listeners.
    async fn accept(&self, mut listeners: Listeners, signals: &Signals) {
        let following = async {
            loop {
                let problem = listeners.follow().await.err().map(|error| error.to_string());
                self.problems.lock().unreachable = problem;
                next_tick(POLL_INTERVAL).await;
            }
        };
        let idle = async {
            signals.when_idle.cancelled().await;
            tracing::info!(sessions = self.sessions.count(), "recorder stops when it is idle");
            while !self.sessions.close_if_unused() {
                next_tick(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            () = following => {}
            () = idle => {}
            () = signals.drain.cancelled() => {}
        }
        self.sessions.close();
        self.problems.lock().unreachable = Some(Failure::Stopping.to_string());
    }

    async fn drain(&self, now: &CancellationToken) {
        let sessions = self.sessions.count();
        tracing::info!(sessions, timeout = ?self.drain_timeout, "waiting for open sessions");
        self.session_tasks.close();
        self.connection_tasks.close();
        now.run_until_cancelled(timeout(self.drain_timeout, self.session_tasks.wait())).await;
        self.interrupt.cancel();
        let _ = timeout(FINISH_TIMEOUT, self.session_tasks.wait()).await;
        let _ = timeout(CLOSE_TIMEOUT, self.connection_tasks.wait()).await;
    }

    /// Measures the disk, and logs each change of the health; never returns.
    async fn watch(&self) {
        let mut logged = self.problem();
        loop {
            next_tick(POLL_INTERVAL).await;
            let spool = Arc::clone(&self.spool);
            if let Err(error) = blocking(move || spool.measure()).await {
                self.disk_failed(&error);
            }
            let problem = self.problem();
            if problem != logged {
                match &problem {
                    Some(reason) => tracing::warn!(reason, "recorder is not healthy"),
                    None => tracing::info!("recorder is ready"),
                }
                logged = problem;
            }
        }
    }

    /// Returns all reasons why the recorder is not healthy.
    pub(crate) fn problem(&self) -> Option<String> {
        let full = self.spool.space.lock().check_reserve().err();
        let rejected = self.spool.rejected.lock().len();
        let problems = self.problems.lock();
        let current = |problem: &Option<(Instant, String)>| {
            problem.clone().filter(|(until, _)| Instant::now() < *until).map(|(_, text)| text)
        };
        // Without tailscaled, the uploads fail for the same reason.
        let upload = problems.upload.as_ref().filter(|_| problems.unreachable.is_none());
        let reasons = [
            problems.unreachable.clone(),
            full.map(|reason| format!("{reason}, so new sessions are refused")),
            current(&problems.disk),
            upload.map(|reason| format!("cannot upload: {reason}")),
            current(&problems.throttled),
            (rejected > 0).then(|| {
                let dir = self.spool.rejected_dir.display();
                format!("{dir} has rejected recordings ({rejected}); the log has the reasons")
            }),
        ];
        let reasons: Vec<_> = reasons.into_iter().flatten().collect();
        (!reasons.is_empty()).then(|| reasons.join("\n"))
    }

    pub(crate) fn disk_failed(&self, error: &io::Error) {
        let text = format!("cannot use the spool: {error}");
        self.problems.lock().disk = Some((Instant::now() + DISK_ERROR_DURATION, text));
    }

    pub(crate) fn refused(&self, address: IpAddr, reason: Failure) {
        self.metrics.refused.inc(reason);
        if self.may_warn() {
            tracing::warn!(remote.addr = %address, %reason, "session refused");
        }
    }

    pub(crate) fn may_warn(&self) -> bool {
        self.warnings.check(Instant::now()).is_ok()
    }

    fn register(&self, registry: &mut Registry) {
        let metrics = &self.metrics;
        let space = self.spool.space.lock();
        metrics.used.set(gauge(space.used()));
        metrics.room.set(gauge(space.room()));
        drop(space);
        metrics.open.set(gauge(self.sessions.count()));
        metrics.pending.set(gauge(self.spool.queue.len()));
        metrics.rejected.set(gauge(self.spool.rejected.lock().len()));
        metrics.register(registry);
    }
}

fn gauge(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}

//! Feeds the ledger from the kernel and from `tailscaled`, and puts its reports into the spool.

use std::fmt::Display;
use std::sync::atomic::Ordering;
use std::time::Duration;
use std::{fs, mem};

use hydrascale_net::clock;
use hydrascale_sidecar::Tailscaled;
use hydrascale_types::Timestamp;
use hydrascale_types::uploads::Report;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::args::INTERVAL_MAX;
use crate::checkpoint::{Checkpoint, Logging, Moment, first_from};
use crate::client::{self, Owners};
use crate::kernel::{self, Events, KernelError};
use crate::ledger::{Counted, Entry, Ledger, Sighting};
use crate::shared::{Shared, blocking};
use crate::spool::Spool;
use crate::view::View;

/// Pause between two batches of events. Waking for each event would cost more than handling it.
const TICK: Duration = Duration::from_millis(100);
/// Pause between two readings of the view.
const VIEW_INTERVAL: Duration = Duration::from_secs(2);
/// A larger step of the clock ends the period, so that no report covers time that never passed.
const CLOCK_STEP_MAX: Duration = Duration::from_secs(5);
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// What precedes the next ledger.
enum Past {
    /// An earlier run of the agent, or nothing. Connections that it has not counted are new.
    Run { end: Option<Moment>, counted: Counted },
    /// A time that is not ours to report, so connections that are open already do not count.
    Unlogged,
}

pub(crate) struct Collector<'a> {
    shared: &'a Shared,
    tailscaled: Tailscaled,
    interval: Duration,
    boot: String,
    /// The last one; it stays while `tailscaled` does not answer.
    view: Option<View>,
    viewed: Instant,
    /// True if `tailscaled` is known to pass no traffic.
    is_idle: bool,
    past: Past,
    /// `None` while logs are off, and before the first view.
    ledger: Option<Ledger>,
    /// Exists together with the ledger, except in userspace mode.
    events: Option<Events>,
    owners: Owners,
    closed: Instant,
    /// Number of dropped reports at that time.
    dropped: u64,
    /// Last reading of both clocks.
    clocks: (Timestamp, Instant),
}

impl<'a> Collector<'a> {
    /// Returns a collector that is already subscribed to the kernel's events, if it can be.
    pub(crate) async fn start(
        shared: &'a Shared,
        tailscaled: Tailscaled,
        interval: Duration,
        saved: Checkpoint,
    ) -> Result<Self, KernelError> {
        let past = match saved.logging {
            Logging::Off => Past::Unlogged,
            Logging::On | Logging::WithInternetDestinations => {
                Past::Run { end: saved.end, counted: saved.counted }
            }
        };
        let mut collector = Self {
            shared,
            tailscaled,
            interval,
            boot: fs::read_to_string(BOOT_ID).unwrap_or_default(),
            view: saved.view,
            viewed: Instant::now(),
            is_idle: false,
            past,
            ledger: None,
            events: None,
            owners: Owners::new(),
            closed: Instant::now(),
            dropped: 0,
            clocks: (clock::now(), Instant::now()),
        };
        collector.read_view().await;
        collector.follow_setting().await?;
        Ok(collector)
    }

    /// Collects until `stop` is cancelled, and then closes a last report.
    pub(crate) async fn run(mut self, stop: &CancellationToken) -> Result<(), KernelError> {
        while stop.run_until_cancelled(sleep(TICK)).await.is_some() {
            self.read_events().await;
            let interval = match self.shared.is_throttled.load(Ordering::Relaxed) {
                true => INTERVAL_MAX,
                false => self.interval,
            };
            let is_due = self.ledger.as_ref().is_some_and(|ledger| {
                ledger.has_ready_reports() || self.closed.elapsed() >= interval
            });
            if is_due || self.viewed.elapsed() >= VIEW_INTERVAL {
                self.read_view().await;
            }
            self.follow_setting().await?;
            if is_due {
                self.close(false).await;
            }
        }
        self.read_view().await;
        self.close(true).await;
        Ok(())
    }

    async fn read_view(&mut self) {
        let view = client::view(&self.tailscaled).await;
        self.viewed = Instant::now();

        self.is_idle = view.as_ref().map_or_else(client::is_stopped, Option::is_none);
        let problem = match view {
            Ok(Some(view)) => {
                self.set_view(view).await;
                None
            }
            Ok(None) => Some("tailscaled is not logged in; run `tailscale up`".to_owned()),
            Err(error) => Some(client::explain(&error)),
        };
        self.shared.client_problem.set("tailscaled", problem);
        self.note_client_problem();
    }

    /// A client that does not answer may have new routes or hidden ports. In userspace mode, one
    /// that stops takes its counters along.
    fn note_client_problem(&mut self) {
        let is_harmless = self.is_idle && self.events.is_some();
        if let Some(problem) = self.shared.client_problem.get().filter(|_| !is_harmless) {
            self.lose(problem);
        }
    }

    async fn set_view(&mut self, view: View) {
        if self.view.as_ref().is_none_or(|old| old.identity != view.identity) {
            if self.view.is_some() {
                self.end_ledger();
            }
            let identity = view.identity.clone();
            self.shared.with_spool(|spool| spool.set_owner(identity)).await;
        } else if self.view.as_ref().is_some_and(|old| old.has_tun != view.has_tun) {
            self.lose("tailscaled has changed its mode");
            self.close(false).await;
            self.end_ledger();
        } else if let Some(ledger) = &mut self.ledger {
            ledger.set_view(view.clone());
        }
        self.view = Some(view);
    }

    /// Starts or stops collecting, as the server has said.
    async fn follow_setting(&mut self) -> Result<(), KernelError> {
        let logging = self.shared.logging();
        if logging == Logging::Off {
            if self.ledger.is_some() || matches!(self.past, Past::Run { .. }) {
                self.end_ledger();
                self.shared.with_spool(Spool::clear).await;
                self.commit(Vec::new(), None).await;
            }
        } else if let Some(ledger) = &mut self.ledger {
            ledger.set_names_internet(logging == Logging::WithInternetDestinations);
        } else if let Some(view) = self.view.clone() {
            self.begin_ledger(view, logging).await?;
        }
        Ok(())
    }

    fn end_ledger(&mut self) {
        self.ledger = None;
        self.events = None;
        self.past = Past::Unlogged;
        self.shared.metrics.is_logging.set(0);
    }

    async fn begin_ledger(&mut self, view: View, logging: Logging) -> Result<(), KernelError> {
        let has_tun = view.has_tun;
        let mut was_tracking = true;
        let mut listed = Ok(Vec::new());
        if has_tun {
            self.events = Some(Events::open()?);
            was_tracking = blocking(kernel::set_up).await?;
            listed = blocking(kernel::list).await;
            // A dump reaps expired entries, whose last events would count as new connections.
            if let (Past::Unlogged, Some(events)) = (&self.past, &mut self.events) {
                let _ = events.drain(&mut Vec::new());
            }
            tracing::info!("following the kernel's connections");
        } else {
            tracing::info!("tailscaled is in userspace mode, so reports have no ports, only peers");
        }
        let now = self.now();
        let start = Moment { time: now, boot: self.boot.clone(), is_idle: self.is_idle };
        let (end, counted, is_unlogged) = match mem::replace(&mut self.past, Past::Unlogged) {
            Past::Run { end, counted } => (end, counted, false),
            Past::Unlogged => (None, Counted::default(), true),
        };
        let mut ledger = Ledger::new(view, counted, first_from(end.as_ref(), &start, was_tracking));
        ledger.set_names_internet(logging == Logging::WithInternetDestinations);
        if is_unlogged {
            for entry in listed.iter().flatten() {
                if ledger.is_new(Sighting::Listed, entry) {
                    ledger.adopt(entry, self.owners.find(&self.tailscaled, entry.source).await);
                }
            }
        }
        self.ledger = Some(ledger);
        self.closed = Instant::now();
        self.shared.metrics.is_logging.set(1);
        self.note_client_problem();
        match has_tun {
            true => self.observe_dump(listed, now).await,
            false => self.read_peers(now).await,
        }
        Ok(())
    }

    async fn read_events(&mut self) {
        let now = self.now();
        let Some(events) = &mut self.events else { return };
        let mut batch = Vec::new();
        let outcome = events.drain(&mut batch);
        // Before and after, because the batch may fill a report.
        if let Err(error) = &outcome {
            self.lose(error);
        }
        self.observe(batch, now).await;
        if let (Err(_), Some(ledger)) = (outcome, &mut self.ledger) {
            ledger.lose();
        }
    }

    async fn observe_dump(&mut self, listed: Result<Vec<Entry>, KernelError>, now: Timestamp) {
        let entries = match listed {
            Ok(entries) => entries,
            Err(error) => return self.lose(error),
        };
        self.observe(entries.into_iter().map(|entry| (Sighting::Listed, entry)), now).await;
        if let Some(ledger) = &mut self.ledger {
            ledger.end_dump();
        }
    }

    async fn observe(
        &mut self,
        batch: impl IntoIterator<Item = (Sighting, Entry)>,
        now: Timestamp,
    ) {
        let Some(ledger) = &mut self.ledger else { return };
        for (sighting, entry) in batch {
            let mut node = None;
            if ledger.is_new(sighting, &entry) {
                self.shared.metrics.connections.inc();
                node = self.owners.find(&self.tailscaled, entry.source).await;
            }
            ledger.observe(sighting, &entry, node, now);
        }
        self.shared.metrics.tracked.set(ledger.connection_count() as i64);
    }

    async fn read_peers(&mut self, now: Timestamp) {
        let peers = match self.is_idle {
            true => Ok(Vec::new()),
            false => client::peers(&self.tailscaled).await,
        };
        match (peers, &mut self.ledger) {
            (Ok(peers), Some(ledger)) => ledger.observe_peers(&peers, now),
            (Ok(_), None) => {}
            (Err(error), _) => self.lose(error),
        }
    }

    /// Ends the period after a last look at all connections.
    async fn close(&mut self, is_last: bool) {
        if self.ledger.is_none() {
            return;
        }
        self.closed = Instant::now();
        self.owners.prune();
        // The server finds the gap in time only later; this tells its log streams at once.
        let dropped = self.shared.metrics.dropped.get();
        if mem::replace(&mut self.dropped, dropped) != dropped {
            self.lose("earlier reports were dropped");
        }
        let now = match self.events {
            Some(_) => self.read_kernel().await,
            None => {
                let now = self.now();
                self.read_peers(now).await;
                now
            }
        };
        let Some(ledger) = &mut self.ledger else { return };
        let mut reports = ledger.close(now);
        reports.iter_mut().for_each(|report| report.id = rand::random());
        let is_idle = is_last && self.is_idle;
        let end = Moment { time: ledger.from(), boot: self.boot.clone(), is_idle };
        self.commit(reports, Some(end)).await;
    }

    /// Repairs the setup and reads all counters. Returns the time up to which all is counted.
    async fn read_kernel(&mut self) -> Timestamp {
        match blocking(kernel::set_up).await {
            Ok(true) => {}
            Ok(false) => self.lose("the agent's nftables table or a sysctl had to be restored"),
            Err(error) => self.lose(error),
        }
        self.read_events().await;
        let now = self.clocks.0;
        self.observe_dump(blocking(kernel::list).await, now).await;
        now
    }

    async fn commit(&self, reports: Vec<Report>, end: Option<Moment>) {
        let counted = self.ledger.as_ref().map(|ledger| ledger.counted().clone());
        let checkpoint = Checkpoint {
            logging: self.shared.logging(),
            view: self.view.clone(),
            end,
            counted: counted.unwrap_or_default(),
        };
        let stored = self.shared.with_spool(move |spool| spool.commit(&reports, &checkpoint)).await;
        let problem = stored.err().map(|error| format!("reports are dropped: {error}"));
        self.shared.disk_problem.set("spool", problem);
        self.shared.spooled.notify_one();
    }

    fn lose(&mut self, reason: impl Display) {
        if let Some(ledger) = &mut self.ledger {
            self.shared.metrics.losses.inc();
            if !ledger.has_losses() {
                tracing::warn!(%reason, "connections may be missing from this report");
            }
            ledger.lose();
        }
    }

    /// Returns the time, after it has told the ledger of a step of the clock.
    fn now(&mut self) -> Timestamp {
        let (time, instant) = mem::replace(&mut self.clocks, (clock::now(), Instant::now()));
        let now = self.clocks.0;
        let expected = time.saturating_add(self.clocks.1 - instant);
        let step = Duration::from_millis(now.unix_ms().abs_diff(expected.unix_ms()));
        if let Some(ledger) = self.ledger.as_mut().filter(|_| step > CLOCK_STEP_MAX) {
            tracing::warn!(seconds = step.as_secs(), "the clock has jumped");
            ledger.skip(expected, now);
        }
        now
    }
}

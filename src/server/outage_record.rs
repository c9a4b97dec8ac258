//! Record of an outage, with which a restarted replica continues to serve without a quorum.
//!
//! The record exists only during an outage. A replica that stopped with a quorum has none, and
//! serves nothing before it has caught up: its clients have moved and may have newer netmaps.

mod host_time;
mod store;

use std::future::pending;
use std::io;
use std::time::Duration;

use hydrascale_cluster::Cluster;
use hydrascale_raft::Replica;
use hydrascale_runtime::blocking::spawn_blocking;
use hydrascale_runtime::chain;
use hydrascale_runtime::timers::next_tick;
use tokio::task::JoinSet;
use tokio_util::sync::{CancellationToken, DropGuard};

use self::host_time::HostTime;
use self::store::{Record, StateId, Store};
use crate::reload::Reloader;

/// Interval at which the replica checks for an outage.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Interval at which the record is renewed, so that time spent serving counts even if the clock is
/// wrong after a reboot.
const RENEW_INTERVAL: Duration = Duration::from_secs(10);

/// Resumes the recorded outage, if any, and starts the task that records outages. Drop the result
/// before consensus stops, which would look like an outage.
pub(super) fn start(
    reloader: &mut Reloader,
    replica: &Replica,
    cluster: &Cluster,
    tasks: &mut JoinSet<()>,
) -> DropGuard {
    let period = cluster.stale_service_period().clone();
    reloader.apply(move |config| period.set(config.cluster.serve_without_quorum));
    let config = reloader.config().get();
    let recorder = Recorder {
        store: Store::new(&config.cluster.data_dir, &config.listeners.unix_socket),
        replica: replica.clone(),
        cluster: cluster.clone(),
    };
    recorder.resume();
    let stop = CancellationToken::new();
    let guard = stop.clone().drop_guard();
    tasks.spawn(async move {
        tokio::select! {
            biased;
            () = stop.cancelled() => {}
            _ = recorder.replica.fatal() => recorder.end().await,
            () = recorder.run() => {}
        }
        pending::<()>().await;
    });
    guard
}

struct Recorder {
    store: Store,
    replica: Replica,
    cluster: Cluster,
}

impl Recorder {
    fn resume(&self) {
        let period = *self.cluster.stale_service_period().get();
        match self.store.load(&self.state_id(), HostTime::now(), period) {
            Ok(None) => {}
            Ok(Some(record)) => {
                tracing::info!(elapsed_s = record.age.as_secs(), "resuming service without quorum");
                self.cluster.resume_outage(record.age, record.cluster_time);
            }
            Err(error) => {
                tracing::info!(
                    reason = chain(&error),
                    "serving no netmaps until there is a quorum"
                );
            }
        }
    }

    async fn run(&self) {
        let cluster = &self.cluster;
        let mut may_exist = true;
        let mut written: Option<Record> = None;
        loop {
            next_tick(CHECK_INTERVAL).await;
            if !cluster.refuses_requests() {
                if may_exist && cluster.has_caught_up() {
                    self.end().await;
                    may_exist = false;
                    written = None;
                }
            } else if cluster.knows_state_age()
                && written.as_ref().is_none_or(|record| self.is_outdated(record))
            {
                written = Some(self.write().await);
                may_exist = true;
            }
        }
    }

    fn is_outdated(&self, record: &Record) -> bool {
        let is_within_period = record.age <= *self.cluster.stale_service_period().get();
        record.state.applied_index != self.cluster.applied_index()
            || (is_within_period && self.cluster.state_age().abs_diff(record.age) >= RENEW_INTERVAL)
    }

    async fn write(&self) -> Record {
        let record = Record {
            written_at: HostTime::now(),
            age: self.cluster.state_age(),
            cluster_time: self.cluster.now(),
            state: self.state_id(),
        };
        let stored = record.clone();
        self.update(move |store| store.write(stored)).await;
        record
    }

    async fn end(&self) {
        self.cluster.end_resumed_outage();
        self.update(|store| store.delete(&HostTime::now())).await;
    }

    async fn update(&self, change: impl FnOnce(&Store) -> io::Result<()> + Send + 'static) {
        let store = self.store.clone();
        if let Ok(Err(error)) = spawn_blocking(move || change(&store)).await {
            tracing::warn!(%error, "cannot update the outage record");
        }
    }

    fn state_id(&self) -> StateId {
        StateId {
            cluster_id: self.replica.cluster_id().to_owned(),
            replica_id: self.replica.id().0,
            applied_index: self.cluster.applied_index(),
        }
    }
}

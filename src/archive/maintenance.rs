//! Background work of a replica: completing its copy, retention, and on the leader, compaction.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use hydrascale_cluster::{Alarm, Cluster};
use hydrascale_findings::FindingCode;
use hydrascale_raft::FEATURE_LEVELS;
use hydrascale_runtime::timers::next_tick;
use hydrascale_state::State;
use hydrascale_types::{MachinePrivateKey, Timestamp};
use tokio::time::Instant;

use crate::key::{self, INBOX, Key, QUEUES};
use crate::tailnet::{Objects, age_max, by_dir, open_object};
use crate::{Archive, Error, queue};

/// Pause between rounds, and between attempts until the first one has succeeded.
const ROUND: Duration = Duration::from_mins(1);
const FIRST_ROUND: Duration = Duration::from_secs(2);
/// Interval at which a replica compares its copy with the others.
const REPAIR_INTERVAL: Duration = Duration::from_mins(5);
/// Interval of the retention, and of measuring a bucket.
const SWEEP_INTERVAL: Duration = Duration::from_hours(1);
/// Age and number of objects at which an inbox is compacted. Every query reads all of it.
const INBOX_AGE_MAX: Duration = Duration::from_mins(10);
const INBOX_OBJECTS_MAX: usize = 100;
/// Time after a restore in which the records of a missing tailnet are kept, because a newer backup
/// may still bring it back.
const RESTORE_GRACE: Duration = Duration::from_hours(7 * 24);
/// Number of missing objects that raise an alarm while they are copied.
const MISSING_ALARMING: usize = 100;
/// Number of objects that are copied at a time. They share a connection with snapshots.
const COPIES_AT_ONCE: usize = 4;
const ALARM_PREFIX: &str = "archive of replica ";

impl Archive {
    /// Looks after the archive of all tailnets, through the handle of the first. Never returns.
    pub async fn maintain(self, cluster: Cluster) {
        let mut repaired: Option<Instant> = None;
        let mut swept: Option<Instant> = None;
        let is_due =
            |last: Option<Instant>, interval| last.is_none_or(|at| at.elapsed() >= interval);
        let mut pause = FIRST_ROUND;
        loop {
            next_tick(pause).await;
            pause = (2 * pause).min(ROUND);
            let Some(round) = Round::new(&self, &cluster) else { continue };
            let work = async {
                if is_due(repaired, REPAIR_INTERVAL) {
                    round.repair().await?;
                    repaired = Some(Instant::now());
                }
                Ok(())
            };
            // A replica that cannot complete its copy still needs its retention and compaction.
            let mut result: Result<(), Error> = work.await;
            if is_due(swept, SWEEP_INTERVAL) {
                result = result
                    .and(round.sweep().await.map(|is_done| swept = is_done.then(Instant::now)));
            }
            if cluster.leads() {
                result = result.and(round.compact(INBOX_AGE_MAX).await);
            }
            round.report(result.err()).await;
        }
    }
}

/// One round of maintenance.
pub(crate) struct Round<'a> {
    archive: &'a Archive,
    cluster: &'a Cluster,
    noise_key: MachinePrivateKey,
    dir: String,
}

impl<'a> Round<'a> {
    /// Returns `None` while this replica lags, or others cannot take part.
    pub(crate) fn new(archive: &'a Archive, cluster: &'a Cluster) -> Option<Self> {
        if !cluster.has_caught_up() || cluster.status().feature_level < Some(FEATURE_LEVELS.max) {
            return None;
        }
        let noise_key = archive.noise_key().ok()?;
        Some(Self { archive, cluster, dir: key::cluster_dir(&noise_key), noise_key })
    }

    fn tailnet(&self, key: Key<'_>) -> Option<Arc<State>> {
        let state = self.cluster.tailnets().get(key.tailnet_id()?).cloned();
        state.filter(|state| key::tailnet_name(state) == key.tailnet)
    }

    /// Returns a function that tells whether an object is due for deletion. A key of an unknown form
    /// is not.
    fn expiry(&self) -> impl FnMut(&str) -> bool {
        let lineage = self.cluster.lineage();
        let restored_at = lineage.created_at_ms.filter(|_| !lineage.origins.is_empty());
        let is_in_grace = restored_at.is_some_and(|ms| {
            self.cluster.now().saturating_since(Timestamp::from_unix_ms(ms)) < RESTORE_GRACE
        });
        let mut known = BTreeMap::new();
        move |text| {
            let key = Key::of(text);
            let tailnet = known.entry(key.tailnet.to_owned()).or_insert_with(|| {
                let state = self.tailnet(key)?;
                Some((self.cluster.running_time().cutoff(age_max(&state)), state))
            });
            match tailnet {
                None => key.tailnet_id().is_some() && !is_in_grace,
                Some((_, state)) if key.kind == QUEUES => !queue::is_of_stream(state, key),
                Some((cutoff, _)) => {
                    key.end().zip(*cutoff).is_some_and(|(end, cutoff)| end < cutoff)
                }
            }
        }
    }

    pub(crate) async fn repair(&self) -> Result<(), Error> {
        let store = self.archive.store();
        let mut keys = store.misplaced(&self.dir).await?;
        if !store.is_bucket() {
            let mut is_expired = self.expiry();
            keys.retain(|key| !is_expired(key));
        }
        if keys.len() >= MISSING_ALARMING {
            self.set_alarm(Some("its copy is incomplete, and is being filled")).await;
        }
        let fetch = |key: String| async move {
            store.fetch(&key, |stored| open_object(&self.noise_key, &key, stored).is_some()).await
        };
        stream::iter(keys).map(fetch).buffer_unordered(COPIES_AT_ONCE).try_collect().await
    }

    /// Deletes what has expired. Returns false if that has to wait for a leader.
    pub(crate) async fn sweep(&self) -> Result<bool, Error> {
        let store = self.archive.store();
        let mut objects = store.inventory(&self.dir).await?;
        if objects.is_empty() || store.is_bucket() && !self.cluster.leads() {
            return Ok(true);
        }
        // This state knows every tailnet and stream that had an object in the listing.
        if self.cluster.linearizable().await.is_err() {
            return Ok(false);
        }
        {
            let mut is_expired = self.expiry();
            objects.retain(|(key, _)| is_expired(key));
        }
        let discard = |(key, size): (String, u64)| async move { store.discard(&key, size).await };
        stream::iter(objects)
            .map(discard)
            .buffer_unordered(COPIES_AT_ONCE)
            .try_collect::<()>()
            .await?;
        Ok(true)
    }

    /// Compacts the inboxes that are full or older than `age`, and trims the queues of their tailnets.
    pub(crate) async fn compact(&self, age: Duration) -> Result<(), Error> {
        let listing = self.archive.store().list(&format!("{}/{INBOX}", self.dir)).await?;
        let mut result = Ok(());
        for inbox in by_dir(listing.objects).into_values() {
            result = result.and(self.compact_tailnet(inbox, age).await);
        }
        result
    }

    async fn compact_tailnet(&self, inbox: Objects, age: Duration) -> Result<(), Error> {
        let now = self.cluster.now();
        let Some(oldest) = inbox.keys().next().map(|key| Key::of(key)) else { return Ok(()) };
        let is_old = oldest.written().is_none_or(|at| now.saturating_since(at) >= age);
        let Some(state) =
            self.tailnet(oldest).filter(|_| is_old || inbox.len() >= INBOX_OBJECTS_MAX)
        else {
            return Ok(());
        };
        let tailnet = self.archive.open(state, &self.cluster.running_time(), now)?;
        tailnet.trim_queues().await?;
        let objects = inbox.len();
        tailnet.compact(inbox).await?;
        tracing::debug!(objects, tailnet.id = tailnet.state.id().0, "inbox compacted");
        Ok(())
    }

    async fn report(&self, failure: Option<Error>) {
        let (store, metrics) = (self.archive.store(), self.archive.metrics());
        let gauge = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
        metrics.max.set(gauge(store.bytes_max));
        metrics.used.set(gauge(store.used("").await.map_or(0, |[_, all]| all)));
        // Missing replicas have their own warning.
        let own = failure
            .filter(|error| !matches!(error, Error::Replica(_)))
            .map(|error| error.to_string());
        let problem = own.or_else(|| self.archive.0.write_failure.lock().take());
        self.set_alarm(problem.as_deref()).await;
    }

    async fn set_alarm(&self, problem: Option<&str>) {
        let alarm = problem.map(|text| Alarm::new(FindingCode::ArchiveFailing, text));
        self.cluster.set_replica_alarm(ALARM_PREFIX, alarm.as_ref()).await;
    }
}

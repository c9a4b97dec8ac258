//! Scheduled backups: their schedule, their file names, and the removal of old ones.

mod verify;

use std::fs;
use std::io::{self, BufReader, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::StreamExt;
use hydrascale_cluster::backup::{AtomicFile, check};
use hydrascale_cluster::{Alarm, AuditEvent, BackupBytes, Cluster, ProposeError, ReadError};
use hydrascale_config::BackupConfig;
use hydrascale_net::clock::now;
use hydrascale_raft::BackupError;
use hydrascale_runtime::chain;
use hydrascale_runtime::timers::next_tick;
use hydrascale_types::{FindingCode, ReplicaId, Timestamp};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use time::OffsetDateTime;
use tokio::runtime::Handle;
use tokio::task::{JoinError, JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

use self::verify::Verifier;
use super::reload::Reloader;

/// Delay after a failed backup.
const RETRY_DELAY: Duration = Duration::from_secs(60);
/// Interval at which the schedule is checked against the clock, so that a host that was suspended
/// catches up soon.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// Time that a replica gets after its start to find a quorum, before a backup counts as failed.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval at which the replica is checked during that time.
const START_INTERVAL: Duration = Duration::from_millis(100);
/// Start of the subject of the alarm about a failed backup.
const ALARM: &str = "scheduled backup of replica ";
const SUFFIX: &str = ".backup";

hydrascale_net::metrics! {
    /// Results of the scheduled backups since the start.
    pub(super) struct BackupMetrics {
        written: Counter = "backups_written", "Scheduled backups written";
        failed: Counter = "backups_failed", "Scheduled backups that failed";
        last_written_at: Gauge = "backup_last_written_seconds",
            "Unix time in seconds at which the last scheduled backup was written; 0 if none";
    }
}

/// Starts the task that creates backups while they are configured.
pub(super) fn spawn(
    reloader: &mut Reloader,
    cluster: &Cluster,
    tasks: &mut JoinSet<()>,
) -> BackupMetrics {
    let metrics = BackupMetrics::default();
    let owner = Owner::new(
        &reloader.config().get().cluster.replica_name,
        cluster.replica_id(),
        cluster.status().cluster_id,
    );
    let schedule = reloader.select(move |config| {
        Some(Schedule {
            config: config.backup.clone()?,
            verify_interval: config.cluster.verify_interval,
            owner: owner.clone(),
        })
    });
    let cluster = cluster.clone();
    let shared = metrics.clone();
    tasks.spawn(schedule.run(move |schedule| {
        let cluster = cluster.clone();
        let metrics = shared.clone();
        async move {
            if let Some(schedule) = &*schedule {
                return run(schedule.clone(), cluster, metrics).await;
            }
            // An earlier configuration may have left an alarm.
            loop {
                next_tick(CHECK_INTERVAL).await;
                cluster.set_replica_alarm(ALARM, None).await;
            }
        }
    }));
    metrics
}

/// Replica that writes a backup, as the file names it: `hydrascale-NAME-idID-CLUSTER-TIME.backup`.
/// Several replicas, and a cluster restored from a backup, may share a directory.
#[derive(Clone, PartialEq)]
struct Owner {
    name: String,
    id: ReplicaId,
    cluster_id: String,
}

impl Owner {
    fn new(name: &str, id: ReplicaId, cluster_id: String) -> Self {
        let is_unsafe = |c: char| !c.is_ascii_alphanumeric() && !".-_".contains(c);
        Self { name: name.replace(is_unsafe, "_"), id, cluster_id }
    }

    fn prefix(&self) -> String {
        format!("hydrascale-{}-id{}-{}-", self.name, self.id, self.cluster_id)
    }

    /// Returns true if a prefix has this replica's id or its name: a renamed replica keeps its id,
    /// and one that joins again keeps its name.
    fn has_prefix(&self, prefix: &str) -> bool {
        let replica = prefix
            .strip_prefix("hydrascale-")
            .and_then(|replica| replica.strip_suffix(&format!("-{}-", self.cluster_id)));
        let Some(replica) = replica else {
            return false;
        };
        match replica.rsplit_once("-id") {
            Some((name, id)) => name == self.name || id == self.id.to_string(),
            // Earlier builds wrote only the id.
            None => replica == format!("r{}", self.id),
        }
    }
}

/// Splits the name of a backup into its prefix and its time.
fn split_name(name: &str) -> Option<(&str, &str)> {
    let name = name.strip_suffix(SUFFIX)?;
    let (prefix, at) = name.split_at_checked(name.len().checked_sub(TIMESTAMP_FORMAT.len())?)?;
    let fits = |(byte, form): (u8, u8)| match form {
        b'0' => byte.is_ascii_digit(),
        other => byte == other,
    };
    let is_time = at.bytes().zip(TIMESTAMP_FORMAT.bytes()).all(fits);
    is_time.then_some((prefix, at))
}

/// Waits until there is a tailnet to back up, and a feature level for the header of the file.
/// A new cluster has neither for a moment.
async fn wait_for_tailnet(cluster: &Cluster) {
    while !cluster.has_caught_up()
        || cluster.state().settings().is_none()
        || cluster.status().feature_level.is_none()
    {
        sleep(START_INTERVAL).await;
    }
}

async fn run(schedule: Schedule, cluster: Cluster, metrics: BackupMetrics) {
    // After the timeout, the attempt below reports what is missing.
    let _ = timeout(START_TIMEOUT, wait_for_tailnet(&cluster)).await;
    let mut verifier = Verifier::default();
    let pause = schedule.verify_interval.unwrap_or(CHECK_INTERVAL);
    loop {
        let checked = schedule.clone();
        // Accessing a network directory may block for long.
        let is_due = spawn_blocking(move || checked.is_due(now())).await;
        if !is_due.unwrap_or(true) && !verifier.finds_damage(&schedule).await {
            cluster.set_replica_alarm(ALARM, verifier.alarm()).await;
            sleep(pause.min(CHECK_INTERVAL)).await;
            continue;
        }
        match schedule.make(&cluster).await {
            Ok(path) => {
                metrics.written.inc();
                metrics.last_written_at.set(now().unix_ms() / 1000);
                tracing::info!(path = %path.display(), "scheduled backup written");
                let event = AuditEvent {
                    actor: "backup schedule".to_owned(),
                    source: None,
                    action: "cluster.backup".to_owned(),
                    target: path.display().to_string(),
                };
                cluster.audit_request(&event).await;
            }
            Err(error) => {
                let reason = chain(&error);
                metrics.failed.inc();
                let directory = schedule.config.directory.display().to_string();
                tracing::error!(directory, error = reason, "scheduled backup failed");
                let alarm = Alarm::new(FindingCode::BackupFailed, &reason)
                    .with_remedy(&format!("check the directory {directory}"));
                cluster.set_replica_alarm(ALARM, Some(&alarm)).await;
                sleep(RETRY_DELAY).await;
            }
        }
    }
}

/// Reason why a scheduled backup failed.
#[derive(Debug, thiserror::Error)]
enum AttemptError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Start(#[from] ProposeError),
    #[error(transparent)]
    Content(#[from] BackupError),
    #[error(transparent)]
    Disk(#[from] io::Error),
    #[error(transparent)]
    Task(#[from] JoinError),
}

#[derive(Clone, PartialEq)]
struct Schedule {
    config: BackupConfig,
    verify_interval: Option<Duration>,
    owner: Owner,
}

impl Schedule {
    async fn make(&self, cluster: &Cluster) -> Result<PathBuf, AttemptError> {
        cluster.linearizable().await?;
        let bytes = cluster.backup()?;
        let path = self.config.directory.join(self.name(now()));
        let schedule = self.clone();
        let runtime = Handle::current();
        let written = spawn_blocking(move || {
            let written = schedule.write(bytes, &path, &runtime);
            written.map(|()| path)
        });
        written.await?
    }

    /// Writes a backup, verifies it by reading it completely, and then removes old ones.
    fn write(
        &self,
        mut bytes: BackupBytes,
        path: &Path,
        runtime: &Handle,
    ) -> Result<(), AttemptError> {
        fs::create_dir_all(&self.config.directory)?;
        self.remove_partial()?;
        let mut file = AtomicFile::create(path)?;
        while let Some(chunk) = runtime.block_on(bytes.next()) {
            file.write_all(&chunk?)?;
        }
        let written = file.reopen()?;
        check(BufReader::new(written))?;
        file.finish()?;
        let written = path.file_name().unwrap_or_default().to_string_lossy();
        for old in outdated(self.names()?, &written, self.config.keep) {
            fs::remove_file(self.config.directory.join(old))?;
        }
        Ok(())
    }

    /// Removes partial files of attempts that were killed; running attempts hold a lock on theirs.
    fn remove_partial(&self) -> io::Result<()> {
        for entry in fs::read_dir(&self.config.directory)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            if let Some(name) = AtomicFile::final_name(&name).filter(|name| self.is_own(name)) {
                // Locks the partial file and removes it on drop.
                drop(AtomicFile::create(&self.config.directory.join(name)));
            }
        }
        Ok(())
    }

    fn name(&self, at: Timestamp) -> String {
        let at = OffsetDateTime::from_unix_timestamp(at.unix_ms().div_euclid(1000))
            .unwrap_or(OffsetDateTime::UNIX_EPOCH);
        format!(
            "{}{:04}{:02}{:02}T{:02}{:02}{:02}Z{SUFFIX}",
            self.owner.prefix(),
            at.year(),
            u8::from(at.month()),
            at.day(),
            at.hour(),
            at.minute(),
            at.second()
        )
    }

    /// Returns the names of this replica's backups in the directory.
    fn names(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.config.directory)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            if self.is_own(&name) {
                names.push(name);
            }
        }
        Ok(names)
    }

    /// Returns true if a file name is one of this replica's backups.
    fn is_own(&self, name: &str) -> bool {
        split_name(name).is_some_and(|(prefix, _)| self.owner.has_prefix(prefix))
    }

    /// Returns true if the next backup is due. Also returns true if the directory cannot be read:
    /// the attempt then reports the error.
    fn is_due(&self, now: Timestamp) -> bool {
        match self.newest(now) {
            Ok(Some(newest)) => newest.saturating_add(self.config.interval) <= now,
            Ok(None) | Err(_) => true,
        }
    }

    /// Returns the time at which the newest backup was written. Ignores backups dated later than
    /// `now`, which a fast clock has written.
    fn newest(&self, now: Timestamp) -> io::Result<Option<Timestamp>> {
        let mut newest = None;
        for name in self.names()? {
            let at = fs::metadata(self.config.directory.join(name))?.modified()?;
            let since = at.duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
            let ms = i64::try_from(since.as_millis()).unwrap_or(i64::MAX);
            let at = Timestamp::from_unix_ms(ms);
            newest = newest.max(Some(at).filter(|at| *at <= now));
        }
        Ok(newest)
    }
}

/// Format of the time in a file name.
const TIMESTAMP_FORMAT: &str = "00000000T000000Z";

/// Returns all names except the newest `keep`, where `written` counts as the newest. Names sort by
/// their time; names dated after `written` come from a fast clock and count as the oldest.
fn outdated(mut names: Vec<String>, written: &str, keep: usize) -> Vec<String> {
    let time = |name: &str| split_name(name).map(|(_, at)| at.to_owned());
    names.sort_by_cached_key(|name| (time(name) <= time(written), time(name), name == written));
    names.truncate(names.len().saturating_sub(keep));
    names
}

#[cfg(test)]
mod tests {
    use futures::stream;
    use tempfile::TempDir;

    use super::*;

    fn schedule(dir: &TempDir, keep: usize) -> Schedule {
        let config = BackupConfig {
            directory: dir.path().join("backups"),
            interval: Duration::from_secs(3600),
            keep,
        };
        Schedule {
            verify_interval: None,
            config,
            owner: Owner::new("r3", ReplicaId(1), "5f3c".to_owned()),
        }
    }

    #[test]
    fn names_sort_as_times_do_and_only_own_ones_are_pruned() {
        let dir = TempDir::new().unwrap();
        let schedule = schedule(&dir, 2);
        let name = |seconds: i64| schedule.name(Timestamp::from_unix_ms(seconds * 1000));
        assert_eq!(name(1_763_743_000), "hydrascale-r3-id1-5f3c-20251121T163640Z.backup");
        let names: Vec<String> = [9, 1_000_000_000, 86_400].map(name).to_vec();
        assert!(names.iter().all(|name| schedule.is_own(name)));
        let written = name(1_000_000_000);
        assert_eq!(outdated(names.clone(), &written, 2), [name(9)]);
        assert_eq!(outdated(names, &written, 3), [""; 0]);
        for other in [
            "hydrascale-r1-20251121T163640Z.backup",
            "hydrascale-r1-77aa-20251121T163640Z.backup",
            "hydrascale-r1-b-5f3c-20251121T163640Z.backup",
            "hydrascale-r1-5f3c-before-upgrade.backup",
            "hydrascale-r2-5f3c-20251121T163640Z.backup",
            "hydrascale-r1-5f3c-20251121T163640Z.backup.old",
        ] {
            assert!(!schedule.is_own(other), "{other}");
        }
    }

    #[test]
    fn backups_under_an_earlier_name_or_id_are_removed_by_their_age() {
        let dir = TempDir::new().unwrap();
        let schedule = schedule(&dir, 2);
        let name = |replica, day| format!("hydrascale-{replica}-5f3c-2025110{day}T000000Z.backup");
        let own = [("r1", 1), ("z-id1", 2), ("r3-id7", 3), ("r3-id1", 4)]
            .map(|(replica, day)| name(replica, day));
        assert!(own.iter().all(|name| schedule.is_own(name)));
        assert_eq!(outdated(own.to_vec(), &own[3], 2), own[..2]);
        for other in ["r1-id3", "r3", "r3-b-id11"] {
            assert!(!schedule.is_own(&name(other, 1)), "{other}");
        }
        let unsafe_name = Owner::new("../a b", ReplicaId(1), "5f3c".to_owned());
        assert_eq!(unsafe_name.prefix(), "hydrascale-.._a_b-id1-5f3c-");
    }

    #[test]
    fn after_a_clock_that_was_ahead_backups_go_on_and_the_new_one_stays() {
        let dir = TempDir::new().unwrap();
        let schedule = schedule(&dir, 2);
        fs::create_dir_all(&schedule.config.directory).unwrap();
        let put = |stamp: i64, finished: i64| {
            let name = schedule.name(Timestamp::from_unix_ms(stamp * 1000));
            let file = fs::File::create(schedule.config.directory.join(&name)).unwrap();
            let at = std::time::UNIX_EPOCH + Duration::from_secs(finished.unsigned_abs());
            file.set_modified(at).unwrap();
            name
        };
        let is_due = |at: i64| schedule.is_due(Timestamp::from_unix_ms(at * 1000));
        assert!(is_due(0));
        let ahead = [put(900_000, 900_000), put(990_000, 990_000)];
        assert!(is_due(10_000), "backups dated in the future do not count");
        let written = put(10_000, 10_000);
        assert!(!is_due(10_000) && !is_due(13_599) && is_due(13_600));
        let names = schedule.names().unwrap();
        assert_eq!(outdated(names.clone(), &written, 2), ahead[..1]);
        assert_eq!(outdated(names, &written, 1), ahead);
    }

    #[test]
    fn what_a_killed_backup_has_left_is_removed_by_the_next() {
        let dir = TempDir::new().unwrap();
        let schedule = schedule(&dir, 1);
        let directory = schedule.config.directory.clone();
        fs::create_dir_all(&directory).unwrap();
        let own = schedule.name(Timestamp::from_unix_ms(0));
        let left = directory.join(format!(".{own}.partial"));
        fs::write(&left, "half").unwrap();
        let others = directory.join(format!(".{}.partial", own.replace("5f3c", "77aa")));
        fs::write(&others, "half").unwrap();
        let under_way = schedule.name(Timestamp::from_unix_ms(1000));
        let under_way = AtomicFile::create(&directory.join(under_way)).unwrap();
        schedule.remove_partial().unwrap();
        assert!(!left.exists() && others.exists());
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 2);
        drop(under_way);
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 1);
    }

    #[tokio::test]
    async fn a_backup_that_is_not_whole_gets_no_name_and_costs_no_old_one() {
        let dir = TempDir::new().unwrap();
        let schedule = schedule(&dir, 1);
        let old = schedule.config.directory.join(schedule.name(Timestamp::from_unix_ms(0)));
        fs::create_dir_all(&schedule.config.directory).unwrap();
        fs::write(&old, "kept").unwrap();
        let path = schedule.config.directory.join(schedule.name(now()));
        let runtime = Handle::current();
        let written = spawn_blocking(move || {
            let half: BackupBytes = stream::iter([Ok("half".into())]).boxed();
            let written = schedule.write(half, &path, &runtime);
            (written, schedule.names().unwrap())
        });
        let (written, names) = written.await.unwrap();
        assert!(written.unwrap_err().to_string().contains("cannot be used"));
        assert_eq!(names.len(), 1);
        assert!(old.exists());
    }
}

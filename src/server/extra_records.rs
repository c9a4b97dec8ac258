//! File of additional DNS records: a change of the file of one replica changes the records of the
//! whole cluster.
//!
//! The files of the replicas may differ for some time; the last change wins. Each replica remembers
//! in its data directory the texts that it has handled, so that a restart with an unchanged or an
//! earlier file does not restore old records.
//!
//! The text is compared at an interval. Notifications of the file system would miss a replaced
//! symbolic link, with which Kubernetes updates mounted files.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::Duration;

use hydrascale_cluster::{Alarm, AuditEvent, Cluster};
use hydrascale_config::{Config, ExtraRecordsFile};
use hydrascale_findings::FindingCode;
use hydrascale_netmap::dns::ExtraRecord;
use hydrascale_proto::state::v1 as pb;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_runtime::timers::next_tick;
use hydrascale_state::ExtraRecords;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::policy_file::read_text;
use super::reload::Reloader;

/// Interval between two reads of the file.
const READ_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum length of the file in bytes: 256 for each of the maximum number of records.
const FILE_BYTES_MAX: usize = 512 * 1024;
/// File in the data directory with the digests of the handled texts, one per line.
const HANDLED: &str = "extra_records.handled";
/// Maximum number of these digests.
const HANDLED_MAX: usize = 256;
/// Length of a digest in hex digits.
const DIGEST_DIGITS: usize = 64;
/// Start of the subject of the alarm about an unusable file; the id of the replica follows.
const ALARM: &str = "DNS records file of replica ";

/// Reason why the file was not applied yet.
#[derive(Debug, PartialEq, Eq)]
enum NotApplied {
    /// The file cannot be read or is invalid.
    File(String),
    /// The cluster accepts no changes now, or the records were changed at the same time.
    Cluster(String),
}

/// Decision about the records of a file.
#[derive(Debug, PartialEq, Eq)]
enum Plan {
    /// They are the current records.
    Keep,
    /// They differ from the current records, but this replica does not know which are newer.
    Differ,
    /// They replace this version; 0 = there are no records.
    Replace(u64),
}

/// File of a replica.
struct Follower {
    path: PathBuf,
    /// Path of [`HANDLED`].
    memory: PathBuf,
    /// Digests of the handled texts, the oldest first.
    handled: Vec<String>,
    /// True until the first text since the start is handled.
    is_starting: bool,
    /// True if the file was missing or invalid since the start: a valid text is then a change.
    was_unusable: bool,
    /// Obstacle that was logged last.
    logged: Option<NotApplied>,
}

impl Follower {
    async fn open(path: PathBuf, data_dir: &Path) -> Self {
        let memory = data_dir.join(HANDLED);
        let remembered = tokio::fs::read_to_string(&memory).await.unwrap_or_default();
        let handled = remembered.lines().filter(|line| line.len() == DIGEST_DIGITS);
        Self {
            path,
            memory,
            handled: handled.map(str::to_owned).collect(),
            is_starting: true,
            was_unusable: false,
            logged: None,
        }
    }

    /// Follows the file once and reports the result. A file becomes an alarm when it has the same
    /// error twice: the first time, it may have been half written.
    async fn step(&mut self, cluster: &Cluster) {
        let result = self.follow(cluster).await;
        match &result {
            Err(failure @ NotApplied::File(reason)) if self.logged.as_ref() == Some(failure) => {
                let path = self.path.display();
                let text = format!("{path}: {reason}; the previous records stay in use");
                let alarm = Alarm::new(FindingCode::DnsRecordsFileInvalid, &text);
                cluster.set_replica_alarm(ALARM, Some(&alarm)).await;
            }
            Err(_) => {}
            Ok(()) => cluster.set_replica_alarm(ALARM, None).await,
        }
        match result {
            Ok(()) => self.logged = None,
            Err(failure) => self.log(failure),
        }
    }

    /// Reads the file, and applies it if its text is not the one handled last.
    async fn follow(&mut self, cluster: &Cluster) -> Result<(), NotApplied> {
        let text =
            read_text(&self.path, FILE_BYTES_MAX).await.map_err(|error| self.unusable(&error))?;
        let digest = blake3::hash(text.as_bytes()).to_hex().to_string();
        if self.handled.last() == Some(&digest) {
            self.is_starting = false;
            return Ok(());
        }
        let file = ExtraRecordsFile::parse(&text).map_err(|error| self.unusable(&error))?;
        let ignored = file.ignored;
        if let Some(error) = file.invalid.first() {
            let path = self.path.display();
            let invalid = file.invalid.len();
            tracing::warn!(%path, invalid, error, "invalid DNS records skipped");
        }
        let is_earlier = self.is_starting && self.handled.contains(&digest);
        self.apply(cluster, file, is_earlier).await?;
        if ignored > 0 {
            let path = self.path.display();
            tracing::warn!(%path, ignored, "DNS records skipped: clients use only A and AAAA");
        }
        self.is_starting = false;
        self.handled.push(digest);
        if self.handled.len() > HANDLED_MAX {
            self.handled.remove(0);
        }
        if let Err(error) = tokio::fs::write(&self.memory, self.handled.join("\n")).await {
            let path = self.memory.display();
            tracing::warn!(%path, %error, "cannot write digest of DNS records file");
        }
        Ok(())
    }

    fn unusable(&mut self, error: &impl Error) -> NotApplied {
        self.was_unusable = true;
        NotApplied::File(error.to_string())
    }

    /// `is_earlier` is true if the replica has started with a text that it had replaced before.
    async fn apply(
        &self,
        cluster: &Cluster,
        file: ExtraRecordsFile,
        is_earlier: bool,
    ) -> Result<(), NotApplied> {
        let state =
            cluster.linearizable().await.map_err(|error| NotApplied::Cluster(error.to_string()))?;
        let path = self.path.display();
        // No other replica can have a newer file after a restore, for example.
        let is_alone = cluster.status().members.len() == 1;
        let is_changed = !self.handled.is_empty() || self.was_unusable;
        let is_newer = (is_changed && !is_earlier) || is_alone;
        let replaces = match plan(state.extra_records(), &file.records, is_newer) {
            Plan::Keep => {
                tracing::info!(%path, "DNS records file is up to date");
                return Ok(());
            }
            Plan::Differ => {
                tracing::warn!(
                    %path,
                    "DNS records file differs from the records in use and was not applied; edit it \
                     to apply it"
                );
                return Ok(());
            }
            Plan::Replace(version) => version,
        };
        let records = file.records.len();
        let op = Op::SetExtraRecords(pb::SetExtraRecords {
            records: file.records.into_iter().map(message).collect(),
            replaces,
        });
        let event = AuditEvent {
            actor: "dns.extra_records_path".to_owned(),
            source: None,
            action: "dns.load".to_owned(),
            target: format!("{records} in total"),
        };
        let proposed = cluster.propose_audited(op, event).await;
        proposed.map_err(|error| NotApplied::Cluster(error.to_string()))?;
        tracing::info!(%path, records, "DNS records file applied");
        Ok(())
    }

    /// Logs an obstacle, unless it is the same as before.
    fn log(&mut self, failure: NotApplied) {
        if self.logged.as_ref() == Some(&failure) {
            return;
        }
        let path = self.path.display();
        match &failure {
            NotApplied::File(reason) => tracing::error!(
                %path,
                reason,
                "cannot apply DNS records file, keeping the current records"
            ),
            NotApplied::Cluster(reason) => {
                tracing::debug!(%path, reason, "cannot set DNS records, retrying");
            }
        }
        self.logged = Some(failure);
    }
}

/// Starts the task that follows the file. Without one, it clears the alarm about an earlier file.
pub(super) fn spawn(reloader: &mut Reloader, cluster: &Cluster, tasks: &mut JoinSet<()>) {
    let path = reloader.select(|config| config.extra_records_path.clone());
    let data_dir = reloader.config().get().cluster.data_dir.clone();
    let cluster = cluster.clone();
    tasks.spawn(
        path.run(move |path| follow(Option::clone(&path), data_dir.clone(), cluster.clone())),
    );
}

async fn follow(path: Option<PathBuf>, data_dir: PathBuf, cluster: Cluster) {
    let mut follower = match path {
        Some(path) => Some(Follower::open(path, &data_dir).await),
        None => None,
    };
    loop {
        match &mut follower {
            Some(follower) => follower.step(&cluster).await,
            None => cluster.set_replica_alarm(ALARM, None).await,
        }
        match follower.as_ref().is_some_and(|follower| follower.logged.is_some()) {
            // The next tick can be too early for the writer of a half-written file.
            true => sleep(READ_INTERVAL).await,
            false => next_tick(READ_INTERVAL).await,
        }
    }
}

/// Returns a warning if a file is configured that cannot be used, or has an invalid record.
pub(super) async fn check(config: &Config) -> Option<String> {
    let path = config.extra_records_path.as_ref()?;
    let reason = match read_text(path, FILE_BYTES_MAX).await {
        Ok(text) => match ExtraRecordsFile::parse(&text) {
            Ok(file) => format!("{}; it is skipped", file.invalid.first()?),
            Err(error) => error.to_string(),
        },
        Err(error) => error.to_string(),
    };
    Some(format!("dns.extra_records_path: {}: {reason}", path.display()))
}

fn message(record: ExtraRecord) -> pb::ExtraRecord {
    pb::ExtraRecord { name: record.name, kind: record.kind, value: record.value }
}

/// Decides about the records of a file. `is_newer` is true if they are known to be newer than the
/// current ones.
fn plan(current: Option<&ExtraRecords>, records: &[ExtraRecord], is_newer: bool) -> Plan {
    let Some(current) = current else {
        return Plan::Replace(0);
    };
    let used = current.records.iter().map(|record| (&record.name, &record.r#type, &record.value));
    let wanted = records.iter();
    if used.eq(wanted.map(|record| (&record.name, &record.kind, &record.value))) {
        Plan::Keep
    } else if is_newer {
        Plan::Replace(current.version)
    } else {
        Plan::Differ
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_cluster::testing::{Start as _, Tailnet};
    use hydrascale_types::ReplicaId;
    use tempfile::TempDir;

    use super::*;
    use hydrascale_cluster::MemberChange;

    async fn cluster() -> Cluster {
        let (cluster, control) = Tailnet::builder().start().await;
        control.join(ReplicaId(2)).await.unwrap();
        cluster
    }

    /// Replica with its data directory, which also contains the file.
    struct TestFollower {
        dir: TempDir,
        follower: Follower,
    }

    impl TestFollower {
        async fn with(address: &str) -> Self {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("records.json");
            let follower = Follower::open(path, dir.path()).await;
            let replica = Self { dir, follower };
            replica.write(address);
            replica
        }

        fn write(&self, address: &str) {
            let name = "wiki.tn.example.org";
            let text = format!(r#"[{{"name":"{name}","type":"A","value":"{address}"}}]"#);
            std::fs::write(&self.follower.path, text).unwrap();
        }

        async fn restart(&mut self) {
            let path = self.follower.path.clone();
            self.follower = Follower::open(path, self.dir.path()).await;
        }

        /// Reads the file once and returns the address that the cluster then has.
        async fn follow(&mut self, cluster: &Cluster) -> String {
            self.follower.follow(cluster).await.unwrap();
            address(cluster)
        }
    }

    fn address(cluster: &Cluster) -> String {
        let state = cluster.state();
        state.extra_records().unwrap().records[0].value.clone()
    }

    #[tokio::test]
    async fn a_changed_file_of_dns_records_takes_effect_without_a_restart() {
        let cluster = cluster().await;
        let mut replica = TestFollower::with("100.64.0.9").await;
        assert_eq!(replica.follow(&cluster).await, "100.64.0.9");
        replica.write("100.64.0.10");
        assert_eq!(replica.follow(&cluster).await, "100.64.0.10");
        // The file is edited while the replica is stopped.
        replica.restart().await;
        replica.write("100.64.0.11");
        assert_eq!(replica.follow(&cluster).await, "100.64.0.11");
    }

    #[tokio::test]
    async fn of_different_files_the_last_change_wins_and_a_restart_restores_none() {
        let cluster = cluster().await;
        let mut one = TestFollower::with("100.64.0.1").await;
        let mut two = TestFollower::with("100.64.0.2").await;
        assert_eq!(one.follow(&cluster).await, "100.64.0.1");
        assert_eq!(two.follow(&cluster).await, "100.64.0.1");
        two.write("100.64.0.3");
        assert_eq!(two.follow(&cluster).await, "100.64.0.3");
        one.restart().await;
        assert_eq!(one.follow(&cluster).await, "100.64.0.3");
        two.write("100.64.0.2");
        two.restart().await;
        assert_eq!(two.follow(&cluster).await, "100.64.0.3", "an earlier file");
    }

    #[tokio::test]
    async fn names_still_resolve_while_the_file_is_missing_or_half_written() {
        let cluster = cluster().await;
        let mut replica = TestFollower::with("100.64.0.9").await;
        replica.follow(&cluster).await;
        let path = replica.follower.path.clone();
        for text in ["", "[", r#"[{"name":"wiki"#, "[{}]"] {
            std::fs::write(&path, text).unwrap();
            let failure = replica.follower.follow(&cluster).await.unwrap_err();
            assert!(matches!(failure, NotApplied::File(_)), "{failure:?}");
        }
        std::fs::remove_file(&path).unwrap();
        assert!(replica.follower.follow(&cluster).await.is_err());
        assert_eq!(address(&cluster), "100.64.0.9");
        std::fs::write(&path, "[]").unwrap();
        replica.follower.follow(&cluster).await.unwrap();
        assert_eq!(cluster.state().extra_records().unwrap().records, []);
    }

    #[tokio::test]
    async fn a_file_that_appears_later_or_on_the_only_replica_is_not_ignored() {
        let cluster = cluster().await;
        TestFollower::with("100.64.0.1").await.follow(&cluster).await;
        let mut late = TestFollower::with("").await;
        assert!(late.follower.follow(&cluster).await.is_err());
        late.write("100.64.0.2");
        assert_eq!(late.follow(&cluster).await, "100.64.0.2");

        let removal = MemberChange::Remove(ReplicaId(2));
        cluster.change_member(removal, None).await.unwrap();
        let mut restored = TestFollower::with("100.64.0.3").await;
        assert_eq!(restored.follow(&cluster).await, "100.64.0.3");
    }

    #[tokio::test]
    async fn a_file_that_stays_broken_is_an_alarm_until_it_is_repaired_or_its_replica_removed() {
        let cluster = cluster().await;
        let mut replica = TestFollower::with("no address").await;
        for alarms in [0, 1, 1] {
            replica.follower.step(&cluster).await;
            assert_eq!(cluster.state().alarms().count(), alarms);
        }
        let alarm = Alarm::new(FindingCode::DnsRecordsFileInvalid, "no address");
        cluster.raise_alarm(&format!("{ALARM}2"), &alarm).await;
        cluster.raise_alarm(&format!("{ALARM}7"), &alarm).await;
        replica.write("100.64.0.9");
        replica.follower.step(&cluster).await;
        assert!(
            cluster
                .state()
                .alarms()
                .map(|(subject, _)| subject)
                .eq(["DNS records file of replica 2"])
        );
    }
}

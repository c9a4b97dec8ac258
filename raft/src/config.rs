//! Configuration of a replica.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::RwLock;
use tracing::Span;

use crate::{FEATURE_LEVELS, Keyring, Levels, SealingKeys};

/// Long enough to verify that the new version works, and to downgrade by one version if not.
const UPGRADE_AFTER: Duration = Duration::from_secs(60);

/// Settings with which replicas without data find each other.
#[derive(Clone, Debug)]
pub struct Bootstrap {
    /// Number of replicas of the new cluster, this one included (`bootstrap_expect`).
    pub expect: usize,
    /// Secret shared by all replicas. The first key seals; the others only unseal.
    pub secret: Arc<SealingKeys>,
}

/// Settings of the checks and the repairs that need no operator.
#[derive(Clone, Debug)]
pub struct RepairConfig {
    /// Allows repairs. One member with `false` prevents them in the whole cluster.
    pub enabled: bool,
    /// Failure domain of the replica, by which a spare is chosen; empty if it has none.
    pub zone: String,
    /// Time for which a voter must be dead before a spare takes its vote.
    pub spare_after: Duration,
    /// File with the keys with which a replica without a certificate rejoins; read at each use.
    pub secret_file: Option<PathBuf>,
    /// Pause between two verifications of the store; `None` derives it from their duration.
    pub verify_interval: Option<Duration>,
}

impl Default for RepairConfig {
    fn default() -> Self {
        Self {
            enabled: true,
            zone: String::new(),
            spare_after: Duration::from_secs(600),
            secret_file: None,
            verify_interval: None,
        }
    }
}

/// Configuration of a replica. The identity is not part of it: `init_cluster` or `join_cluster`
/// writes it to the data directory once.
#[derive(Clone, Debug)]
pub struct ReplicaConfig {
    /// Directory of the identity, the certificates and the store. Only one process may use it at a
    /// time.
    pub data_dir: PathBuf,
    /// Human-readable name of the replica; unique in the cluster. Like the address, it may change
    /// between starts.
    pub name: String,
    /// `host:port` at which other replicas reach the peer listener.
    pub advertise_addr: String,
    /// `host:port` of replicas; a name with several addresses stands for all of them. A bootstrap
    /// needs all replicas. A member searches here for members that have moved.
    pub peers: Vec<String>,
    /// Factor for every consensus timeout, 1 to 10: 1 for production, more for slow hosts.
    pub timing_multiplier: u32,
    /// Syncs the disk within every append instead of once for several appends. Slower, but does not
    /// depend on openraft completing appends later.
    pub sync_append: bool,
    /// Number of entries applied after a snapshot before the next one is taken.
    pub snapshot_every: u64,
    /// Number of log entries kept before a snapshot, for replicas that were disconnected briefly.
    pub log_kept: u64,
    /// Timeout of [`crate::Replica::propose`] and [`crate::Replica::read_index`]. A proposal may
    /// take up to six times as long while large entries are being transferred.
    pub request_timeout: Duration,
    /// Replacements for dialled addresses; tests use them to put proxies between replicas.
    pub dial_overrides: DialOverrides,
    /// Wall clock of the host. It is one of the clocks from which the cluster time is derived.
    pub clock: WallClock,
    /// Sets the parent of the span of a change that another replica forwarded. The parent is given
    /// as a W3C `traceparent`.
    pub continue_trace: fn(&Span, &str),
    /// Reaction to a failed disk.
    pub disk_failure: DiskFailure,
    /// Joins as a non-voting replica: it serves clients and never counts for a quorum. Only read
    /// when joining.
    pub non_voting: bool,
    /// Joins as a spare: a non-voting replica that takes the vote of a dead voter.
    pub spare: bool,
    /// Records a restore or a recovery as a rehearsal, which is not meant to replace its origin.
    pub is_drill: bool,
    /// Lowest feature level of a restored or recovered cluster, to which the application may add
    /// rows of a newer state. It must not exceed `levels`.
    pub restored_level_min: u32,
    /// Settings of automatic repairs.
    pub repair: RepairConfig,
    /// Keys that seal the cluster's secrets; empty without a key file.
    pub keyring: Keyring,
    /// Feature levels that the replica supports: all levels of the program, or fewer to act as an
    /// older version.
    pub levels: Levels,
    /// Allows the leader to raise the cluster's feature level automatically; otherwise an operator
    /// must call [`crate::Replica::raise_level`]. One replica with `false` is enough to prevent the
    /// automatic raise.
    pub auto_upgrade: bool,
    /// Time for which all members must have supported a feature level before the cluster raises its
    /// level to it.
    pub upgrade_after: Duration,
    /// Settings with which replicas without data form a cluster by themselves; `None` if an
    /// operator initialises the cluster and joins the replicas.
    pub bootstrap: Option<Bootstrap>,
}

impl ReplicaConfig {
    /// Creates a configuration with the production settings.
    pub fn new(
        data_dir: impl Into<PathBuf>,
        name: impl Into<String>,
        advertise_addr: impl Into<String>,
    ) -> Self {
        Self {
            data_dir: data_dir.into(),
            name: name.into(),
            advertise_addr: advertise_addr.into(),
            peers: Vec::new(),
            timing_multiplier: 1,
            sync_append: false,
            snapshot_every: 20_000,
            log_kept: 20_000,
            request_timeout: Duration::from_secs(10),
            dial_overrides: DialOverrides::default(),
            clock: WallClock::default(),
            continue_trace: |_, _| {},
            disk_failure: DiskFailure::ExitProcess,
            non_voting: false,
            spare: false,
            is_drill: false,
            restored_level_min: 0,
            repair: RepairConfig::default(),
            keyring: Keyring::default(),
            levels: FEATURE_LEVELS,
            auto_upgrade: true,
            upgrade_after: UPGRADE_AFTER,
            bootstrap: None,
        }
    }
}

/// Reaction to a failed write of the log or the state. After such a failure the contents of the
/// disk are unknown until the next start reads them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFailure {
    /// The process exits at once with code 74.
    ExitProcess,
    /// [`crate::Replica::fatal`] resolves; the caller must stop the replica.
    Report,
}

/// Map from a dialled address to the address that is connected to instead. Clones share one map, so
/// that a test can change it while replicas run.
#[derive(Clone, Debug, Default)]
pub struct DialOverrides(Arc<RwLock<BTreeMap<String, String>>>);

impl DialOverrides {
    /// Redirects connections for the advertised address `addr` to `to` from now on.
    pub fn set(&self, addr: impl Into<String>, to: impl Into<String>) {
        self.0.write().insert(addr.into(), to.into());
    }

    /// Returns the address to connect to for `addr`.
    pub(crate) fn resolve(&self, addr: &str) -> String {
        self.0.read().get(addr).cloned().unwrap_or_else(|| addr.to_owned())
    }
}

/// A wall clock. Only the code around the state machine reads it: replicated data contains the
/// leader's time.
#[derive(Clone)]
pub struct WallClock(Arc<dyn Fn() -> SystemTime + Send + Sync>);

impl WallClock {
    /// Creates a clock from a function, for tests that shift the time.
    pub fn new(read: impl Fn() -> SystemTime + Send + Sync + 'static) -> Self {
        Self(Arc::new(read))
    }

    /// Returns milliseconds since the Unix epoch; negative before it.
    pub(crate) fn now_ms(&self) -> i64 {
        let millis = |duration: Duration| i64::try_from(duration.as_millis()).unwrap_or(i64::MAX);
        match (self.0)().duration_since(SystemTime::UNIX_EPOCH) {
            Ok(since) => millis(since),
            Err(before) => -millis(before.duration()),
        }
    }
}

impl Default for WallClock {
    fn default() -> Self {
        Self::new(SystemTime::now)
    }
}

impl std::fmt::Debug for WallClock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("WallClock")
    }
}

//! Jobs of the leader. A job is a pure function that returns the commands which are due in a
//! tailnet. [`runner`] decides when to call it, and proposes the commands.

mod access;
mod limits;
mod nodes;
mod policy;
mod reserved_names;
mod retention;
mod reviews;
mod runner;
#[cfg(test)]
mod tests;

use std::time::Duration;

use hydrascale_config::Config;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::{Change, RunningTime, State};
use hydrascale_types::{ReplicaId, Timestamp};

pub use self::runner::run_jobs;

/// Everything that a job may read.
pub struct JobInput<'a> {
    /// State of the tailnet.
    pub state: &'a State,
    /// Configuration of the leader; `None` in a [`Sandbox`](crate::Sandbox), which any replica can run.
    pub config: Option<&'a Config>,
    /// Replica that proposes the commands.
    pub leader: ReplicaId,
    /// Cluster time.
    pub now: Timestamp,
    /// Running time of the cluster. Use it instead of `now` to decide what to delete.
    pub running_time: &'a RunningTime,
}

/// Recurring work of the leader.
pub struct Job {
    /// Name in logs, traces and metrics.
    pub name: &'static str,
    /// Returns the commands that are due. It compares states, so a later call makes up for a lost
    /// command.
    pub due: fn(&JobInput<'_>) -> Vec<Op>,
    /// Maximum number of times that one run calls `due` and proposes the result.
    pub rounds_max: usize,
    interval: Duration,
    /// Changes that start a run at once. A new leader also runs such a job at once, because its
    /// predecessor may have missed a change.
    trigger: Option<fn(&Change) -> bool>,
    /// True if work can become due in a tailnet without clients and commands.
    covers_idle: bool,
    /// True if `due` can take so long that it needs a blocking thread.
    blocks: bool,
    /// Keys of the configuration file that decide for the first tailnet. The leader does not act on
    /// a value that more replicas contradict.
    file_keys: &'static [&'static str],
}

/// All jobs. Each one runs for every tailnet.
pub const JOBS: &[Job] = &[
    Job::new("observe_nodes", Duration::from_mins(10), nodes::observe),
    Job { covers_idle: true, ..Job::new("prune_nodes", Duration::from_mins(10), nodes::prune) },
    Job::new("reuse_names", Duration::from_secs(2), nodes::reuse_names),
    Job {
        covers_idle: true,
        file_keys: &["preauth_keys.revoked_retention", "preauth_keys.expired_retention"],
        ..Job::new("delete_keys", Duration::from_mins(1), retention::delete_keys)
    },
    Job {
        covers_idle: true,
        file_keys: &["audit.max_age", "audit.max_size_mib"],
        // Each deletion adds a record, so the log may never be within its limits.
        rounds_max: 100,
        ..Job::new("trim_audit", Duration::from_secs(30), retention::trim_audit)
    },
    Job {
        covers_idle: true,
        rounds_max: 100,
        ..Job::new("trim_journal", Duration::from_mins(10), retention::trim_journal)
    },
    Job {
        covers_idle: true,
        rounds_max: 100,
        ..Job::new("trim_history", Duration::from_mins(10), retention::trim_history)
    },
    Job {
        trigger: Some(access::depends_on),
        covers_idle: true,
        blocks: true,
        ..Job::new("observe_reviews", Duration::from_mins(1), reviews::observe)
    },
    Job {
        covers_idle: true,
        blocks: true,
        ..Job::new("repeat_reviews", Duration::from_mins(10), reviews::repeat)
    },
    Job {
        trigger: Some(|change| change.policy),
        blocks: true,
        ..Job::new("policy_references", Duration::from_mins(10), policy::store_references)
    },
    Job {
        trigger: Some(|change| change.policy),
        blocks: true,
        ..Job::new("policy_alarm", Duration::from_mins(1), policy::update_alarm)
    },
    Job {
        trigger: Some(limits::depends_on),
        ..Job::new("pass_on_limits", Duration::from_mins(1), limits::pass_on)
    },
    Job {
        trigger: Some(access::depends_on),
        blocks: true,
        ..Job::new("revoke_access", Duration::from_mins(10), access::revoke_unlisted)
    },
    Job {
        trigger: Some(reserved_names::depends_on),
        file_keys: &["dns.extra_records", "dns.extra_records_path", "dns.base_domain"],
        ..Job::new("reserve_names", Duration::from_secs(2), reserved_names::reserve)
    },
];

impl Job {
    const fn new(
        name: &'static str,
        interval: Duration,
        due: fn(&JobInput<'_>) -> Vec<Op>,
    ) -> Self {
        Self {
            name,
            due,
            rounds_max: 1,
            interval,
            trigger: None,
            covers_idle: false,
            blocks: false,
            file_keys: &[],
        }
    }
}

//! Checks of the inputs that a member starts without. Servers are not contacted: the tasks that use
//! them raise their own alarms.

use std::sync::Arc;
use std::time::Duration;

use hydrascale_backups::{ArchiveBucket, Location};
use hydrascale_config::Config;
use hydrascale_findings::FindingCode;
use hydrascale_identity::oidc;
use hydrascale_raft::SealingKeys;
use hydrascale_runtime::chain;
use hydrascale_telemetry::check_exporter;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::{NextStart, Preflight};
use crate::extra_records;
use crate::pipes::refuse_pipe;
use crate::policy_file::{PolicyFile, has_policy};
use crate::relay::derp_sources;

/// Time limit for the optional files, so that a hanging file system does not block the start.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn check(next: &Arc<NextStart>, found: &mut Preflight) {
    check_policy(next, found).await;
    if timeout(TIMEOUT, check_files(next, found)).await.is_err() {
        let problem = format!("an optional file could not be read within {TIMEOUT:?}");
        found.warn(FindingCode::InputUnusable, problem);
    }
}

/// The file is optional only if a policy is stored: a tailnet without a policy allows all traffic.
async fn check_policy(next: &NextStart, found: &mut Preflight) {
    match PolicyFile::validate(&next.config, next.state.as_ref()).await {
        Ok(None) => {}
        Ok(Some(warning)) => found.advise(warning),
        Err(error) if next.may_have_policy() => {
            found.warn(FindingCode::PolicyFileInvalid, format!("not applied: {error}"));
        }
        Err(error) => found.fail(error),
    }
}

impl NextStart {
    /// If the state is unknown, [`PolicyFile::open_at_start`] decides.
    fn may_have_policy(&self) -> bool {
        self.state.as_deref().map_or(self.is_member, has_policy)
    }
}

async fn check_files(next: &Arc<NextStart>, found: &mut Preflight) {
    let config = &next.config;
    if let Some(problem) = extra_records::check(config).await {
        found.warn(FindingCode::DnsRecordsFileInvalid, problem);
    }
    let mut problems = derp_sources::check(config).await;
    for provider in &config.oidc.providers {
        if let Err(reason) = oidc::check_client_secret(provider).await {
            problems.push(format!("{}: {reason}", provider.block()));
        }
    }
    let shared = Arc::clone(next);
    problems
        .extend(spawn_blocking(move || check_blocking(&shared.config)).await.unwrap_or_default());
    for problem in problems {
        found.warn(FindingCode::InputUnusable, problem);
    }
}

fn check_blocking(config: &Config) -> Vec<String> {
    let mut problems = Vec::new();
    let rejoin_secret = config.cluster.rejoin_secret_file.as_deref();
    if let Some(Err(error)) = rejoin_secret.map(refuse_pipe) {
        problems.push(format!("cluster.rejoin_secret_file: {error}"));
    } else if let Some(Err(error)) = rejoin_secret.map(SealingKeys::read) {
        problems.push(format!("cluster.rejoin_secret_file: {}", chain(&error)));
    }
    let bucket = config.backup.as_ref().and_then(|backup| backup.bucket.as_ref());
    if let Some(Err(error)) = bucket.map(Location::bucket) {
        problems.push(format!("backup.url: {}", chain(&error)));
    }
    if let Some(error) = crate::archive::bucket(config).as_ref().and_then(ArchiveBucket::mistake) {
        problems.push(format!("archive.url: {}", chain(error)));
    }
    if let Some(Err(error)) = config.otlp.as_ref().map(check_exporter) {
        problems.push(error.to_string());
    }
    problems
}

//! Backup of a replica, loaded and compared with the state that the replica has in memory.

use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use data_encoding::HEXLOWER;
use hydrascale_invariants::check_stored;
use hydrascale_kit::{
    cluster::Replica,
    http::{self, Endpoint},
};
use hydrascale_raft::read_backup;
use hydrascale_state::State;
use reqwest::Method;
use serde_json::Value;
use tokio::time::sleep;

use crate::history::Fact;

const ANSWER_LIMIT: Duration = Duration::from_secs(30);
/// Attempts to get a backup and the digest with no change between them: nodes still go offline at
/// the end of a run. A real difference remains in every attempt.
const ATTEMPTS_MAX: usize = 30;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(500);

pub(super) async fn check(replica: &Replica) -> Fact {
    let describe = |error| format!("backup of replica {}: {error:#}", replica.name());
    Fact::Backup { problem: compare(replica).await.err().map(describe) }
}

/// Repeats failed requests and different digests. A violated invariant is final.
async fn compare(replica: &Replica) -> Result<()> {
    let mut problem = anyhow!("no attempt was made");
    for _ in 0..ATTEMPTS_MAX {
        problem = match backup_and_digest(replica).await {
            Ok((backup, digest)) => match checked_digest(&backup)? {
                loaded if loaded == digest => return Ok(()),
                loaded => {
                    anyhow!("its state has the digest {loaded}, and the replica has {digest}")
                }
            },
            Err(error) => error,
        };
        sleep(ATTEMPT_PAUSE).await;
    }
    Err(problem)
}

async fn backup_and_digest(replica: &Replica) -> Result<(Vec<u8>, String)> {
    let socket = Endpoint::Local(replica.socket());
    let request = socket.request(Method::GET, "/api/v1/cluster/backup", ANSWER_LIMIT)?;
    let backup = request.send().await?.error_for_status()?.bytes().await?;
    Ok((backup.into(), digest(replica).await?))
}

async fn digest(replica: &Replica) -> Result<String> {
    let answer = http::get_local(&replica.socket(), "/api/v1/cluster/digest", ANSWER_LIMIT).await?;
    match serde_json::from_str::<Value>(&answer.body)?["digest"].as_str() {
        Some(digest) => Ok(digest.to_owned()),
        None => bail!("no digest in {}", answer.body),
    }
}

/// Returns the digest of the state in a backup, if that state keeps the invariants.
fn checked_digest(backup: &[u8]) -> Result<String> {
    let mut rows = Vec::new();
    read_backup(backup, |row| {
        rows.push(row);
        Ok(())
    })?;
    let state = State::load(rows.iter().cloned())?;
    if let Some(violation) = check_stored(rows).first() {
        bail!("{violation}");
    }
    Ok(HEXLOWER.encode(&state.digest()))
}

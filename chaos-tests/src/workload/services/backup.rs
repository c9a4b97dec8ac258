//! Backup of a replica, loaded and compared with the state that the replica has in memory.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use data_encoding::HEXLOWER;
use hydrascale_core::state::State;
use hydrascale_invariants::check_stored;
use hydrascale_raft::read_backup;
use reqwest::Method;
use serde_json::Value;
use tokio::time::sleep;

use crate::{
    cluster::Replica,
    history::Fact,
    http::{self, Endpoint},
};

const ANSWER_LIMIT: Duration = Duration::from_secs(30);
/// Attempts to get a backup and the digest with no change between them: nodes still go offline at
/// the end of a run. A real difference remains in every attempt.
const ATTEMPTS_MAX: usize = 30;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(500);

pub(super) async fn check(replica: &Replica) -> Fact {
    let mut verified = attempt(replica).await;
    for _ in 1..ATTEMPTS_MAX {
        if verified.is_ok() {
            break;
        }
        sleep(ATTEMPT_PAUSE).await;
        verified = attempt(replica).await;
    }
    let describe = |error| format!("backup of replica {}: {error:#}", replica.name());
    Fact::Backup {
        problem: verified.err().map(describe),
    }
}

async fn attempt(replica: &Replica) -> Result<()> {
    let socket = Endpoint::Local(replica.socket());
    let request = socket.request(Method::GET, "/api/v1/cluster/backup", ANSWER_LIMIT)?;
    let backup = request.send().await?.error_for_status()?.bytes().await?;
    verify(&backup, &digest(replica).await?)
}

async fn digest(replica: &Replica) -> Result<String> {
    let answer = http::get_local(&replica.socket(), "/api/v1/cluster/digest", ANSWER_LIMIT).await?;
    match serde_json::from_str::<Value>(&answer.body)?["digest"].as_str() {
        Some(digest) => Ok(digest.to_owned()),
        None => bail!("no digest in {}", answer.body),
    }
}

fn verify(backup: &[u8], digest: &str) -> Result<()> {
    let mut rows = Vec::new();
    read_backup(backup, |row| {
        rows.push(row);
        Ok(())
    })?;
    let state = State::load(rows.iter().cloned())?;
    if let Some(violation) = check_stored(rows).first() {
        bail!("{violation}");
    }
    let loaded = HEXLOWER.encode(&state.digest());
    ensure!(
        loaded == digest,
        "its state has the digest {loaded}, and the replica has {digest}"
    );
    Ok(())
}

//! `cluster convert`, which makes a data directory below the supported feature levels readable.
//!
//! A replica cannot raise the level alone, and this version cannot run at the old one. So the data
//! becomes a new cluster, as in a recovery, and the other replicas join that one.

use anyhow::{anyhow, bail};
use hydrascale_cli::{Context, Count, Value};
use hydrascale_cluster::Machine;
use hydrascale_cluster::backup::SavedState;
use hydrascale_raft::{
    Cause, ContactResult, FEATURE_LEVELS, Loss, RecoverError, Replica, ReplicaConfig, StateVersion,
};
use hydrascale_server::raft_config;
use tokio::task::spawn_blocking;

use super::super::data_owner::check_data_owner;
use super::recover::{NewClusterArgs, finish, kept_version, named, report};

const ADVICE: &str = "Never start the other replicas on their old data again: version 0.1.0 would \
                      go on serving it. Changes that only their logs have are missing here, \
                      including revocations";

pub(super) async fn convert(
    args: NewClusterArgs,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let config = context.config()?;
    check_data_owner(&config.cluster.data_dir)?;
    let mut raft = raft_config(&config.cluster)?;
    raft.is_drill = args.drill.drill;
    if hydrascale_raft::is_recovery_interrupted(&raft)? {
        context.out.note("completing an interrupted conversion of this data directory");
        return finish(raft, None, args.new_keys, None, ADVICE, context).await;
    }
    if let Some(level) = stored_level(&raft).await?.filter(|level| *level >= FEATURE_LEVELS.min) {
        let dir = raft.data_dir.display().to_string();
        let sentence =
            format!("The data in {dir} has feature level {level} and needs no conversion");
        return context.out.result(&sentence, &Value::object(&[("dataDir", &dir)]));
    }
    let Some(kept) = choose_log(&raft, context).await? else { return Ok(()) };
    let search = Box::pin(args.revocations.for_recovery(&kept, &config, &raft, context));
    let later = Some(search.await?).filter(|found| found.carry_over.is_some());
    args.drill.check(&config, Vec::new()).await?;
    finish(raft, None, args.new_keys, later, ADVICE, context).await
}

async fn stored_level(raft: &ReplicaConfig) -> anyhow::Result<Option<u32>> {
    let dir = raft.data_dir.clone();
    let stored = spawn_blocking(move || Replica::peek(&dir, &Machine::new())).await?;
    let unreadable =
        |cause: Cause| anyhow!(cause).context(format!("cannot read {}", raft.data_dir.display()));
    Ok(stored.map_err(unreadable)?.feature_level)
}

/// Returns the end of this replica's log; `None` if the operator prefers another replica.
async fn choose_log(
    raft: &ReplicaConfig,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<Option<StateVersion>> {
    let progress = context.out.progress();
    let asking = Box::pin(hydrascale_raft::examine(raft, None));
    let loss = match progress.run("contacting the other replicas", &Count::default(), asking).await
    {
        Err(RecoverError::Alone { .. }) => {
            let own = raft.clone();
            let reading = spawn_blocking(move || SavedState::of_data_dir(&own, &own.data_dir));
            return Ok(Some(reading.await??.version));
        }
        examined => examined?,
    };
    context.out.note(&report(&loss, None, None));
    check_all_stopped(&loss)?;
    context.out.note(&format!(
        "This log ends at term {}, index {}. Convert only one replica: the one with the highest \
         term, and among those the highest index. Of equal logs, any will do. To compare them, run \
         this command on each replica and answer no.",
        loss.last_term, loss.last_index
    ));
    let question = "Convert this replica?";
    let is_newest = context.confirm(question, "Data directory not converted")?;
    Ok(is_newest.then(|| kept_version(loss, None)))
}

/// A member that runs could continue the old cluster, or accept changes that this log lacks.
fn check_all_stopped(loss: &Loss) -> anyhow::Result<()> {
    let running = loss
        .others
        .iter()
        .filter(|other| !matches!(other.contact, ContactResult::NoConnection { .. }));
    let names = Vec::from_iter(running.map(named));
    if !names.is_empty() {
        bail!(
            "a process accepts connections at the address of {}: stop all replicas first. If \
             another replica is already converted or upgraded, move this data directory aside and \
             join that cluster instead",
            names.join(" and of ")
        );
    }
    Ok(())
}

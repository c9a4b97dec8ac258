//! `cluster recover --unsafe`, which creates a new cluster from the data of one stopped replica.

use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use anyhow::bail;
use clap::Args;
use hydrascale_cli::{Context, Count, Value};
use hydrascale_cluster::backup::{SavedState, abandoned_changes, sealing_key_of};
use hydrascale_cluster::{Machine, Successor};
use hydrascale_raft::{
    ContactResult, Loss, LostMember, RecoverError, Recovered, ReplicaConfig, StateMachine,
    StateVersion, UnfinishedEntry,
};
use hydrascale_server::{raft_config, read_successor};
use hydrascale_types::Timestamp;
use tokio::task::spawn_blocking;

use super::super::args::DrillArgs;
use super::super::backup::revocations::{RevocationArgs, Revocations, describe};
use super::super::data_owner::check_data_owner;
use super::super::new_keys::{NewKeysArgs, print_instructions};
use super::super::sealing::check_sealing_key;

/// File in the data directory that lists the changes that a conversion could not apply.
const REFUSED_FILE: &str = "refused-changes.txt";

#[derive(Debug, Args)]
pub(crate) struct RecoverArgs {
    /// Accept that changes stored only on the lost replicas may be lost
    #[arg(long = "unsafe", required = true)]
    acknowledged: bool,
    /// Keep only the log entries before this index, after replicas stopped because they cannot
    /// apply that entry
    #[arg(long, value_name = "INDEX")]
    before_index: Option<u64>,
    #[command(flatten)]
    new: NewClusterArgs,
}

/// Arguments of the commands that create a cluster from a data directory.
#[derive(Debug, Args)]
pub(crate) struct NewClusterArgs {
    #[command(flatten)]
    pub(super) drill: DrillArgs,
    #[command(flatten)]
    pub(super) revocations: RevocationArgs,
    #[command(flatten)]
    pub(super) new_keys: NewKeysArgs,
}

pub(super) async fn recover(
    args: RecoverArgs,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let config = context.config()?;
    check_data_owner(&config.cluster.data_dir)?;
    let mut raft = raft_config(&config.cluster)?;
    raft.is_drill = args.new.drill.drill;
    if args.before_index.is_none()
        && let Some(entry) = UnfinishedEntry::read(&raft.data_dir)
    {
        context.out.note(&format!(
            "this replica has not finished applying {entry}, and the recovery applies it again \
             unless you add `--before-index {}`",
            entry.index
        ));
    }
    let mut later = None;
    if hydrascale_raft::is_recovery_interrupted(&raft)? {
        context.out.note("completing an interrupted recovery of this data directory");
    } else {
        let progress = context.out.progress();
        let asking = Box::pin(hydrascale_raft::examine(&raft, args.before_index));
        let examined =
            progress.run("contacting the other replicas", &Count::default(), asking).await;
        // A single replica has no quorum to lose, but it can lose its sealing key.
        let is_alone = matches!(examined, Err(RecoverError::Alone { .. }));
        let kept = if is_alone && args.new.new_keys.generate_new_keys {
            let own = raft.clone();
            spawn_blocking(move || SavedState::of_data_dir(&own, &own.data_dir)).await??.version
        } else {
            let loss = examined?;
            let successor = read_successor(&raft.data_dir, &loss.cluster_id);
            context.out.note(&report(&loss, args.before_index, successor.as_ref()));
            if let Some(first) = args.before_index {
                list_abandoned(raft.clone(), first, context).await?;
            }
            check_no_member_running(&loss.others)?;
            kept_version(loss, args.before_index)
        };
        let search = Box::pin(args.new.revocations.for_recovery(&kept, &config, &raft, context));
        later = Some(search.await?).filter(|found| found.carry_over.is_some());
        // The cluster may have other members than this replica knows.
        args.new.drill.check(&config, Vec::new()).await?;
        let question = match args.before_index {
            Some(_) => "Abandon these entries and the other replicas?",
            None if args.new.new_keys.generate_new_keys => {
                "Replace the lost keys, and abandon any other replicas with their newer changes?"
            }
            None => "Abandon the unreachable replicas and all changes that only they have?",
        };
        if !context.confirm(question, "Replica not recovered")? {
            return Ok(());
        }
    }
    let advice = "Replicas of the old cluster stop serving once they reach this one, but keep them \
                  stopped if you can";
    finish(raft, args.before_index, args.new.new_keys, later, advice, context).await
}

async fn list_abandoned(
    raft: ReplicaConfig,
    first: u64,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    for line in spawn_blocking(move || abandoned_changes(&raft, first)).await?? {
        context.out.note(&format!("  {line}"));
    }
    Ok(())
}

/// Returns the position up to which a recovery keeps the log.
pub(super) fn kept_version(loss: Loss, before: Option<u64>) -> StateVersion {
    let index = before.map_or(loss.last_index, |index| index.saturating_sub(1));
    StateVersion { cluster_id: loss.cluster_id, index, now_ms: loss.last_change_ms }
}

/// Creates the new cluster. `advice` tells the operator what to do about the old one.
pub(super) async fn finish(
    mut raft: ReplicaConfig,
    before: Option<u64>,
    keys: NewKeysArgs,
    later: Option<Revocations>,
    advice: &str,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let dir = raft.data_dir.display().to_string();
    let refused_file = raft.data_dir.join(REFUSED_FILE);
    let new_keys = keys.generate(&raft)?;
    raft.restored_level_min = later.as_ref().map_or(0, |found| found.level);
    let carry_over = later.as_ref().and_then(|found| found.carry_over.clone());
    let machine =
        Arc::new(Machine::new().with_new_keys(new_keys.clone()).with_carry_over(carry_over));
    let filled = Arc::clone(&machine);
    let progress = context.out.progress();
    let recovering = progress
        .run_blocking("recovering", move |_| recover_readable(&raft, &filled, before, keys));
    let Recovered { cluster_id, replica, kept } = recovering.await??;
    print_instructions(new_keys.as_ref(), &machine, context);
    if let Ok(refused) = fs::read_to_string(&refused_file) {
        context.out.note(&format!(
            "warning: these changes at the end of the log were refused, as {} also lists. Repeat \
             those that you need:\n{}",
            refused_file.display(),
            refused.trim_end()
        ));
    }
    if let Some(found) = later {
        context.out.note(describe(&found.summary()).trim_end());
    }
    let replica = replica.to_string();
    let kept = kept.display().to_string();
    let limit = before.map(|index| format!(" before index {index}")).unwrap_or_default();
    let sentence = format!(
        "Created cluster {cluster_id} in {dir}, with all entries of the \
         log{limit}. The old store is in {kept}: delete it once you have checked that no data is \
         missing. Start the replica with `serve`, then join the other replicas with new data \
         directories. {advice}"
    );
    let members = [
        ("clusterId", cluster_id.as_str()),
        ("replicaId", replica.as_str()),
        ("dataDir", dir.as_str()),
        ("kept", kept.as_str()),
    ];
    context.out.result(&sentence, &Value::object(&members))
}

/// Recovers the replica, unless its secrets can neither be unsealed nor replaced.
fn recover_readable(
    raft: &ReplicaConfig,
    filled: &Arc<Machine>,
    before: Option<u64>,
    keys: NewKeysArgs,
) -> Result<Recovered, RecoverError> {
    let machine: Arc<dyn StateMachine> = filled.clone();
    hydrascale_raft::recover(raft, &machine, before, || {
        let key = sealing_key_of(&filled.state()).filter(|_| !keys.generate_new_keys);
        check_sealing_key(key, &raft.keyring.keys(), "recover")?;
        Ok(store_refused(&raft.data_dir, &filled.refused_by_conversion())?)
    })
}

/// Stores the list before the new store takes its place, so that an interruption does not lose it.
fn store_refused(data_dir: &Path, changes: &[String]) -> io::Result<()> {
    let path = data_dir.join(REFUSED_FILE);
    if changes.is_empty() {
        return if path.try_exists()? { fs::remove_file(path) } else { Ok(()) };
    }
    let mut file = fs::File::create(path)?;
    changes.iter().try_for_each(|change| writeln!(file, "{change}"))?;
    file.sync_all()
}

/// Returns an error if another member is running or may be: it could continue the old cluster or
/// have newer data.
fn check_no_member_running(others: &[LostMember]) -> anyhow::Result<()> {
    let mut answering = Vec::new();
    let mut unclear = Vec::new();
    for other in others {
        match &other.contact {
            ContactResult::NoConnection { .. } => {}
            ContactResult::Member => answering.push(named(other)),
            ContactResult::Unknown { reason } => {
                unclear.push(format!("{} ({reason})", named(other)))
            }
        }
    }
    if !answering.is_empty() {
        bail!(
            "{} is still running: if a majority of the voters is alive, replace the dead ones \
             with `cluster replace`; otherwise stop all replicas, recover the one with the newest \
             log, and join the others to it with new data directories, keeping the old ones",
            answering.join(" and ")
        );
    }
    if !unclear.is_empty() {
        bail!(
            "an unknown process accepts connections at the address of {}: if it is that replica, \
             stop it permanently; if that replica was recovered or restored before, join this one \
             to it with a new data directory instead; if it is another program, make the \
             address unreachable from this host; then try again",
            unclear.join(" and of ")
        );
    }
    Ok(())
}

pub(super) fn named(member: &LostMember) -> String {
    format!("replica {} ({})", member.name, member.addr)
}

pub(super) fn report(loss: &Loss, before: Option<u64>, successor: Option<&Successor>) -> String {
    let mut lines = vec![format!("Replica {} of cluster {}", loss.replica, loss.cluster_id)];
    for other in &loss.others {
        let vote = if other.voter { "voter" } else { "non-voting" };
        let answer = match &other.contact {
            ContactResult::NoConnection { reason } => format!("no answer ({reason})"),
            ContactResult::Member => "RUNNING".to_owned(),
            ContactResult::Unknown { .. } => "UNKNOWN PROCESS AT THIS ADDRESS".to_owned(),
        };
        lines.push(format!("  {}, {vote}: {answer}", named(other)));
    }
    let leader = loss.leader.map_or_else(
        || "last leader unknown".to_owned(),
        |(leader, term)| match loss.others.iter().find(|other| other.id == leader) {
            Some(other) => format!("last leader: replica {} in term {term}", other.name),
            None => format!("last leader: replica {leader} in term {term}"),
        },
    );
    lines.push(format!(
        "  applied up to log index {}, known to be committed up to {}, log ends at {} (term {}); \
         {leader}",
        loss.applied_index, loss.committed_index, loss.last_index, loss.last_term,
    ));
    lines.extend(successor.map(describe_successor));
    if let Some(index) = before {
        let last = loss.last_index;
        lines.push(format!(
            "The log entries {index} to {last} are not applied; repeat any revocations among them"
        ));
        return lines.join("\n");
    }
    let open = loss.last_index.saturating_sub(loss.committed_index);
    if open > 0 {
        let entries = if open == 1 { "entry".to_owned() } else { format!("{open} entries") };
        lines.push(format!(
            "  the last {entries} may never have been acknowledged to a client, but will be \
             applied anyway"
        ));
    }
    // The log of a cluster that has yielded still grows, so its last time would mislead.
    if successor.is_none() {
        lines.push(format!(
            "Possibly missing: changes after log index {}, made after {}, that other replicas \
             acknowledged",
            loss.last_index,
            Timestamp::from_unix_ms(loss.last_change_ms),
        ));
    }
    lines.join("\n")
}

fn describe_successor(successor: &Successor) -> String {
    let since = successor.parted_at.map(|at| format!(" after {at}")).unwrap_or_default();
    format!(
        "WARNING: this replica was superseded by cluster {}, and lacks all changes made \
         there{since}. Keys and nodes that were revoked there may work again. If you have a data \
         directory or a backup of that cluster, recover or restore that instead",
        successor.cluster_id
    )
}

#[cfg(test)]
mod tests {
    use hydrascale_raft::ReplicaId;

    use super::*;

    fn loss(contact: ContactResult) -> Loss {
        Loss {
            cluster_id: "c".to_owned(),
            replica: ReplicaId(1),
            others: vec![LostMember {
                id: ReplicaId(5),
                name: "b".to_owned(),
                addr: "b:7443".to_owned(),
                voter: true,
                contact,
            }],
            applied_index: 10,
            committed_index: 10,
            last_index: 12,
            last_term: 3,
            last_change_ms: 0,
            leader: Some((ReplicaId(5), 3)),
        }
    }

    fn silent() -> ContactResult {
        ContactResult::NoConnection { reason: "Connection refused".to_owned() }
    }

    #[test]
    fn the_report_names_what_may_be_missing() {
        let text = report(&loss(silent()), None, None);
        for part in [
            "replica b (b:7443), voter: no answer (Connection refused)",
            "log ends at 12 (term 3); last leader: replica b in term 3",
            "the last 2 entries may never have been acknowledged",
            "after log index 12, made after 1970-01-01T00:00:00Z",
        ] {
            assert!(text.contains(part), "{text}");
        }
    }

    #[test]
    fn the_report_on_a_replica_that_has_yielded_names_the_newer_cluster() {
        let parted_at = Some(Timestamp::from_unix_ms(60_000));
        let successor = Successor { cluster_id: "newer".to_owned(), parted_at };
        let text = report(&loss(silent()), None, Some(&successor));
        assert!(text.contains("was superseded by cluster newer"), "{text}");
        assert!(text.contains("made there after 1970-01-01T00:01:00Z"), "{text}");
        assert!(!text.contains("Possibly missing"), "{text}");
    }

    #[test]
    fn recovery_is_refused_while_another_process_answers() {
        check_no_member_running(&loss(silent()).others).unwrap();
        let refusal = |contact| {
            let refused = check_no_member_running(&loss(contact).others);
            refused.unwrap_err().to_string()
        };
        let answers = refusal(ContactResult::Member);
        assert!(answers.starts_with("replica b (b:7443) is still running"), "{answers}");
        let stranger = refusal(ContactResult::Unknown { reason: "another certificate".to_owned() });
        for part in
            ["at the address of replica b (b:7443) (another certificate)", "stop it permanently"]
        {
            assert!(stranger.contains(part), "{stranger}");
        }
    }
}

//! Checks of the replicas: continuously, after faults, and of their backups.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use hydrascale_cluster::Machine;
use hydrascale_proto::state::v1 as pb;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_raft::simulation::is_name_recorded;
use hydrascale_raft::{ReplicaConfig, StateMachine, read_backup, restore};
use hydrascale_runtime::chain;
use hydrascale_types::ReplicaId;
use tokio::time::sleep;

use super::process::{CLOCK_MS, Running};
use super::replicas::{Keep, Replicas};
use super::world::{choose, count, millis, passed, violation};

/// Time in which the cluster must work again after the last fault.
const RECOVERY: Duration = Duration::from_secs(15);
/// Interval at which a condition is checked again.
const POLL: Duration = Duration::from_millis(50);

/// Checks that no replica goes back or stops, and restarts those whose power has failed.
pub(super) async fn watch(replicas: Arc<Replicas>) {
    // One term may have several leaders: openraft orders votes by term and replica.
    let mut leaders = BTreeSet::new();
    let mut progress = BTreeMap::new();
    loop {
        for one in replicas.all_running() {
            let id = one.replica.id().0;
            let now = one.inspect();
            if one.power.has_failed() {
                count("power failures during the install of a snapshot");
                replicas.crash(id, Keep::draw());
                replicas.start(id);
                continue;
            }
            if let Some(fatal) = now.fatal.as_deref().or_else(|| one.replica.halted()) {
                violation(format!("no fatal: replica {id} stopped: {fatal}"));
            }
            if now.leads_in.is_some_and(|term| leaders.insert((term, id))) {
                count("leaders");
            }
            let start = (id, one.replica.incarnation());
            let now = (now.committed, now.applied);
            let before = progress.insert(start, now).unwrap_or_default();
            if now.0 < before.0 || now.1 < before.1 {
                violation(format!(
                    "no way back: committed and applied index of replica {id} went from {before:?} \
                     to {now:?}"
                ));
            }
        }
        sleep(Duration::from_millis(20)).await;
    }
}

/// Checks that every replica runs, writes, is announced as alive, and is a member under the name
/// with which it was started.
pub(super) async fn recover(replicas: &Replicas) {
    let deadline = passed() + RECOVERY;
    for id in replicas.ids() {
        while let Err(lack) = replicas.ask(id, serves).await.unwrap_or(Err("is down")) {
            if passed() > deadline {
                return violation(format!(
                    "progress: replica {id} {lack} {RECOVERY:?} after the last fault; {}",
                    describe(replicas)
                ));
            }
            sleep(POLL).await;
        }
    }
}

async fn serves(one: Running) -> Result<(), &'static str> {
    let require = |holds: bool, lack| holds.then_some(()).ok_or(lack);
    let state = one.cluster.state();
    let row = state
        .replica(ReplicaId(one.replica.id().0))
        .filter(|row| row.incarnation == one.replica.incarnation());
    require(row.is_some_and(|row| row.down_since.is_none()), "is not announced")?;
    require(is_name_recorded(&one.replica), "has an old name")?;
    require(one.cluster.has_caught_up(), "has not caught up")?;
    let written = one.cluster.propose(Op::Tick(pb::Tick {})).await;
    require(written.is_ok(), "cannot write")
}

/// Returns the role and the position of each running replica.
pub(super) fn describe(replicas: &Replicas) -> String {
    let describe = |one: &Running| {
        let status = one.replica.status().borrow().clone();
        let (id, role, applied) = (status.replica_id, status.role, status.applied_index);
        let (leader, term, last) = (status.leader, status.term, status.last_log_index);
        format!("{id}: {role:?}, leader {leader:?}, term {term}, log {last}, applied {applied}")
    };
    let all: Vec<String> = replicas.all_running().iter().map(describe).collect();
    all.join("; ")
}

/// Takes backups of any replica at any time, and compares each with the ledger.
pub(super) async fn take_backups(replicas: Arc<Replicas>) {
    loop {
        sleep(millis(0..8_000)).await;
        let id = choose(&replicas.ids()).unwrap_or_default();
        // A replica that installs a snapshot gives no backup.
        if let Ok(backup) = replicas.with(id, |host| host.disk.backup(CLOCK_MS)) {
            check_backup(&replicas, &backup);
        }
    }
}

fn check_backup(replicas: &Replicas, backup: &[u8]) {
    let mut rows = Vec::new();
    let machine = Machine::new();
    let read = read_backup(backup, |row| {
        rows.push(Ok(row));
        Ok(())
    });
    let index = read.expect("a new backup can be read").index;
    let loaded = machine.load(index, &mut rows.into_iter());
    count("backups compared");
    if loaded.is_err() || machine.state() != replicas.ledger.lock().state_at(index) {
        violation(format!("backup: it differs from the state at {index}"));
    }
}

/// Restores a backup into RocksDB in `dir`, and compares the state with the ledger.
pub(super) fn check_restore(replicas: &Replicas, dir: &Path) {
    let backup = replicas.with(1, |host| host.disk.backup(CLOCK_MS));
    let Ok(backup) = backup else { return };
    let machine = Machine::new();
    let config = ReplicaConfig::new(dir.join("restored"), "restored", "restored:1");
    // RocksDB needs the real clocks, which another thread has.
    let restoring = || restore(&config, backup.as_slice(), &machine);
    let restored = std::thread::scope(|scope| scope.spawn(restoring).join());
    match restored.expect("a restore does not panic") {
        Ok(done) if machine.state() == replicas.ledger.lock().state_at(done.backup.index) => {
            count("backups restored");
        }
        Ok(_) => violation("backup: the restored state differs".to_owned()),
        Err(error) => violation(format!("backup: cannot restore it: {}", chain(&error))),
    }
}

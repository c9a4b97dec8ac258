//! Restores of additional tailnets.

use std::collections::BTreeMap;
use std::time::Duration;

use hydrascale_machine::RowWrite;
use hydrascale_state::{State, Undelete};

use super::*;

/// Returns a cluster in which `acme` has two nodes, and the ID of the second.
fn with_nodes() -> (Cluster, u64) {
    let mut cluster = Cluster::new();
    cluster.ok(ACME, op::create_user("bob"));
    cluster.log_in(11).unwrap();
    let node = cluster.log_in(12).unwrap();
    (cluster, node)
}

fn acme_of(tailnets: &Tailnets) -> State {
    State::clone(tailnets.get(ACME).unwrap())
}

#[test]
fn a_removed_tailnet_stays_closed_until_its_rows_are_back() {
    let (mut cluster, node) = with_nodes();
    let backup = acme_of(&cluster.tailnets);
    cluster.ok(FIRST, v1::DeleteTailnet { id: ACME.0, force: true });
    let recreation = cluster.tailnets.recreation_of(&backup).unwrap();
    cluster.ok(FIRST, recreation);
    let first = cluster.tailnets.first().digest();
    let now = cluster.now;
    let plan = cluster.tailnets.plan_restore(&backup, now, &Undelete::default(), now).unwrap();
    let (parts, commit) = plan.commands(1);
    for part in parts {
        cluster.ok(ACME, part);
    }
    cluster.ok(ACME, commit);
    assert!(acme_of(&cluster.tailnets).is_closed());
    assert_eq!(cluster.tailnets.first().digest(), first);
    cluster.update(v1::UpdateTailnet { undelete: true, ..Default::default() });
    assert_eq!(acme_of(&cluster.tailnets).nodes().filter(|node| node.is_authorized()).count(), 2);
    assert!(cluster.log_in(13).unwrap() > node + 10_000);
}

#[test]
fn a_restore_does_not_exceed_the_live_quota() {
    let (mut cluster, node) = with_nodes();
    let backup = acme_of(&cluster.tailnets);
    cluster.ok(ACME, op::delete_node(node));
    cluster.set_quota(Quota::Nodes, 1).unwrap();
    let now = cluster.now;
    let undelete = format!("node:{node}").parse().unwrap();
    let plan = cluster.tailnets.plan_restore(&backup, now, &undelete, now);
    assert_eq!(plan.map(drop).unwrap_err().reason, "quota_exceeded");
}

#[test]
fn a_tailnet_that_was_removed_after_the_backup_is_closed_in_the_new_cluster() {
    let (mut cluster, _) = with_nodes();
    let mut restored = cluster.tailnets.clone();
    cluster.ok(FIRST, v1::DeleteTailnet { id: ACME.0, force: true });
    let all = "tailnets".parse().unwrap();
    let (_, report) = restored.carry_revocations(&cluster.tailnets, &all, cluster.now);
    assert_eq!(report.revocations, ["tailnet 2 (acme): deleted"]);
    assert!(acme_of(&restored).nodes().all(|node| !node.is_authorized()));
}

#[test]
fn a_tailnet_that_is_deleted_and_comes_back_keeps_its_history_and_its_records() {
    let (mut cluster, _) = with_nodes();
    let (then, before) = (cluster.now, acme_of(&cluster.tailnets));
    cluster.now = then.saturating_add(Duration::from_secs(1));
    cluster.ok(FIRST, v1::DeleteTailnet { id: ACME.0, force: false });
    let closed = cluster.now;
    cluster.now = closed.saturating_add(Duration::from_secs(1));
    cluster.update(v1::UpdateTailnet { undelete: true, ..Default::default() });

    let state = acme_of(&cluster.tailnets);
    let authorized = |at| {
        state.replay(at, at).unwrap().state().nodes().filter(|node| node.is_authorized()).count()
    };
    assert_eq!([then, closed, cluster.now].map(authorized), [2, 0, 2]);
    assert_eq!(state.audit_log(), before.audit_log());
}

#[test]
fn a_removed_tailnet_reuses_no_audit_id_even_after_earlier_restores() {
    let (mut cluster, _) = with_nodes();
    let (backup, day) = (acme_of(&cluster.tailnets), Duration::from_hours(24));
    for _ in 0..2 {
        let mut rows =
            BTreeMap::from_iter(cluster.tailnets.rows().map(|row| (row.key.clone(), row)));
        for write in cluster.tailnets.prepare_new_cluster(cluster.now, day) {
            let RowWrite::Put(row) = write else { panic!("{write:?}") };
            rows.insert(row.key.clone(), row);
        }
        cluster.tailnets = Tailnets::load(rows.into_values()).unwrap();
        let used = acme_of(&cluster.tailnets).audit_log().last_id();
        cluster.now = cluster.now.saturating_add(day + Duration::from_mins(1));

        cluster.ok(FIRST, v1::DeleteTailnet { id: ACME.0, force: true });
        cluster.ok(FIRST, cluster.tailnets.recreation_of(&backup).unwrap());
        let state = acme_of(&cluster.tailnets);
        assert!(state.audit_log().after(0).next().unwrap().id > used);
        assert_eq!(state.access_history().since(), Some(cluster.now));
    }
}

use std::collections::BTreeMap;

use hydrascale_machine::{Row, RowWrite};
use hydrascale_state::testing::{auth_key, large_router};

use super::*;

#[test]
fn a_large_tailnet_disappears_at_once_and_its_rows_follow_across_restarts() {
    let mut cluster = Cluster::new();
    let neighbour = TailnetId(cluster.ok(FIRST, create("later", "later.example.com")));
    let user = cluster.ok(ACME, op::create_user("bob"));
    cluster.ok(ACME, auth_key("bob", user));
    for device in 1..=16 {
        let [register, _] = large_router(device, "bob", 3800);
        cluster.ok(ACME, register);
    }
    let ctx = ApplyContext { index: 100, now: cluster.now, level: cluster.level };
    let mut tailnets = cluster.tailnets;
    let mut stored = BTreeMap::from_iter(tailnets.rows().map(|row| (row.key, row.value)));
    let mut next = Some((FIRST, Op::from(v1::DeleteTailnet { id: ACME.0, force: true })));
    let mut entries = 0;
    while let Some((id, op)) = next {
        for write in tailnets.apply(&ctx, id, &Command { op: Some(op) }).unwrap().writes {
            match write {
                RowWrite::Put(row) => stored.insert(row.key, row.value),
                RowWrite::Delete(key) => stored.remove(&key),
            };
        }
        assert!(tailnets.get(ACME).is_none() && tailnets.get(neighbour).is_some());
        let rows =
            Vec::from_iter(stored.clone().into_iter().map(|(key, value)| Row { key, value }));
        assert!(tailnets.rows().eq(rows.clone()));
        tailnets = Tailnets::load(rows).unwrap();
        next = tailnets.due(ctx.now).next().map(|id| (id, op::tick()));
        entries += 1;
    }
    assert_eq!(entries, 3);
    assert!(!stored.keys().any(|key| key.starts_with(&[0xff, 0, 0, 0, 0, 0, 0, 0, 2])));
}

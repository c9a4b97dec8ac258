//! Tests of the ids of new replicas.

use super::*;

/// Returns the records of a new cluster with the unused join tokens `t`, `u` and `v`.
fn with_tokens() -> ClusterRecords {
    let mut records = ClusterRecords::default();
    result(records.apply(10, 0, &init("a")).1).unwrap();
    for id in ["t", "u", "v"] {
        result(records.apply(11, 0, &create_op(id, HOUR_MS)).1).unwrap();
    }
    records
}

fn join(records: &mut ClusterRecords, index: u64, token: &str, key: &str) -> Result<u64, String> {
    result(records.apply(index, 0, &use_op(token, b"hash", key)).1)
}

#[test]
fn replica_ids_are_counted_and_never_reused() {
    let mut records = with_tokens();
    assert_eq!(join(&mut records, 20, "t", "key a"), Ok(2));
    assert_eq!(join(&mut records, 30, "u", "key b"), Ok(3));
    result(records.apply(40, 0, &remove(3)).1).unwrap();
    assert_eq!(join(&mut records, 50, "v", "key c"), Ok(4));
}

#[test]
fn a_joiner_that_repeats_its_join_with_another_token_uses_no_second_id() {
    let mut records = with_tokens();
    assert_eq!(join(&mut records, 20, "t", "key a"), Ok(2));
    assert_eq!(join(&mut records, 30, "u", "key a"), Ok(2));
    assert_eq!(join(&mut records, 40, "v", "key b"), Ok(3));
    // An id that was removed meanwhile stays removed.
    let mut records = with_tokens();
    assert_eq!(join(&mut records, 20, "t", "key a"), Ok(2));
    result(records.apply(30, 0, &remove(2)).1).unwrap();
    assert_eq!(join(&mut records, 40, "u", "key a"), Ok(3));
}

//! Tests of the cluster's records.

mod authority;
mod ids;
mod repairs;

use hydrascale_peer_proto::raft::v1::{RaiseLevel, RemoveReplica, ReplaceReplica, SetVoting};

use super::*;

const HOUR_MS: i64 = 3_600_000;

#[test]
fn a_token_admits_one_replica() {
    let mut records = with_token();
    assert_eq!(use_token(&mut records, 42, 0, "key a"), Ok(42));
    assert_eq!(
        use_token(&mut records, 43, 0, "key b"),
        Err("join token t was already used by replica 42".to_owned())
    );
}

#[test]
fn a_token_admits_no_new_replica_while_the_application_stops_it() {
    let mut records = with_token();
    let mut join = |is_stopped: bool| {
        let op = use_op("t", b"hash", "key");
        result(records.apply_unless(42, 0, &op, |id| id == "t" && is_stopped).1)
    };
    let refusal = join(true).unwrap_err();
    assert!(refusal.contains("a user who is suspended"), "{refusal}");
    assert_eq!(join(false), Ok(42));
    assert_eq!(join(true), Ok(42), "the admitted replica asks again");
}

#[test]
fn a_token_from_before_the_time_was_set_back_admits_no_replica() {
    let mut records = with_token();
    assert_eq!(records.revoke_unused_tokens().len(), 1);
    assert!(use_token(&mut records, 42, 0, "key").is_err());
}

#[test]
fn the_same_joiner_asking_again_gets_the_same_id() {
    let mut records = with_token();
    assert_eq!(use_token(&mut records, 42, 0, "key a"), Ok(42));
    assert_eq!(use_token(&mut records, 50, 2 * HOUR_MS, "key a"), Ok(42));
}

#[test]
fn expired_revoked_unknown_and_wrong_tokens_are_told_apart() {
    let mut records = with_token();
    assert_eq!(
        use_token(&mut records, 42, HOUR_MS, "key"),
        Err("join token t has expired".to_owned())
    );
    let wrong = use_op("t", b"wrong", "key");
    assert_eq!(
        result(records.apply(9, 0, &wrong).1),
        Err("the secret of join token t is wrong".to_owned())
    );
    let unknown = use_op("u", b"hash", "key");
    assert_eq!(result(records.apply(9, 0, &unknown).1), Err("join token u is unknown".to_owned()));
    let revoke = admin(admin::Op::RevokeJoinToken(RevokeJoinToken { id: "t".to_owned() }));
    assert_eq!(result(records.apply(9, 0, &revoke).1), Ok(0));
    assert_eq!(use_token(&mut records, 42, 0, "key"), Err("join token t was revoked".to_owned()));
}

#[test]
fn a_second_init_of_another_cluster_is_refused_and_the_same_one_is_done() {
    let mut records = ClusterRecords::default();
    assert_eq!(result(records.apply(1, 0, &init("a")).1), Ok(0));
    assert_eq!(result(records.apply(2, 0, &init("a")).1), Ok(0));
    assert_eq!(
        result(records.apply(3, 0, &init("b")).1),
        Err("this is already cluster a".to_owned())
    );
}

#[test]
fn records_loaded_from_their_rows_equal_those_that_wrote_them() {
    let mut records = ClusterRecords::default();
    let mut rows = BTreeMap::new();
    let create = create_op("t", HOUR_MS);
    let remove = remove(7);
    let ops = [
        init("a"),
        create,
        use_op("t", b"hash", "key"),
        remove,
        voting(4, false),
        voting(5, false),
        voting(5, true),
        replace(4, 6),
        raise(5),
    ];
    for (index, op) in (1..).zip(&ops) {
        for write in records.apply(index, 0, op).0 {
            store(&mut rows, write);
        }
    }
    let stored = rows.into_iter().map(|(key, value)| Row { key, value });
    let loaded = ClusterRecords::load(stored).unwrap();
    assert_eq!(loaded.cluster(), records.cluster());
    assert_eq!(loaded.tokens, records.tokens);
    assert_eq!(loaded.tokens["t"].r#use.as_ref().unwrap().replica_id, 2);
    assert!(loaded.is_removed(7) && !loaded.is_removed(3));
    assert_eq!(Vec::from_iter(loaded.non_voting.keys()), [&4, &6]);
    assert_eq!(loaded.replacements().collect::<Vec<_>>(), [(4, 6)]);
    assert_eq!(loaded.level(), 5);
}

#[test]
fn the_level_is_that_of_the_first_replica_and_only_rises() {
    let mut records = ClusterRecords::default();
    assert_eq!(records.apply(1, 0, &init("a")).0.len(), 2);
    assert_eq!(records.level(), 3);
    for (to, writes, level) in [(3, 0, 3), (4, 1, 4), (4, 0, 4), (3, 0, 4), (6, 1, 6)] {
        let (written, outcome) = records.apply(2, 0, &raise(to));
        assert_eq!((written.len(), records.level()), (writes, level));
        assert_eq!(outcome, done_outcome(0));
    }
    let mut records = ClusterRecords::default();
    let mut init = init("a");
    if let Some(admin::Op::Init(op)) = &mut init.op {
        op.level = 4;
    }
    assert_eq!(records.apply(1, 0, &init).0.len(), 2);
    assert_eq!(records.level(), 4);
}

#[test]
fn a_token_is_forgotten_a_month_after_its_expiry() {
    let mut records = with_token();
    let later = HOUR_MS + JOIN_TOKEN_REMEMBERED_MS;
    let (writes, _) = records.apply(9, later, &create_op("u", later + 1));
    assert_eq!(writes.first(), Some(&RowWrite::Delete(token_key("t"))));
    assert_eq!(
        use_token(&mut records, 10, later, "key"),
        Err("join token t is unknown".to_owned())
    );
}

#[test]
fn damaged_and_unknown_rows_are_refused() {
    let row = |key: &'static [u8], value: &'static [u8]| Row {
        key: Bytes::from_static(key),
        value: Bytes::from_static(value),
    };
    let damaged = ClusterRecords::load([row(b"cluster", b"\xff\xff")]);
    assert!(matches!(damaged, Err(RecordsError::Unreadable { .. })));
    let unknown = ClusterRecords::load([row(b"other", b"")]);
    assert!(matches!(unknown, Err(RecordsError::UnknownKey { .. })));
}

/// Returns the records of a cluster whose next replica gets the id 42.
fn initialised() -> ClusterRecords {
    let mut records = ClusterRecords::default();
    records.apply(1, 0, &init("a"));
    records.count_id(41);
    records
}

fn with_token() -> ClusterRecords {
    let mut records = initialised();
    assert_eq!(result(records.apply(5, 0, &create_op("t", HOUR_MS)).1), Ok(0));
    records
}

#[test]
fn a_replica_has_one_replacement_and_may_get_another_once_that_is_removed() {
    let mut records = ClusterRecords::default();
    let mut apply = |op: Admin| result(records.apply(9, 0, &op).1);
    assert_eq!(apply(replace(2, 5)), Ok(5));
    assert_eq!(apply(replace(2, 5)), Ok(5), "repeated request");
    assert_eq!(
        apply(replace(2, 6)),
        Err("replica 5 is already replacing replica 2; to use a different replacement, run \
             `cluster remove 5` first"
            .to_owned())
    );
    assert_eq!(apply(remove(5)), Ok(5));
    assert_eq!(apply(replace(2, 6)), Ok(6));
    assert_eq!(apply(remove(2)), Ok(2));
    assert_eq!(apply(replace(2, 6)), Ok(6), "done already");
    let late = Err("replica 2 was permanently removed".to_owned());
    assert_eq!(apply(voting(2, true)), late);
    assert_eq!(records.replaces(6).collect::<Vec<_>>(), [2]);
}

#[test]
fn a_joiner_takes_the_place_that_its_token_names() {
    let mut records = initialised();
    let replacing = |id: &str| {
        admin(admin::Op::CreateJoinToken(CreateJoinToken {
            id: id.to_owned(),
            secret_hash: Bytes::from_static(b"hash"),
            expires_at_ms: HOUR_MS,
            replaces: 2,
        }))
    };
    for op in [voting(2, false), replacing("t"), replacing("u")] {
        result(records.apply(5, 0, &op).1).unwrap();
    }
    assert_eq!(use_token(&mut records, 42, 0, "key a"), Ok(42));
    assert_eq!(records.replacement_of(2), Some(42));
    assert!(records.is_non_voting(42), "like the replaced replica");
    for late in [use_op("u", b"hash", "key b"), replacing("v")] {
        let refused = result(records.apply(43, 0, &late).1).unwrap_err();
        assert!(refused.contains("`cluster remove 42` first"), "{refused}");
    }
    assert!(records.tokens["u"].r#use.is_none(), "a refusal changes nothing");
    result(records.apply(44, 0, &remove(2)).1).unwrap();
    let late = result(records.apply(45, 0, &replacing("v")).1);
    assert_eq!(late, Err("replica 2 was permanently removed".to_owned()));
}

#[test]
fn a_joiner_may_ask_for_no_vote() {
    let mut records = with_token();
    let mut op = use_op("t", b"hash", "key");
    if let Some(admin::Op::UseJoinToken(op)) = &mut op.op {
        op.non_voting = true;
    }
    assert_eq!(result(records.apply(42, 0, &op).1), Ok(42));
    assert!(records.is_non_voting(42));
}

#[test]
fn a_replica_cannot_replace_itself_or_two_others_at_once() {
    let mut records = ClusterRecords::default();
    let mut apply = |op: Admin| result(records.apply(9, 0, &op).1);
    let own = apply(replace(5, 5)).unwrap_err();
    assert!(own.contains("cannot replace itself"), "{own}");
    assert_eq!(apply(replace(2, 5)), Ok(5));
    let second = apply(replace(3, 5)).unwrap_err();
    assert!(second.contains("is already replacing replica 2"), "{second}");
    assert_eq!(apply(remove(2)), Ok(2), "done");
    assert_eq!(apply(replace(3, 5)), Ok(5));
    assert_eq!(apply(remove(5)), Ok(5));
    assert_eq!(records.replacements().count(), 0);
}

#[test]
fn a_joiner_without_a_vote_does_not_take_the_place_of_a_voter() {
    let mut records = initialised();
    let token = admin(admin::Op::CreateJoinToken(CreateJoinToken {
        id: "t".to_owned(),
        secret_hash: Bytes::from_static(b"hash"),
        expires_at_ms: HOUR_MS,
        replaces: 2,
    }));
    result(records.apply(5, 0, &token).1).unwrap();
    let mut wants_none = use_op("t", b"hash", "key");
    if let Some(admin::Op::UseJoinToken(op)) = &mut wants_none.op {
        op.non_voting = true;
    }
    let refused = result(records.apply(42, 0, &wants_none).1).unwrap_err();
    assert!(refused.contains("replica 2, which is a voter"), "{refused}");
    assert!(!records.is_assigned(42));
    result(records.apply(43, 0, &voting(2, false)).1).unwrap();
    assert_eq!(result(records.apply(44, 0, &wants_none).1), Ok(42));
    assert!(records.is_assigned(42));
}

fn voting(replica_id: u64, voting: bool) -> Admin {
    admin(admin::Op::SetVoting(SetVoting { replica_id, voting, spare: false }))
}

fn replace(replica_id: u64, with: u64) -> Admin {
    admin(admin::Op::ReplaceReplica(ReplaceReplica { replica_id, with }))
}

fn remove(replica_id: u64) -> Admin {
    admin(admin::Op::RemoveReplica(RemoveReplica { replica_id }))
}

fn use_token(
    records: &mut ClusterRecords,
    index: u64,
    now_ms: i64,
    key: &str,
) -> Result<u64, String> {
    result(records.apply(index, now_ms, &use_op("t", b"hash", key)).1)
}

fn result(outcome: AdminOutcome) -> Result<u64, String> {
    match outcome.result.unwrap() {
        admin_outcome::Result::Done(done) => Ok(done.replica_id),
        admin_outcome::Result::Refused(refusal) => Err(refusal_text(&refusal)),
    }
}

fn admin(op: admin::Op) -> Admin {
    Admin { op: Some(op) }
}

fn raise(to: u32) -> Admin {
    admin(admin::Op::RaiseLevel(RaiseLevel { to }))
}

fn init(cluster_id: &str) -> Admin {
    admin(admin::Op::Init(InitCluster {
        level: 3,
        cluster_id: cluster_id.to_owned(),
        ca_certificate: Bytes::from_static(b"certificate"),
        ca_private_key: Bytes::from_static(b"key"),
    }))
}

fn create_op(id: &str, expires_at_ms: i64) -> Admin {
    admin(admin::Op::CreateJoinToken(CreateJoinToken {
        id: id.to_owned(),
        secret_hash: Bytes::from_static(b"hash"),
        expires_at_ms,
        replaces: 0,
    }))
}

fn use_op(id: &str, hash: &'static [u8], key: &str) -> Admin {
    admin(admin::Op::UseJoinToken(UseJoinToken {
        id: id.to_owned(),
        secret_hash: Bytes::from_static(hash),
        name: "b".to_owned(),
        public_key: key.as_bytes().to_vec().into(),
        ..UseJoinToken::default()
    }))
}

fn store(rows: &mut BTreeMap<Bytes, Bytes>, write: RowWrite) {
    match write {
        RowWrite::Put(row) => {
            rows.insert(row.key, row.value);
        }
        RowWrite::Delete(key) => {
            rows.remove(&key);
        }
    }
}

//! Tests of the repairs.

use hydrascale_peer_proto::raft::v1::{BeginRejoin, BeginTakeover, EndRepair};

use super::super::repairs::REJOINS_PER_DAY_MAX;
use super::*;

/// Records of the voters 1 to 3 and the spare 4, and the rows that they have written.
struct Log {
    records: ClusterRecords,
    rows: BTreeMap<Bytes, Bytes>,
    index: u64,
    now_ms: i64,
}

impl Log {
    fn new() -> Self {
        let mut log =
            Self { records: ClusterRecords::default(), rows: BTreeMap::new(), index: 0, now_ms: 0 };
        log.apply(&init("a")).unwrap();
        for id in ["t", "u", "v"] {
            log.apply(&create_op(id, HOUR_MS)).unwrap();
            log.apply(&use_op(id, b"hash", id)).unwrap();
        }
        let spare = SetVoting { replica_id: 4, voting: false, spare: true };
        log.apply(&admin(admin::Op::SetVoting(spare))).unwrap();
        log
    }

    /// Applies a command, and continues with the records that a restart would load.
    fn apply(&mut self, command: &Admin) -> Result<u64, String> {
        self.index += 1;
        let (writes, outcome) = self.records.apply(self.index, self.now_ms, command);
        writes.into_iter().for_each(|write| store(&mut self.rows, write));
        let rows = self.rows.clone().into_iter().map(|(key, value)| Row { key, value });
        let loaded = ClusterRecords::load(rows).map_err(|error| error.to_string())?;
        assert_eq!(format!("{loaded:?}"), format!("{:?}", self.records));
        self.records = loaded;
        result(outcome)
    }

    fn rejoin(&mut self, replica_id: u64, key: &str) -> Result<u64, String> {
        self.apply(&admin(admin::Op::BeginRejoin(BeginRejoin {
            replica_id,
            name: "b".to_owned(),
            public_key: key.as_bytes().to_vec().into(),
            ..BeginRejoin::default()
        })))
    }

    fn take_over(&mut self, replica_id: u64, with: u64) -> Result<u64, String> {
        let op = BeginTakeover { replica_id, with, name: String::new() };
        self.apply(&admin(admin::Op::BeginTakeover(op)))
    }

    fn end(&mut self) {
        let number = self.records.running_repair().unwrap().number;
        self.apply(&admin(admin::Op::EndRepair(EndRepair { number }))).unwrap();
    }
}

#[test]
fn a_second_repair_begins_only_after_the_first_has_ended() {
    let mut log = Log::new();
    assert_eq!(log.rejoin(2, "key"), Ok(5));
    assert_eq!(log.rejoin(2, "key"), Ok(5));
    assert!(log.rejoin(3, "other").unwrap_err().contains("still being repaired"));
    assert!(log.take_over(3, 4).unwrap_err().contains("still being repaired"));
    log.end();
    assert_eq!(log.take_over(3, 4), Ok(4));
    assert!(log.rejoin(3, "other").is_err());
    assert_eq!(log.records.repairs().count(), 2);
}

#[test]
fn a_replacement_that_is_damaged_itself_is_superseded() {
    let mut log = Log::new();
    assert_eq!(log.rejoin(4, "first"), Ok(5));
    assert_eq!(log.rejoin(5, "second"), Ok(6));
    assert_eq!(log.rejoin(4, "third"), Ok(7));
    assert_eq!(log.records.removed().collect::<Vec<_>>(), [5, 6]);
    assert_eq!(log.records.replacement_of(4), Some(7));
    assert_eq!(log.records.duty(7), Duty::Spare);
}

#[test]
fn a_removed_replica_and_one_that_an_operator_replaces_do_not_rejoin() {
    let mut log = Log::new();
    log.apply(&remove(2)).unwrap();
    log.apply(&replace(3, 4)).unwrap();
    for id in [2, 3, 5] {
        assert!(log.rejoin(id, "key").is_err(), "{id}");
    }
}

#[test]
fn an_operator_can_replace_a_replica_whose_rejoin_was_given_up() {
    let mut log = Log::new();
    log.rejoin(2, "key").unwrap();
    let token = CreateJoinToken {
        id: "w".to_owned(),
        expires_at_ms: HOUR_MS,
        replaces: 2,
        ..CreateJoinToken::default()
    };
    let token = admin(admin::Op::CreateJoinToken(token));
    assert!(log.apply(&token).is_err());
    log.end();
    log.apply(&token).unwrap();
    assert_eq!(log.records.replacement_of(2), None);
}

#[test]
fn a_dead_voter_and_its_late_replacement_become_the_spare() {
    let mut log = Log::new();
    log.rejoin(2, "key").unwrap();
    log.end();
    assert!(log.take_over(2, 3).is_err());
    log.take_over(2, 4).unwrap();
    assert_eq!([2, 4, 5].map(|id| log.records.duty(id)), [Duty::Spare, Duty::Voter, Duty::Spare]);
}

#[test]
fn one_member_turns_all_repairs_off_until_it_is_removed() {
    let mut log = Log::new();
    let off = RepairSettings { replica_id: 1, zone: String::new(), manual: true };
    log.apply(&admin(admin::Op::SetRepairSettings(off))).unwrap();
    assert!(log.rejoin(2, "key").unwrap_err().contains("auto_repair"));
    assert!(log.take_over(2, 4).unwrap_err().contains("auto_repair"));
    log.apply(&remove(1)).unwrap();
    assert!(log.rejoin(2, "key").is_ok());
}

#[test]
fn a_replica_that_is_damaged_again_and_again_waits_for_the_next_day() {
    let mut log = Log::new();
    for turn in 0..REJOINS_PER_DAY_MAX {
        log.rejoin(2, &turn.to_string()).unwrap();
    }
    assert!(log.rejoin(2, "key").unwrap_err().contains("check its disk"));
    log.now_ms += 24 * HOUR_MS;
    assert!(log.rejoin(2, "key").is_ok());
}

#[test]
fn rejoins_and_takeovers_of_all_replicas_share_one_rate_limit() {
    let mut log = Log::new();
    for (turn, id) in [1, 2, 3, 1, 2, 3, 1].into_iter().enumerate() {
        log.rejoin(id, &turn.to_string()).unwrap();
        log.end();
    }
    assert!(!log.records.is_repair_rate_reached(0, 4));
    log.take_over(3, 4).unwrap();
    let is_reached = |minutes: i64| log.records.is_repair_rate_reached(minutes * 60_000, 4);
    assert_eq!([0, 9, 10, -60].map(is_reached), [true, true, false, false]);
}

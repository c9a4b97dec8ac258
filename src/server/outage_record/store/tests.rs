use tempfile::TempDir;

use super::*;

const PERIOD: Duration = Duration::from_secs(900);

#[test]
fn a_step_of_the_clock_neither_ends_nor_extends_the_period() {
    let (_dir, store) = recorded();
    for wall_s in [0, 5_030, 9_000_000] {
        let record = load(&store, time("first", 1_030, wall_s)).unwrap();
        assert_eq!(record.age.as_secs(), 130);
        assert_eq!(record.cluster_time.unix_ms(), 7_030_000);
    }
}

#[test]
fn a_crash_loop_does_not_extend_the_period() {
    let (_dir, store) = recorded();
    for uptime_s in [1_200, 1_400, 1_800] {
        store.write(load(&store, time("first", uptime_s, 5_000)).unwrap()).unwrap();
    }
    assert!(matches!(load(&store, time("first", 1_801, 5_000)), Err(LoadError::Expired)));
}

#[test]
fn after_a_reboot_the_wall_clock_counts_unless_it_is_behind_the_uptime() {
    let (_dir, store) = recorded();
    assert_eq!(load(&store, time("second", 20, 5_060)).unwrap().age.as_secs(), 160);
    for wall_s in [20, 5_010] {
        assert!(matches!(load(&store, time("second", 20, wall_s)), Err(LoadError::Clock)));
    }
}

#[test]
fn a_state_that_has_lost_entries_or_belongs_to_a_restored_cluster_is_not_served() {
    let (_dir, store) = recorded();
    let older = StateId { applied_index: 41, ..state() };
    let restored = StateId { cluster_id: "restored".to_owned(), ..state() };
    for other in [older, restored] {
        let loaded = store.load(&other, time("first", 1_001, 5_001), PERIOD);
        assert!(matches!(loaded, Err(LoadError::OtherState)));
    }
}

#[test]
fn a_copy_is_not_served() {
    let (dir, store) = recorded();
    let [path, copy] = [FILE, "copy"].map(|name| dir.path().join(name));
    fs::copy(&path, &copy).unwrap();
    fs::rename(copy, path).unwrap();
    assert!(matches!(load(&store, time("first", 1_001, 5_001)), Err(LoadError::Copied)));
}

#[test]
fn a_snapshot_of_an_outage_that_has_ended_is_not_served() {
    let (dir, store) = recorded();
    let [path, snapshot] = [FILE, "snapshot"].map(|name| dir.path().join(name));
    fs::hard_link(&path, &snapshot).unwrap();
    store.delete(&time("first", 1_010, 5_010)).unwrap();
    fs::rename(snapshot, path).unwrap();
    assert!(matches!(load(&store, time("first", 1_020, 5_020)), Err(LoadError::Reverted)));
    store.write(record(time("first", 1_030, 5_030))).unwrap();
    load(&store, time("first", 1_040, 5_040)).unwrap();
}

/// Stores a record at an uptime of 1,000 s and a wall time of 5,000 s.
fn recorded() -> (TempDir, Store) {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::new(dir.path(), &dir.path().join("local.sock"));
    store.write(record(time("first", 1_000, 5_000))).unwrap();
    (dir, store)
}

fn record(written_at: HostTime) -> Record {
    let cluster_time = Timestamp::from_unix_ms(7_000_000);
    Record { state: state(), age: Duration::from_secs(100), cluster_time, written_at }
}

fn load(store: &Store, now: HostTime) -> Result<Record, LoadError> {
    store.load(&state(), now, PERIOD).map(Option::unwrap)
}

fn state() -> StateId {
    StateId { cluster_id: "original".to_owned(), replica_id: 3, applied_index: 42 }
}

fn time(boot_id: &str, uptime_s: u64, wall_s: i64) -> HostTime {
    HostTime {
        boot_id: Some(boot_id.to_owned()),
        uptime: Duration::from_secs(uptime_s),
        wall: Timestamp::from_unix_ms(wall_s * 1000),
    }
}

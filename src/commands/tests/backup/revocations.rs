//! Restores beside a newer state that has another feature level, other keys or another history.

use hydrascale_proto::state::v1;
use hydrascale_raft::FEATURE_LEVELS;

use super::*;

fn path(dir: &TempDir, name: &str) -> String {
    dir.path().join(name).display().to_string()
}

/// Restores `file` into the data directory `target`, and returns the exit code and all output.
fn restore(dir: &TempDir, file: &str, target: &str, flags: &[&str]) -> (u8, String) {
    let [source, data_dir] = [file, target].map(|name| path(dir, name));
    let mut words = vec!["backup", "restore", source.as_str(), "--data-dir", data_dir.as_str()];
    words.extend_from_slice(flags);
    let (code, out, err) = call_apart(dir.path(), &words);
    (code, format!("{out}{err}"))
}

fn read(dir: &TempDir, name: &str) -> SavedState {
    let config = ReplicaConfig::new(dir.path().join(name), "new", String::new());
    SavedState::of_data_dir(&config, &config.data_dir).unwrap()
}

/// Starts the replica in `name`, finalizes its upgrade, applies `ops`, and writes `NAME.backup`.
async fn change(dir: &TempDir, name: &str, ops: Vec<Op>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let mut config = ReplicaConfig::new(dir.path().join(name), "new", addr);
    config.timing_multiplier = TIMING_MULTIPLIER;
    config.keyring =
        Keyring::new(SealingKeys::read(&dir.path().join(KEY_FILE)).unwrap_or_default());
    let machine = Arc::new(Machine::new());
    let replica = Replica::start(config, listener, machine.clone()).await.unwrap();
    let cluster = Cluster::new(Arc::new(replica.clone()), machine, ReplicaId(replica.id().0), 2);
    replica.read_index().await.unwrap();
    cluster.finalize_upgrade().await.unwrap();
    for operation in ops {
        cluster.ok(operation).await;
    }
    let chunks: Vec<_> = replica.backup().unwrap().map(Result::unwrap).collect().await;
    replica.shutdown().await;
    fs::write(path(dir, &format!("{name}.backup")), chunks.concat()).unwrap();
}

#[tokio::test]
async fn rows_of_a_higher_feature_level_are_not_restored_at_the_level_of_the_backup() {
    let dir = TempDir::new().unwrap();
    fs::write(path(&dir, "first"), include_bytes!("../testdata/releases/0.1.0/backup")).unwrap();
    assert_eq!(restore(&dir, "first", "upgraded", &[]).0, 0);
    assert_eq!(read(&dir, "upgraded").level, FEATURE_LEVELS.min);
    change(&dir, "upgraded", vec![op::create_user("eve")]).await;

    for (newer, target) in [("upgraded", "a"), ("upgraded.backup", "b")] {
        let (code, text) =
            restore(&dir, "first", target, &["--revocations-from", &path(&dir, newer)]);
        assert_eq!(code, 0, "{text}");
        let restored = read(&dir, target);
        assert_eq!(restored.level, FEATURE_LEVELS.max);
        let mut tailnets = (*restored.tailnets).clone();
        assert_eq!(tailnets.migrate(restored.changed_at()).writes, [], "already migrated");
    }
}

/// Writes the backup `first`, restores it into `rekeyed` without its sealing key, applies `ops`,
/// and puts that key back.
async fn lose_and_find_the_sealing_key(dir: &TempDir, ops: Vec<Op>) {
    let [lost, configured] = ["lost.key", KEY_FILE].map(|name| dir.path().join(name));
    let (bytes, _) = backup_of(dir, sealed_tailnet(&lost).1).await;
    fs::write(path(dir, "first"), bytes).unwrap();
    SealingKeys::add_to_file(&configured).unwrap();
    assert_eq!(restore(dir, "first", "rekeyed", &["--generate-new-keys"]).0, 0);
    change(dir, "rekeyed", ops).await;
    fs::rename(lost, configured).unwrap();
}

#[tokio::test]
async fn secrets_under_another_noise_key_are_not_carried_over() {
    let dir = TempDir::new().unwrap();
    let key = Some(v1::TokenKey {
        id: "id".into(),
        public_jwk: "{}".into(),
        encrypted_private_key: "key".into(),
    });
    let ops = vec![v1::InitTokenKey { key }.into(), DeleteApiKey { key_id: 1 }.into()];
    lose_and_find_the_sealing_key(&dir, ops).await;

    let (code, text) = restore(&dir, "first", "a", &["--revocations-from", &path(&dir, "rekeyed")]);
    assert!(
        code == 0 && text.contains("has different keys") && text.contains("0 API keys"),
        "{text}"
    );
    assert!(read(&dir, "a").tailnets.first().token_keys().is_none());
}

fn audited(action: &str, operation: impl Into<Op>) -> Op {
    let entry = Some(v1::AuditEntry {
        actor: "ann".to_owned(),
        action: action.to_owned(),
        target: "key 1".to_owned(),
        ..v1::AuditEntry::default()
    });
    let command = Some(Box::new(v1::Command { op: Some(operation.into()) }));
    Op::Audited(Box::new(v1::Audited { command, entry, ..v1::Audited::default() }))
}

#[tokio::test]
async fn a_restore_that_advises_a_flag_can_be_repeated_with_it() {
    let dir = TempDir::new().unwrap();
    let revocation = audited("api_key.delete", DeleteApiKey { key_id: 1 });
    lose_and_find_the_sealing_key(&dir, vec![revocation]).await;

    let newer = path(&dir, "rekeyed.backup");
    let (code, text) = restore(&dir, "first", "a", &[]);
    assert!(code == 1 && text.contains(&format!("--revocations-from {newer}")), "{text}");
    let (code, text) = restore(&dir, "first", "a", &["--revocations-from", &newer]);
    assert!(code == 0 && text.contains("0 API keys"), "{text}");
}

#[tokio::test]
async fn revocations_on_another_branch_are_not_dropped_silently() {
    let dir = TempDir::new().unwrap();
    let (bytes, _) = backup(&dir).await;
    let since_fork = format!("Revocations after {} may", check(&bytes[..]).unwrap().changed_at);
    fs::write(path(&dir, "first"), bytes).unwrap();
    assert_eq!(restore(&dir, "first", "copy", &[]).0, 0);
    change(&dir, "old", vec![audited("api_key.delete", DeleteApiKey { key_id: 1 })]).await;
    change(&dir, "copy", vec![audited("auth_key.delete", DeletePreAuthKey { key_id: 1 })]).await;

    for (own, other, missing) in [
        ("copy.backup", "old.backup", "api_key.delete key 1, by ann"),
        ("old.backup", "copy.backup", "auth_key.delete key 1, by ann"),
    ] {
        let target = format!("from-{own}");
        // A merge would undo the backup's own revocation.
        let (code, text) = restore(&dir, own, &target, &["--revocations-from", &path(&dir, other)]);
        assert!(code == 1 && text.contains(missing), "{text}");

        let from_own = format!("--revocations-from={}", path(&dir, own));
        for (code, text) in [
            restore(&dir, own, &target, &[]),
            restore(&dir, "first", &format!("with-{own}"), &[&from_own]),
        ] {
            assert!(code == 0 && text.contains(other) && text.contains(missing), "{text}");
            assert!(text.contains(&since_fork), "{text}");
        }
    }
}

#[tokio::test]
async fn a_manual_backup_wins_over_an_older_scheduled_one() {
    let dir = TempDir::new().unwrap();
    let (bytes, _) = backup(&dir).await;
    let cluster = check(&bytes[..]).unwrap().cluster_id;
    let scheduled = format!("hydrascale-a-id1-{cluster}-20270101T000000Z-run1.backup");
    fs::write(path(&dir, &scheduled), bytes).unwrap();
    change(&dir, "old", vec![op::create_user("eve")]).await;

    let (code, text) = restore(&dir, "", "a", &[]);
    assert!(code == 0 && text.contains("old.backup (taken"), "{text}");
    assert_eq!(read(&dir, "a").tailnets.first().users().count(), 2);
}

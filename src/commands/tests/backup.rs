//! Backup of a replica with its own store, restore of the backup, and recovery of the store.

mod revocations;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::io::Read;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use hydrascale_backups::RecoverySecret;
use hydrascale_cli::Output;
use hydrascale_cluster::backup::{SavedState, check, sealing_key, sealing_key_of};
use hydrascale_cluster::{Cluster, Machine, seal_noise_key, unseal_noise_key};
use hydrascale_config::Environment;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{
    CreateApiKey, CreatePreAuthKey, DeleteApiKey, DeletePreAuthKey, InitTailnet, PutService,
    ServiceDefinition,
};
use hydrascale_raft::{BackupError, KeyId, Keyring, Replica, ReplicaConfig, SealingKeys};
use hydrascale_state::State;
use hydrascale_state::secret::{SecretKind, SecretText, same_hash};
use hydrascale_state::testing::{init, op};
use hydrascale_types::{MachinePrivateKey, ReplicaId};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::time::timeout;

use crate::backup::destination;
use crate::{Hooks, run};

/// Other tests run on the same host at the same time.
pub(super) const TIMING_MULTIPLIER: u32 = 3;

/// Returns the backup of a single-replica cluster with a tailnet, a user and keys, and its state.
pub(crate) async fn backup(dir: &TempDir) -> (Vec<u8>, Arc<Machine>) {
    backup_of(dir, init()).await
}

async fn backup_of(dir: &TempDir, tailnet: InitTailnet) -> (Vec<u8>, Arc<Machine>) {
    let (replica, machine) = start(&dir.path().join("old"), tailnet).await;
    (back_up_and_stop(replica).await, machine)
}

async fn back_up_and_stop(replica: Replica) -> Vec<u8> {
    replica.read_index().await.unwrap();
    let mut stream = replica.backup().unwrap();
    let mut bytes = Vec::new();
    while let Some(chunk) = stream.next().await {
        bytes.extend_from_slice(&chunk.unwrap());
    }
    replica.shutdown().await;
    bytes
}

/// Starts a single-replica cluster with a tailnet, a user and keys.
async fn start(data_dir: &Path, tailnet: InitTailnet) -> (Replica, Arc<Machine>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let mut config = ReplicaConfig::new(data_dir, "old", addr);
    config.timing_multiplier = TIMING_MULTIPLIER;
    Replica::init_cluster(&config).unwrap();
    let machine = Arc::new(Machine::new());
    let replica = Replica::start(config, listener, machine.clone()).await.unwrap();
    let id = ReplicaId(replica.id().0);
    let cluster = Cluster::new(Arc::new(replica.clone()), machine.clone(), id, 1);
    cluster.ok(tailnet).await;
    let user = cluster.ok(op::create_user("alice")).await;
    let pepper = *cluster.state().secret_pepper().unwrap();
    let api = secret(SecretKind::ApiKey);
    let auth = secret(SecretKind::PreAuthKey);
    let api = CreateApiKey {
        prefix: api.prefix().to_owned(),
        secret_hash: api.hash(&pepper).to_vec().into(),
        ..CreateApiKey::default()
    };
    cluster.ok(api).await;
    let auth = CreatePreAuthKey {
        prefix: auth.prefix().to_owned(),
        secret_hash: auth.hash(&pepper).to_vec().into(),
        user_id: Some(user.id),
        reusable: true,
        expires_at_ms: Some(IN_2100_MS),
        ..CreatePreAuthKey::default()
    };
    cluster.ok(auth).await;
    (replica, machine)
}

/// Returns the secret of a key.
fn secret(kind: SecretKind) -> SecretText {
    SecretText::from_random(kind, [7; 6], &[9; 32])
}

/// Checks that the user and the keys exist and that the issued secrets match them.
fn check_keys(state: &State) {
    let user = state.user_by_name("alice").unwrap();
    let pepper = state.secret_pepper().unwrap();
    let api = secret(SecretKind::ApiKey);
    let stored = state.api_key_by_prefix(api.prefix()).unwrap();
    assert!(same_hash(&api.hash(pepper), &stored.secret_hash));
    assert_eq!(stored.expires_at, None);
    let auth = secret(SecretKind::PreAuthKey);
    let stored = state.pre_auth_key_by_prefix(auth.prefix()).unwrap();
    assert!(same_hash(&auth.hash(pepper), &stored.secret_hash));
    assert_eq!(stored.user_id, Some(user.id));
    assert!(stored.reusable && !stored.used && !stored.revoked);
    let expiry = stored.expires_at.map(|at| at.unix_ms());
    assert_eq!(expiry, Some(IN_2100_MS));
}

/// Returns a tailnet whose Noise key is sealed with the key in a new file at `path`.
fn sealed_tailnet(path: &Path) -> (KeyId, InitTailnet) {
    let key = SealingKeys::add_to_file(path).unwrap();
    let keys = SealingKeys::read(path).unwrap();
    let noise_key = MachinePrivateKey::from_bytes([7; 32]);
    let tailnet = InitTailnet {
        noise_private_key: seal_noise_key(&keys, &noise_key).unwrap().into(),
        ..init()
    };
    (key, tailnet)
}

/// Runs a command and returns its exit code, output and error output.
fn call(dir: &Path, words: &[&str]) -> (u8, String, String) {
    call_at(dir, words, false)
}

/// Like [`call`]; `is_terminal` tells if the output is a terminal.
fn call_at(dir: &Path, words: &[&str], is_terminal: bool) -> (u8, String, String) {
    let config = dir.join("config.yaml");
    let text = "server_url: http://x.test\nprefixes:\n  v4: 100.64.0.0/10\n\
                dns:\n  base_domain: tail.test\n  override_local_dns: false\n\
                cluster:\n  data_dir: new\n  replica_name: new\n";
    // The sealing key, if the directory has one.
    let keys = match dir.join(KEY_FILE).exists() {
        true => format!("  sealing_key_file: {KEY_FILE}\n"),
        false => String::new(),
    };
    let bucket = match dir.join(SECRET_FILE).exists() {
        true => format!(
            "backup:\n  directory: local\n  url: s3://unused/a\n  \
             recovery_secret_file: {SECRET_FILE}\n"
        ),
        false => String::new(),
    };
    fs::write(&config, format!("{text}{keys}{bucket}")).unwrap();
    let config = config.display().to_string();
    let argv: Vec<_> = ["hydrascale", "-c", &config]
        .into_iter()
        .chain(words.iter().copied())
        .map(Into::into)
        .collect();
    let mut out = Vec::new();
    let mut err = Vec::new();
    let mut input: &[u8] = b"";
    let hooks = Hooks { serve: |_| Ok(()), demo: |_, _| Ok(()), ..super::hooks() };
    let mut output = Output::new(&mut out, &mut err, &mut input, is_terminal);
    let code = run(&argv, &Environment::default(), &hooks, &mut output);
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (code, text(out), text(err))
}

/// Like [`call`], for use within a runtime: commands create their own.
pub(super) fn call_apart(dir: &Path, words: &[&str]) -> (u8, String, String) {
    std::thread::scope(|scope| scope.spawn(|| call(dir, words)).join()).unwrap()
}

#[tokio::test]
async fn an_access_report_reads_a_sealed_backup_without_its_key() {
    let dir = TempDir::new().unwrap();
    let (_, tailnet) = sealed_tailnet(&dir.path().join("unknown.key"));
    let (replica, machine) = start(&dir.path().join("old"), tailnet).await;
    let cluster = Cluster::new(Arc::new(replica.clone()), machine, ReplicaId(replica.id().0), 1);
    let definition = Some(ServiceDefinition {
        name: "svc:web".to_owned(),
        ports: vec!["tcp:80".to_owned()],
        ..ServiceDefinition::default()
    });
    cluster.ok(PutService { definition, ..PutService::default() }).await;
    let file = dir.path().join("backup").display().to_string();
    fs::write(&file, back_up_and_stop(replica).await).unwrap();
    let (_, out, err) =
        call_apart(dir.path(), &["access", "report", "svc:web", "--csv", "--backup", &file]);
    let row = "alice,user,,permanent,*,*,svc:web,*,,the default rule,,,,no active device";
    assert_eq!(out.replace('"', "").lines().nth(1), Some(row), "{err}");
}

#[tokio::test]
async fn a_backup_is_counted_and_a_damaged_one_is_refused() {
    let dir = TempDir::new().unwrap();
    let (bytes, machine) = backup(&dir).await;
    let contents = check(bytes.as_slice()).unwrap();
    assert_eq!((contents.users, contents.nodes), (1, 0));
    assert_eq!((contents.pre_auth_keys, contents.api_keys), (1, 1));
    assert_eq!(contents.index, machine.applied_index());
    assert_eq!(contents.replicas, ["old (1)"]);
    let mut flipped = bytes.clone();
    flipped[bytes.len() / 2] ^= 4;
    let refused = check(flipped.as_slice());
    assert!(matches!(refused, Err(BackupError::Unusable { .. })), "{refused:?}");
}

#[tokio::test]
async fn a_drill_needs_the_sealing_key_and_an_undamaged_newest_backup() {
    let dir = TempDir::new().unwrap();
    let (_, tailnet) = sealed_tailnet(&dir.path().join("elsewhere.key"));
    let (mut bytes, _) = backup_of(&dir, tailnet).await;
    let cluster = check(bytes.as_slice()).unwrap().cluster_id;
    let name = |run: u32| format!("hydrascale-a-id1-{cluster}-20270101T000000Z-run{run}.backup");
    let drill = || call_apart(dir.path(), &["backup", "drill", dir.path().to_str().unwrap()]);
    fs::write(dir.path().join(name(1)), &bytes).unwrap();
    let (code, _, err) = drill();
    assert!(code == 1 && err.contains("no key is configured"), "{err}");

    fs::rename(dir.path().join("elsewhere.key"), dir.path().join(KEY_FILE)).unwrap();
    let (code, out, err) = drill();
    assert!(code == 0 && out.starts_with("Restore drill passed at 2"), "{out}{err}");
    assert!(out.contains(&name(1)) && out.contains("1 user, 0 nodes"), "{out}");
    assert!(!dir.path().join("new").exists());

    let middle = bytes.len() / 2;
    bytes[middle] ^= 4;
    fs::write(dir.path().join(name(2)), bytes).unwrap();
    let (code, out, err) = drill();
    let error = err.lines().last().unwrap();
    assert!(code == 1 && out.is_empty() && error.contains(&name(2)), "{out}{err}");
}

#[test]
fn the_credentials_for_a_bucket_come_from_the_file_of_the_service() {
    let dir = TempDir::new().unwrap();
    fs::write(dir.path().join(SECRET_FILE), RecoverySecret::generate().as_bytes()).unwrap();
    // An invalid value shows that the file is read, and no request is sent.
    fs::write(dir.path().join("environment"), "AWS_ACCESS_KEY_ID=two words\n").unwrap();
    for command in [&["list"][..], &["drill"], &["create", "s3://unused/b"]] {
        let (code, _, err) = call_apart(dir.path(), &[&["backup"], command].concat());
        assert!(code == 1 && err.contains("AWS_ACCESS_KEY_ID must be free of spaces"), "{err}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_local_backups_are_listed_while_the_bucket_fails() {
    let dir = TempDir::new().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let variables = format!(
        "AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=b\nAWS_ENDPOINT_URL=http://{}\n",
        listener.local_addr().unwrap()
    );
    let bucket = axum::Router::new().fallback(async || axum::http::StatusCode::FORBIDDEN);
    tokio::spawn(axum::serve(listener, bucket).into_future());
    fs::write(dir.path().join("environment"), variables).unwrap();
    fs::write(dir.path().join(SECRET_FILE), RecoverySecret::generate().as_bytes()).unwrap();
    let bytes: &[u8] = include_bytes!("testdata/releases/0.1.0/backup");
    let cluster = check(bytes).unwrap().cluster_id;
    let name = format!("local/hydrascale-a-id1-{cluster}-20270101T000000Z-run1.backup");
    fs::create_dir(dir.path().join("local")).unwrap();
    fs::write(dir.path().join(&name), bytes).unwrap();

    let (code, out, err) = call_apart(dir.path(), &["backup", "list", "--wide"]);
    assert!(code == 1 && out.contains(&name) && err.contains("s3://unused/a"), "{out}{err}");
}

#[test]
fn a_backup_without_a_file_name_is_named_after_the_time() {
    let now = "2027-01-31T09:30:00.123Z".parse().unwrap();
    let name = Path::new("hydrascale-20270131T093000Z.backup");
    assert_eq!(destination(None, now), name);
    assert_eq!(destination(Some("/".into()), now), Path::new("/").join(name));
}

#[test]
fn a_directory_with_only_manual_backups_is_verified() {
    let dir = TempDir::new().unwrap();
    fs::write(dir.path().join("1.bak"), include_bytes!("testdata/releases/0.1.0/backup")).unwrap();
    let location = dir.path().display().to_string();
    let (code, out, err) = call_apart(dir.path(), &["backup", "verify", &location]);
    assert!(code == 0 && out.contains("1.bak: valid backup"), "{out}{err}");
}

#[test]
fn an_empty_list_explains_that_manual_backups_are_not_shown() {
    let dir = TempDir::new().unwrap();
    fs::write(dir.path().join("1.bak"), include_bytes!("testdata/releases/0.1.0/backup")).unwrap();
    let location = dir.path().display().to_string();
    let (code, _, err) = call_apart(dir.path(), &["backup", "list", &location]);
    assert!(code == 0 && err.contains("`backup verify FILE`"), "{err}");
}

#[tokio::test]
async fn a_directory_selects_its_newest_good_backup_unless_it_has_several_clusters() {
    let dir = TempDir::new().unwrap();
    let location = dir.path().display().to_string();
    let store = |bytes: &[u8], running: u32| {
        let cluster = check(bytes).unwrap().cluster_id;
        let name = format!("hydrascale-a-id1-{cluster}-20270101T000000Z-run{running}.backup");
        fs::write(dir.path().join(&name), bytes).unwrap();
        dir.path().join(name)
    };
    let bytes: &[u8] = include_bytes!("testdata/releases/0.1.0/backup");
    store(bytes, 9);
    store(bytes, 10);
    fs::write(store(bytes, 11), "half").unwrap();
    let (code, out, err) = call_apart(dir.path(), &["backup", "verify", &location]);
    assert!(code == 0 && out.contains("run10.backup: valid backup"), "{out}{err}");
    assert!(err.contains("run11.backup") && err.contains("may not be the newest"), "{err}");
    let (_, table, _) = call_apart(dir.path(), &["backup", "list", &location]);
    let statuses = table.lines().filter_map(|line| line.split('|').nth(2)).map(str::trim);
    assert_eq!(Vec::from_iter(statuses), ["Status", "damaged", "ok", "ok"]);

    let (of_other_cluster, _) = backup(&dir).await;
    store(&of_other_cluster, 12);
    let (code, _, err) = call_apart(dir.path(), &["backup", "restore", &location]);
    assert!(code == 1 && err.contains("has backups of 2 clusters"), "{err}");
    assert!(!dir.path().join("new").exists());
}

#[tokio::test]
async fn a_restored_directory_has_the_state_with_its_keys_and_is_restored_once() {
    let dir = TempDir::new().unwrap();
    let (bytes, machine) = backup(&dir).await;
    let file = dir.path().join("b.backup");
    let name = file.display().to_string();
    fs::write(&file, &bytes[..bytes.len() - 3]).unwrap();
    let words = ["backup", "restore", &name];
    let (code, _, err) = call_apart(dir.path(), &words);
    assert!(code == 1 && err.contains("truncated"), "{err}");

    fs::write(&file, &bytes).unwrap();
    let (code, out, err) = call_apart(dir.path(), &["backup", "verify", &name]);
    assert!(code == 0 && out.contains("1 user, 0 nodes"), "{out}{err}");
    assert!(out.contains("secrets not sealed"), "{out}");
    let (code, out, err) = call_apart(dir.path(), &words);
    assert!(code == 0 && out.contains("start it with `serve`"), "{out}{err}");
    let (code, _, err) = call_apart(dir.path(), &words);
    assert!(code == 1 && err.contains("choose an empty directory"), "{err}");

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let mut config = ReplicaConfig::new(dir.path().join("new"), "new", addr);
    config.timing_multiplier = TIMING_MULTIPLIER;
    let restored = Arc::new(Machine::new());
    let replica = Replica::start(config, listener, restored.clone()).await.unwrap();
    // The first row contains the counters, which a restore advances. Two tables note the lost time.
    let is_marked = |key: &[u8]| {
        hydrascale_state::table_name(key)
            .is_some_and(|name| ["audit", "access_history"].contains(&name))
    };
    let rows = |machine: &Machine| {
        machine.state().rows().skip(1).filter(|row| !is_marked(&row.key)).collect::<Vec<_>>()
    };
    let last = restored.state().audit_log().before(u64::MAX).next().cloned().unwrap();
    assert_eq!(last.entry.unwrap().action, hydrascale_state::AUDIT_SKIP_ACTION);
    assert_eq!(rows(&restored), rows(&machine));
    assert_ne!(restored.state().digest(), machine.state().digest());
    check_keys(&restored.state());
    replica.shutdown().await;
}

#[tokio::test]
async fn a_restore_keeps_the_revocations_of_a_newer_backup_or_data_directory() {
    let dir = TempDir::new().unwrap();
    let path = |name: &str| dir.path().join(name).display().to_string();
    let (replica, machine) = start(&dir.path().join("old"), init()).await;
    let cluster = Cluster::new(Arc::new(replica.clone()), machine, ReplicaId(replica.id().0), 1);
    let save = async |name: &str| {
        let chunks: Vec<_> = replica.backup().unwrap().map(Result::unwrap).collect().await;
        fs::write(path(name), chunks.concat()).unwrap();
    };
    save("monday").await;
    cluster.ok(DeleteApiKey { key_id: 1 }).await;
    save("tuesday").await;
    cluster.ok(DeletePreAuthKey { key_id: 1 }).await;
    drop(cluster);
    replica.shutdown().await;

    let from_disk = format!("--revocations-from={}", path("old"));
    let cases = [
        ("a", Some("--ignore-revocations"), "1 pre-auth key, 1 API key", 0),
        ("b", None, "1 pre-auth key, 0 API keys", 1),
        ("c", Some(from_disk.as_str()), "0 pre-auth keys, 0 API keys", 2),
    ];
    for (name, flag, contents, listed) in cases {
        let [file, target] = ["monday", name].map(path);
        let mut words = vec!["backup", "restore", file.as_str(), "--data-dir", target.as_str()];
        words.extend(flag);
        let (code, out, err) = call_apart(dir.path(), &words);
        assert!(
            code == 0 && out.contains(contents) && out.contains("may be missing"),
            "{out}{err}"
        );
        assert_eq!(out.matches(": deleted").count(), listed, "{out}");
    }
}

#[tokio::test]
async fn after_a_second_disaster_a_restore_follows_the_successor_and_not_a_drill() {
    let dir = TempDir::new().unwrap();
    let path = |name: &str| dir.path().join(name).display().to_string();
    let store = |bytes: &[u8]| {
        let cluster = check(bytes).unwrap().cluster_id;
        let file = path(&format!("hydrascale-a-id1-{cluster}-20270101T000000Z-run1.backup"));
        fs::write(&file, bytes).unwrap();
        file
    };
    let restore = |source: &str, name: &str, flag: Option<&str>| {
        let target = path(name);
        let mut words = vec!["backup", "restore", source, "--data-dir", target.as_str()];
        words.extend(flag);
        let (code, out, err) = call_apart(dir.path(), &words);
        assert_eq!(code, 0, "{out}{err}");
        out
    };
    let first = store(&backup(&dir).await.0);
    restore(&first, "successor", None);
    restore(&first, "drill", Some("--drill"));
    store(&backup_after(&path("successor"), DeleteApiKey { key_id: 1 }.into()).await);
    store(&backup_after(&path("drill"), DeletePreAuthKey { key_id: 1 }.into()).await);

    for (source, name) in [(path(""), "from-location"), (first, "from-old-file")] {
        let out = restore(&source, name, None);
        assert!(out.contains("1 pre-auth key, 0 API keys"), "{out}");
    }
}

#[tokio::test]
async fn an_old_backup_with_a_higher_running_time_does_not_win_over_a_newer_one() {
    let dir = TempDir::new().unwrap();
    let path = |name: &str| dir.path().join(name).display().to_string();
    let (replica, machine) = start(&dir.path().join("old"), init()).await;
    let cluster = Cluster::new(Arc::new(replica.clone()), machine, ReplicaId(replica.id().0), 1);
    for (time, change) in [
        ("000500Z-run300", Op::from(DeletePreAuthKey { key_id: 1 })),
        ("000600Z-run180", Op::from(DeleteApiKey { key_id: 1 })),
    ] {
        cluster.ok(change).await;
        let chunks: Vec<_> = replica.backup().unwrap().map(Result::unwrap).collect().await;
        let bytes: Vec<u8> = chunks.concat();
        let id = check(bytes.as_slice()).unwrap().cluster_id;
        fs::write(path(&format!("hydrascale-a-id1-{id}-20270101T{time}.backup")), bytes).unwrap();
    }
    drop(cluster);
    replica.shutdown().await;
    let (code, out, err) = call_apart(dir.path(), &["backup", "verify", &path("")]);
    assert!(code == 0 && out.contains("run180.backup: valid backup"), "{out}{err}");
}

/// Starts a stopped single replica, makes a change, and returns a backup.
async fn backup_after(data_dir: &str, change: Op) -> Vec<u8> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let mut config = ReplicaConfig::new(Path::new(data_dir), "new", addr);
    config.timing_multiplier = TIMING_MULTIPLIER;
    let machine = Arc::new(Machine::new());
    let replica = Replica::start(config, listener, machine.clone()).await.unwrap();
    Cluster::new(Arc::new(replica.clone()), machine, ReplicaId(replica.id().0), 2).ok(change).await;
    let chunks: Vec<_> = replica.backup().unwrap().map(Result::unwrap).collect().await;
    replica.shutdown().await;
    chunks.concat()
}

#[test]
fn a_plain_file_in_a_copy_of_a_bucket_is_not_selected() {
    let dir = TempDir::new().unwrap();
    let bytes: &[u8] = include_bytes!("testdata/releases/0.1.0/backup");
    let stem = format!("hydrascale-a-id1-{}-20270101T000000Z", check(bytes).unwrap().cluster_id);
    fs::write(dir.path().join(format!("{stem}-run2.backup")), bytes).unwrap();
    fs::write(dir.path().join(format!("{stem}-run1-00.backup.age")), "ciphertext").unwrap();
    fs::write(dir.path().join(SECRET_FILE), RecoverySecret::generate().as_bytes()).unwrap();
    let (code, _, err) = call(dir.path(), &["backup", "verify", dir.path().to_str().unwrap()]);
    assert!(code == 1 && err.contains("cannot be authenticated"), "{err}");
}

#[tokio::test]
async fn a_sealed_backup_names_its_key_and_is_not_restored_without_it() {
    let dir = TempDir::new().unwrap();
    let made = dir.path().join("made.key");
    let (key, sealed) = sealed_tailnet(&made);
    let (bytes, _) = backup_of(&dir, sealed).await;
    let (found, mut again) = sealing_key(bytes.as_slice()).unwrap();
    assert_eq!(found, Some(key));
    let mut whole = Vec::new();
    again.read_to_end(&mut whole).unwrap();
    assert!(whole == bytes, "the reader starts again at the first byte");

    let file = dir.path().join("b.backup");
    fs::write(&file, &bytes).unwrap();
    let name = file.display().to_string();
    let (code, out, err) = call_apart(dir.path(), &["backup", "verify", &name]);
    let named = format!("secrets sealed under key {key}");
    assert!(code == 0 && out.contains(&named), "{out}{err}");
    let restore = ["backup", "restore", &name];
    let (code, _, err) = call_apart(dir.path(), &restore);
    let refused = format!("sealed under key {key}, but no key is configured");
    assert!(code == 1 && err.contains(&refused), "{err}");
    assert!(!dir.path().join("new").exists(), "no data directory was created");

    fs::rename(&made, dir.path().join(KEY_FILE)).unwrap();
    let (code, out, err) = call_apart(dir.path(), &restore);
    assert_eq!(code, 0, "{out}{err}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_is_not_recovered_where_it_could_not_start_for_lack_of_the_sealing_key() {
    let dir = TempDir::new().unwrap();
    let made = dir.path().join("made.key");
    let (key, sealed) = sealed_tailnet(&made);
    let data = dir.path().join("new");
    let (first, _) = start(&data, sealed).await;
    let lost = join(&first, &dir.path().join("lost")).await;
    for replica in [lost, first] {
        replica.abort().await;
    }
    let identity = fs::read(data.join("identity.json")).unwrap();
    let before = names(&data);

    let recover = ["cluster", "recover", "--unsafe", "--yes"];
    let (code, _, err) = call_apart(dir.path(), &recover);
    let refused = format!("sealed under key {key}, but no key is configured");
    assert!(code == 1 && err.contains(&refused), "{err}");
    assert!(err.contains("then recover again"), "{err}");
    assert_eq!(names(&data), before, "the data directory is unchanged");
    assert!(fs::read(data.join("identity.json")).unwrap() == identity);

    fs::rename(&made, dir.path().join(KEY_FILE)).unwrap();
    let (code, out, err) = call_apart(dir.path(), &recover);
    assert!(code == 0 && out.contains("Start the replica with `serve`"), "{out}{err}");
}

#[tokio::test]
async fn a_restore_generates_new_sealed_keys_only_if_the_sealing_key_is_lost() {
    let source = TempDir::new().unwrap();
    let old_file = source.path().join(KEY_FILE);
    let (bytes, _) = backup_of(&source, sealed_tailnet(&old_file).1).await;
    let file = source.path().join("b.backup");
    fs::write(&file, &bytes).unwrap();
    let restore = ["backup", "restore", file.to_str().unwrap(), "--generate-new-keys"];
    for is_lost in [true, false] {
        let dir = TempDir::new().unwrap();
        let (code, _, err) = call_apart(dir.path(), &restore);
        assert!(code == 1 && err.contains("no sealing key is configured"), "{err}");

        if is_lost {
            SealingKeys::add_to_file(&dir.path().join(KEY_FILE)).unwrap();
        } else {
            fs::copy(&old_file, dir.path().join(KEY_FILE)).unwrap();
        }
        let (code, _, err) = call_apart(dir.path(), &restore);
        assert_eq!((code, err.contains("Restart tailscaled")), (0, is_lost), "{err}");
        assert_eq!(has_new_noise_key(dir.path()).await, is_lost);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovery_generates_new_keys_on_request() {
    let dir = TempDir::new().unwrap();
    let (_, sealed) = sealed_tailnet(&dir.path().join("lost.key"));
    let (replica, _) = start(&dir.path().join("new"), sealed).await;
    replica.abort().await;
    drop(replica);
    SealingKeys::add_to_file(&dir.path().join(KEY_FILE)).unwrap();
    let recover = ["cluster", "recover", "--unsafe", "--yes", "--generate-new-keys"];
    let (code, _, err) = call_apart(dir.path(), &recover);
    assert!(code == 0 && err.contains("Restart tailscaled"), "{err}");
    assert!(has_new_noise_key(dir.path()).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovery_with_new_keys_keeps_the_revocations_of_a_newer_backup() {
    let dir = TempDir::new().unwrap();
    let path = |name: &str| dir.path().join(name).display().to_string();
    backup_of(&dir, sealed_tailnet(&dir.path().join("lost.key")).1).await;
    assert!(
        Command::new("cp").arg("-a").args(["old", "new"].map(path)).status().unwrap().success()
    );
    let newer = backup_after(&path("old"), DeleteApiKey { key_id: 1 }.into()).await;
    fs::write(path("newer"), newer).unwrap();
    SealingKeys::add_to_file(&dir.path().join(KEY_FILE)).unwrap();

    let from = format!("--revocations-from={}", path("newer"));
    let recover = ["cluster", "recover", "--unsafe", "--yes", "--generate-new-keys", &from];
    let (code, _, err) = call_apart(dir.path(), &recover);
    assert!(code == 0 && err.contains(": deleted") && err.contains("Restart tailscaled"), "{err}");
    let config = ReplicaConfig::new(dir.path().join("new"), "new", String::new());
    let recovered = SavedState::of_data_dir(&config, &config.data_dir).unwrap();
    assert_eq!(recovered.tailnets.first().api_keys().count(), 0);
}

/// Starts the new replica, checks its data and its seal, and returns true if its Noise key is not
/// that of [`sealed_tailnet`].
async fn has_new_noise_key(dir: &Path) -> bool {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let mut config = ReplicaConfig::new(dir.join("new"), "new", addr);
    config.keyring = Keyring::new(SealingKeys::read(&dir.join(KEY_FILE)).unwrap());
    let keys = config.keyring.keys();
    let machine = Arc::new(Machine::new());
    Replica::start(config, listener, machine.clone()).await.unwrap().shutdown().await;
    let state = machine.state();
    check_keys(&state);
    assert_eq!(sealing_key_of(&state), keys.current());
    unseal_noise_key(&keys, &state).unwrap().unwrap().expose_bytes() != &[7; 32]
}

/// Adds a second member, so that there is a quorum to lose.
async fn join(first: &Replica, data_dir: &Path) -> Replica {
    let token = first.create_join_token(WAIT_TIMEOUT, None).await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let mut config = ReplicaConfig::new(data_dir, "other", addr);
    config.timing_multiplier = TIMING_MULTIPLIER;
    Replica::join_cluster(&config, &token).await.unwrap();
    let machine = Arc::new(Machine::new());
    let other = Replica::start(config, listener, machine).await.unwrap();
    let mut status = first.status();
    let member = status.wait_for(|now| now.members.len() == 2);
    timeout(WAIT_TIMEOUT, member).await.unwrap().unwrap();
    other
}

fn names(dir: &Path) -> BTreeSet<OsString> {
    let entries = fs::read_dir(dir).unwrap();
    entries.map(|entry| entry.unwrap().file_name()).collect()
}

const SECRET_FILE: &str = "recovery.secret";
const KEY_FILE: &str = "sealing.key";
/// Timeout of operations that are much faster if they work.
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
const IN_2100_MS: i64 = 4_102_444_800_000;

#[test]
fn a_backup_is_not_written_to_a_terminal() {
    let dir = TempDir::new().unwrap();
    let (code, out, err) = call_at(dir.path(), &["backup", "create", "-"], true);
    assert!(code == 1 && err.contains("is a terminal"), "{err}");
    assert_eq!(out, "");
}

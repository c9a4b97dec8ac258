//! Data that earlier versions have written (`deploy/docs/reference/compatibility.md`). `make
//! fixtures` stores the data of a release, and these files never change after its tag.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use hydrascale_cluster::Machine;
use hydrascale_raft::{Replica, ReplicaConfig, StartError};
use tempfile::TempDir;
use tokio::net::TcpListener;

use super::backup::{TIMING_MULTIPLIER, call_apart};

fn testdata(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/testdata").join(path)
}

/// Starts a replica in the directory `new`, checks what every stored tailnet has, and returns its
/// state.
async fn start(dir: &Path) -> Arc<Machine> {
    let machine = Arc::new(Machine::new());
    let replica = try_start(dir, &machine).await.unwrap();
    replica.read_index().await.unwrap();
    replica.shutdown().await;
    for state in machine.tailnets().iter() {
        let node = state.node_by_given_name("laptop").unwrap();
        assert_eq!(node.user_id, Some(state.user_by_name("alice").unwrap().id));
        assert_eq!(node.approved_routes, ["10.0.0.0/24".parse().unwrap()]);
        assert_eq!(state.pre_auth_keys().count(), 1);
        assert_eq!(state.current_policy_version(), 1);
    }
    machine
}

async fn try_start(dir: &Path, machine: &Arc<Machine>) -> Result<Replica, StartError> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let mut config = ReplicaConfig::new(dir.join("new"), "new", addr);
    config.timing_multiplier = TIMING_MULTIPLIER;
    Replica::start(config, listener, machine.clone()).await
}

/// Returns a directory whose subdirectory `new` has the content of a stored archive.
fn unpack(archive: &str) -> TempDir {
    let dir = TempDir::new().unwrap();
    let data = dir.path().join("new");
    fs::create_dir(&data).unwrap();
    let tar = Command::new("tar").current_dir(&data).arg("-xzf").arg(testdata(archive)).status();
    assert!(tar.unwrap().success());
    dir
}

/// Returns the names and the contents of the files in the subdirectory `new`.
fn contents(dir: &TempDir) -> Vec<u8> {
    let mut tar = Command::new("tar");
    tar.current_dir(dir).args(["--create", "--sort=name", "--mtime=@0", "new"]);
    tar.output().unwrap().stdout
}

fn convert(dir: &TempDir) -> String {
    let (code, out, err) = call_apart(dir.path(), &["cluster", "convert", "--force"]);
    assert_eq!(code, 0, "{out}{err}");
    out + &err
}

async fn restore(backup: &Path) -> Arc<Machine> {
    let dir = TempDir::new().unwrap();
    let words = ["backup", "restore", &backup.display().to_string()];
    let (code, out, err) = call_apart(dir.path(), &words);
    assert_eq!(code, 0, "{out}{err}");
    start(dir.path()).await
}

/// Checks the further objects of a release's data.
fn check_release(machine: &Machine) {
    let tailnets = machine.tailnets();
    assert!(tailnets.iter().count() == 2 && tailnets.named("further").is_some());
    for state in tailnets.iter() {
        assert_eq!(state.api_keys().count(), 1);
        assert_eq!(state.oauth_clients().count(), 1);
        assert_eq!(state.services().iter().count(), 1);
        assert_eq!(state.webhooks().iter().count(), 1);
    }
}

#[tokio::test]
async fn backups_of_development_builds_are_restored() {
    for name in ["level_2.backup", "level_3.backup", "e84da64d.backup"] {
        restore(&testdata(name)).await;
    }
}

#[tokio::test]
async fn the_backups_of_all_releases_are_restored() {
    for release in fs::read_dir(testdata("releases")).unwrap() {
        let machine = restore(&release.unwrap().path().join("backup")).await;
        check_release(&machine);
    }
}

#[tokio::test]
async fn a_data_directory_of_a_recent_release_needs_no_conversion() {
    for version in ["0.2.0", "0.3.0"] {
        let dir = unpack(&format!("releases/{version}/data.tar.gz"));
        let before = contents(&dir);
        assert!(convert(&dir).contains("needs no conversion"), "{version}");
        assert!(contents(&dir) == before, "{version}");
        check_release(&*start(dir.path()).await);
    }
}

#[tokio::test]
async fn an_older_data_directory_stays_untouched_until_it_is_converted() {
    let dir = unpack("releases/0.1.0/data.tar.gz");
    let before = contents(&dir);
    let error = try_start(dir.path(), &Arc::default()).await.unwrap_err();
    assert!(error.needs_operator() && error.to_string().contains("`hydrascale cluster convert`"));
    assert!(contents(&dir) == before);

    // An interrupted attempt has left a part of the new store.
    fs::create_dir_all(dir.path().join("new/recovering/db")).unwrap();
    fs::write(dir.path().join("new/recovering/db/CURRENT"), "MANIFEST-000009\n").unwrap();
    assert!(convert(&dir).contains("Never start the other replicas"));
    assert!(convert(&dir).contains("needs no conversion"));
    check_release(&*start(dir.path()).await);
}

#[tokio::test]
async fn a_directory_between_its_old_and_its_new_store_is_not_taken_for_an_empty_one() {
    let dir = TempDir::new().unwrap();
    fs::create_dir_all(dir.path().join("new/recovering")).unwrap();
    let error = try_start(dir.path(), &Arc::default()).await.unwrap_err().to_string();
    assert!(error.contains("`cluster convert` was interrupted"), "{error}");
}

/// Runs a command that creates a cluster from the directory of a release's killed follower, and
/// checks that the cluster has the writes which the follower had not applied.
async fn check_killed_follower(version: &str, words: &[&str]) {
    let dir = unpack(&format!("releases/{version}/killed.tar.gz"));
    let acknowledged = testdata(&format!("releases/{version}/acknowledged.txt"));
    let acknowledged = fs::read_to_string(acknowledged).unwrap();
    let applied = Machine::new();
    Replica::peek(&dir.path().join("new"), &applied).unwrap();
    assert!(acknowledged.lines().any(|name| applied.state().user_by_name(name).is_none()));

    let (code, out, err) = call_apart(dir.path(), words);
    assert!(code == 0 && !format!("{out}{err}").contains("refused,"), "{out}{err}");
    let machine = start(dir.path()).await;
    check_release(&machine);
    for name in acknowledged.lines() {
        assert!(machine.state().user_by_name(name).is_some(), "{name} is lost");
    }
}

#[tokio::test]
async fn the_conversion_of_a_killed_follower_keeps_the_writes_that_it_had_not_applied() {
    check_killed_follower("0.1.0", &["cluster", "convert", "--force"]).await;
}

#[tokio::test]
async fn the_recovery_of_a_killed_follower_keeps_the_writes_that_it_had_not_applied() {
    check_killed_follower("0.3.0", &["cluster", "recover", "--unsafe", "--force"]).await;
}

#[test]
fn an_access_report_reads_each_tailnet_at_the_time_of_the_backup() {
    let dir = TempDir::new().unwrap();
    let backup = testdata("releases/0.1.0/backup").display().to_string();
    let report = |tailnet: &str| {
        let words = ["access", "report", "laptop", "--backup", &backup, "--tailnet", tailnet];
        call_apart(dir.path(), &words)
    };
    for tailnet in ["default", "further"] {
        let (code, out, err) = report(tailnet);
        assert_eq!((code, out.as_str()), (0, "No rule gives this access\n"), "{err}");
        assert!(err.contains("Access at 2026-12-31 18:59:14 UTC"), "{err}");
    }
    assert!(report("other").2.contains("has no tailnet"));
}

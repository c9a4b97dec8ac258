//! Data that earlier versions have written (`deploy/docs/reference/compatibility.md`). `make
//! fixtures` stores the data of a release, and these files never change after its tag.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use hydrascale_cluster::Machine;
use hydrascale_raft::{Replica, ReplicaConfig};
use tempfile::TempDir;
use tokio::net::TcpListener;

use super::backup::{TIMING_MULTIPLIER, call_apart};

/// Releases whose data directories this version must read.
const RECENT: [&str; 2] = ["0.1.0", "0.2.0"];

fn testdata(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/testdata").join(path)
}

/// Starts a replica in the directory `new`, checks what every stored tailnet has, and returns its
/// state.
async fn start(dir: &Path) -> Arc<Machine> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let mut config = ReplicaConfig::new(dir.join("new"), "new", addr);
    config.timing_multiplier = TIMING_MULTIPLIER;
    let machine = Arc::new(Machine::new());
    let replica = Replica::start(config, listener, machine.clone()).await.unwrap();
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
async fn the_data_directories_of_recent_releases_are_read() {
    for version in RECENT {
        let dir = TempDir::new().unwrap();
        let data = dir.path().join("new");
        fs::create_dir(&data).unwrap();
        let archive = testdata("releases").join(version).join("data.tar.gz");
        let tar = Command::new("tar").current_dir(&data).arg("-xzf").arg(archive).status();
        assert!(tar.unwrap().success());
        let machine = start(dir.path()).await;
        check_release(&machine);
    }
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

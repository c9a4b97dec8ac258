//! `apply` with files.

use super::examples::{office, run};
use super::forms::Replica;
use super::serve;

#[test]
fn a_printed_file_matches_until_the_tailnet_drifts_and_only_prune_deletes() {
    let (replica, dir) = (
        Replica::start(async |socket| serve(office().await, socket)),
        tempfile::tempdir().unwrap(),
    );
    let file = dir.path().join("tailnet.yaml");
    let apply = |flags: &str| run(&replica, &format!("apply -f {} {flags}", file.display()));
    run(&replica, "webhooks create https://chat.example/s3cret").unwrap();
    let printed = run(&replica, "apply --print").unwrap();
    assert!(printed.contains("group:prod") && !printed.contains("s3cret"), "{printed}");
    std::fs::write(&file, &printed).unwrap();
    apply("--check").unwrap();
    assert!(apply("").unwrap().contains("No changes"));

    run(&replica, "dns add wiki.example.org 10.0.0.5").unwrap();
    assert!(apply("").unwrap().contains("keep DNS record wiki.example.org"));
    apply("--prune --dry-run").unwrap();
    assert!(apply("--check").unwrap_err().contains("differs"));
    assert!(apply("--prune").unwrap().contains("delete DNS record wiki.example.org"));
    assert_eq!(run(&replica, "apply --print").unwrap(), printed);
}

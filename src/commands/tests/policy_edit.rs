//! `policy edit`, with shell commands as editors.

use std::fs;

use super::forms::Replica;
use super::{call, environment, start_replica};

const EDITOR: &str = "echo // mine >>";

fn edit(replica: &Replica, editor: &str, flags: &str) -> (u8, String, String) {
    let socket = replica.environment.variable("HEADSCALE_UNIX_SOCKET").unwrap();
    let variables = [("HEADSCALE_UNIX_SOCKET", socket), ("VISUAL", editor), ("EDITOR", "false")];
    call(&environment(&variables), &format!("hydrascale policy edit {flags}"), "")
}

fn policy(replica: &Replica) -> String {
    call(&replica.environment, "hydrascale policy get", "").1
}

/// Reads and deletes the file that the command has left behind.
fn take_draft(notes: &str) -> Option<String> {
    let path = notes.lines().find_map(|line| line.strip_prefix("Editing "))?;
    let text = fs::read_to_string(path).ok()?;
    fs::remove_file(path).ok()?;
    Some(text)
}

#[test]
fn edits_are_applied_and_leave_no_file() {
    let replica = Replica::start(start_replica);
    for (editor, result) in [("true", "not changed"), (EDITOR, "updated"), (EDITOR, "updated")] {
        let (code, out, err) = edit(&replica, editor, "");
        assert!(code == 0 && out.contains(result), "{out}{err}");
        assert_eq!(take_draft(&err), None);
    }
    assert!(policy(&replica).ends_with("// mine\n// mine\n"));
}

#[test]
fn edits_that_are_not_applied_are_kept() {
    let replica = Replica::start(start_replica);
    let invalid = "echo mine >>";
    let failing = "(echo // mine; false) >>";
    for (editor, flags, expected) in [(invalid, "", 1), (failing, "", 1), (EDITOR, "--dry-run", 0)]
    {
        let (code, _, err) = edit(&replica, editor, flags);
        assert!(code == expected && err.contains("Your edits are saved"), "{editor}: {err}");
        assert!(take_draft(&err).unwrap().contains("mine"));
        assert!(!policy(&replica).contains("mine"));
    }
}

#[test]
fn the_commands_for_kept_edits_go_to_the_same_cluster() {
    let replica = Replica::start(start_replica);
    let dir = tempfile::tempdir().unwrap();
    let config = dir.path().join("staging.yaml");
    fs::write(&config, "cli: {timeout: 30s}\n").unwrap();
    let flag = format!("--config {}", config.display());
    let (_, _, err) = edit(&replica, "echo mine >>", &flag);
    assert!(take_draft(&err).is_some(), "{err}");
    assert_eq!(err.matches(&format!(": hydrascale {flag} policy ")).count(), 2, "{err}");
}

#[test]
fn a_concurrent_change_is_not_overwritten() {
    let replica = Replica::start(start_replica);
    let dir = tempfile::tempdir().unwrap();
    let pipe = dir.path().join("pipe");
    assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    // The editor runs from the moment that the pipe opens until it is closed.
    let editor = format!("cat {}; {EDITOR}", pipe.display());
    for theirs in ["// first\n{}", "// second\n{}"] {
        let (variables, pipe) = (replica.environment.clone(), pipe.clone());
        let colleague = std::thread::spawn(move || {
            let _open = fs::File::create(pipe).unwrap();
            call(&variables, "hydrascale policy set --file -", theirs).0
        });
        let (code, _, err) = edit(&replica, &editor, "");
        assert!(code == 1 && err.contains("while you were editing"), "{err}");
        assert!(err.contains("After you merge") && !err.contains("ts-default"), "{err}");
        assert_eq!(colleague.join().unwrap(), 0);
        assert!(take_draft(&err).unwrap().contains("mine"));
        assert_eq!(policy(&replica), theirs);
    }
}

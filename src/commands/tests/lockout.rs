//! Commands that take away the access of their own caller, or of the last owner.

use hydrascale_api::testing::{TestTailnet, session};
use hydrascale_config::Environment;
use serde_json::json;
use tokio::runtime::Runtime;

use super::dry_run::terminal::Terminal;
use super::examples::{office, run};
use super::forms::Replica;
use super::{call, environment, serve, serve_with_keys};

/// Returns the environments of the admins ann and carol. Their sessions are the API keys 1 and 3,
/// and that of the member bob is the key 2.
async fn start() -> [Environment; 2] {
    let world = TestTailnet::new().await;
    let mut keys = Vec::new();
    for (id, name, role) in [(1, "ann", "admin"), (2, "bob", "member"), (3, "carol", "admin")] {
        world.user(name).await;
        world.ok("POST", &format!("/user/{id}/role/{role}"), json!({})).await;
        keys.push(session(&world, id).await);
    }
    let address = serve_with_keys(world).await;
    [0, 2].map(|index| {
        let key = &keys[index];
        environment(&[("HYDRASCALE_CLI_ADDRESS", &address), ("HYDRASCALE_CLI_API_KEY", key)])
    })
}

#[test]
fn the_target_that_locks_out_the_caller_comes_last() {
    let server = Runtime::new().unwrap();
    let mut failures = Vec::new();
    for (line, result) in [
        ("users suspend ann bob", "is suspended"),
        ("users offboard ann bob --revoke all", "Off-boarded user"),
        ("apikeys expire 1 2", "Expired API key"),
        ("apikeys delete 1 2", "Deleted API key"),
        ("credentials revoke api-key:1 api-key:2", "Revoked:"),
    ] {
        let [ann, _] = server.block_on(start());
        let (code, out, err) = call(&ann, &format!("hydrascale {line} --yes"), "");
        if code != 0 || out.matches(result).count() != 2 {
            failures.push(format!("{line}: {out}{err}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn nothing_changes_if_two_targets_would_each_lock_out_the_caller() {
    let server = Runtime::new().unwrap();
    let [ann, carol] = server.block_on(start());
    let (_, key, _) = call(&ann, "hydrascale apikeys create child", "");
    let address = ann.variable("HYDRASCALE_CLI_ADDRESS").unwrap();
    let child =
        environment(&[("HYDRASCALE_CLI_ADDRESS", address), ("HYDRASCALE_CLI_API_KEY", key.trim())]);
    let line = "hydrascale credentials revoke api-key:2 api-key:4 api-key:1 --yes";
    let (code, _, err) = call(&child, line, "");
    assert!(code == 1 && err.contains("nothing was changed"), "{err}");
    let (_, shown, _) = call(&carol, "hydrascale credentials show api-key:2 api-key:4", "");
    assert!(shown.contains("api-key:2") && !shown.contains("inactive"), "{shown}");
}

#[test]
fn no_user_is_deleted_if_a_later_deletion_would_be_refused() {
    let server = Runtime::new().unwrap();
    let [ann, carol] = server.block_on(start());
    let (code, _, err) = call(&ann, "hydrascale users delete bob ann --yes", "");
    assert!(code == 1 && err.contains("no users were deleted, because of ann"), "{err}");
    assert!(call(&carol, "hydrascale users list", "").1.contains("bob"));
}

#[test]
fn removing_the_last_owner_needs_a_typed_word_and_only_one_answer() {
    let replica = Replica::start(async |socket| serve(office().await, socket));
    run(&replica, "users role set frank owner").unwrap();
    run(&replica, "users create zoe").unwrap();
    for (line, answer, result) in [
        ("users role set frank member", "y", "Nothing was changed"),
        ("users suspend zoe frank", "n", "Nothing was changed"),
        ("users delete frank", "y", "User not destroyed"),
        ("users delete frank", "confirm", "Deleted user frank"),
    ] {
        let mut terminal = Terminal::run(&replica, &format!("hydrascale {line}"));
        terminal.expect_question(&["removes the last owner", "Type \"confirm\""]);
        terminal.answer(answer);
        terminal.expect_result(result);
    }
}

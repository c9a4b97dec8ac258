//! Runs the examples of the help, each against its own copy of a small tailnet.

use std::path::Path;

use hydrascale_api::testing::TestTailnet;
use hydrascale_cli::program::EXAMPLES;
use hydrascale_proto::state::v1::StartSshCheck;
use hydrascale_state::testing::op;
use hydrascale_types::ReplicaId;
use serde_json::Value;
use tokio::runtime::Runtime;

use super::backup::call_apart;
use super::forms::Replica;
use super::{LOG_DAY, call, environment, serve};

const POLICY: &str = r#"{"groups": {"group:eng": ["alice@"], "group:leads": ["bob@"], "group:prod": []},
    "tagOwners": {"tag:ci": [], "tag:db": [], "tag:linux": [], "tag:server": []},
    "grants": [{"src": ["group:prod"], "dst": ["tag:db"], "ip": ["5432"]}]}"#;

/// Script of the scenario that runs the examples that need real processes.
const SCRIPT: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../chaos-tests/tests/guides/examples.sh");
/// Commands that need a data directory or a configuration file instead of a replica.
const OFFLINE: [&str; 5] =
    ["backup drill", "backup restore", "backup list", "cluster init", "config migrate"];
/// Commands that need a signed-in user; `access.rs` runs their examples.
const PERSONAL: [&str; 3] = ["access request", "access approve", "access deny"];
/// Commands that need a reviewer, a receiver, a recording or an inventory; `reviews.rs`,
/// `streams.rs`, `archive.rs` and `inventories.rs` run all their examples.
const IN_SEQUENCE: [&str; 9] = [
    "inventories",
    "nodes posture confirm",
    "nodes posture import",
    "access reviews",
    "audit streams",
    "audit verify --bucket",
    "sessions export",
    "sessions play",
    "sessions show",
];
/// The only example that no test can run: clients for Linux collect no socket statistics.
const UNSUPPORTED: &str = "debug sockstats laptop";

const PENDING_LOGIN: &str = "hskey-authreq-0123456789abcdef01234567";
const PENDING_SSH_LOGIN: &str = "hskey-authreq-aaaaaaaaaaaaaaaaaaaaaaaa";

/// Commands that run before the examples of other commands. A prefix stands for its first example.
const PREPARATIONS: &[(&str, &[&str])] = &[
    ("access grant", &["access shorten", "access revoke"]),
    ("settings set connection_logs.enabled true", &["access report --unused"]),
    ("apikeys create", &["apikeys"]),
    ("cluster join-token create", &["cluster join-token"]),
    ("dns add", &["dns delete"]),
    ("dns profiles set", &["dns profiles"]),
    ("federated-identities create", &["federated-identities"]),
    ("nodes delete", &["nodes restore", "undo"]),
    ("oauth-clients create", &["oauth-clients"]),
    ("oauth-clients create --scope dns --user alice", &["credentials"]),
    ("services create", &["services", "reservations"]),
    ("services approve", &["services reset"]),
    ("services delete", &["reservations"]),
    ("tailnets create acme", &["tailnets"]),
    ("tailnets delete acme --now", &["tailnets release"]),
    ("users delete", &["users undelete"]),
    ("webhooks create", &["webhooks"]),
];

/// Made-up IDs in the examples, each with the list and the field that has a real one.
const PLACEHOLDERS: [(&str, &str, &str); 5] = [
    ("hskey-auth-0123456789ab", "preauthkeys list", "key"),
    ("hskey-api-0123456789ab", "apikeys list", "prefix"),
    ("3f9c0a51d27e", "oauth-clients list", "id"),
    ("5c1f0e9a7b3d", "cluster join-token list", "id"),
    ("1234", "audit list --action node.delete", "id"),
];

/// Endings of the arguments that name a file or a directory.
const FILES: [&str; 7] = ["tailnet.yaml", ".hujson", ".json", ".jsonl", ".key", ".keys", "/man1"];

pub(super) async fn office() -> TestTailnet {
    let mut world = TestTailnet::new().await;
    world.propose(op::set_policy("{}")).await;
    world.propose(op::set_policy(POLICY)).await;
    world.node("alice", "laptop", &[]).await;
    world.node("bob", "phone", &[]).await;
    world.node("carol", "router", &["tag:server"]).await;
    world.node("dave", "db-1", &["tag:db"]).await;
    world.node("heidi", "build-1", &["tag:linux"]).await;
    world.node("ivan", "web-1", &["tag:server"]).await;
    world.user("frank").await;
    let hostinfo = r#"{"Hostname": "router", "RoutableIPs": ["10.1.0.0/16", "0.0.0.0/0", "::/0"]}"#;
    world.propose(op::report_hostinfo(3, hostinfo)).await;
    world.propose(op::requestable("group:prod")).await;
    world.pending_login(PENDING_LOGIN, "tablet").await;
    for id in 2..=4 {
        world.control.join(ReplicaId(id)).await.unwrap();
    }
    world.control.set_tolerated_failures(1);
    world
}

/// Runs a command, answers yes to its questions, and returns its output or its error.
pub(super) fn run(replica: &Replica, line: &str) -> Result<String, String> {
    let socket = replica.environment.variable("HEADSCALE_UNIX_SOCKET").unwrap_or_default();
    let variables = environment(&[("HEADSCALE_UNIX_SOCKET", socket), ("EDITOR", "true")]);
    match call(&variables, &format!("hydrascale {line}"), "y\ny\n") {
        (0, out, _) => Ok(out),
        (_, _, err) => Err(format!("{line}: {err}")),
    }
}

fn is_example_of(commands: &[&str], example: &str) -> bool {
    commands.iter().any(|command| format!("{example} ").starts_with(&format!("{command} ")))
}

pub(super) fn first_example(command: &str) -> Option<&'static str> {
    EXAMPLES.lines().find(|line| is_example_of(&[command], line))
}

fn run_example(replica: &Replica, example: &str) -> Result<String, String> {
    for &(command, dependents) in PREPARATIONS {
        if is_example_of(dependents, example) && !is_example_of(&[command], example) {
            let first = first_example(command);
            run(replica, &format!("{} --force", first.unwrap_or(command)))?;
        }
    }
    let dir = tempfile::tempdir().map_err(|error| error.to_string())?;
    let words = example.split(' ').map(|word| substitute(word, replica, dir.path()));
    let mut line = words.collect::<Result<Vec<_>, _>>()?.join(" ");
    if is_example_of(&["auth approve"], example) {
        line = line.replace(PENDING_LOGIN, PENDING_SSH_LOGIN);
    }
    // The archive is on the log's clock. The last --since counts.
    if is_example_of(&["connections list", "sessions list"], example) {
        line += " --since 2025-06-01";
    }
    // The last --wait counts, so a failure does not take minutes.
    let wait = if line.contains("--wait") || line == "cluster leave" { "--wait 0s" } else { "" };
    run(replica, &format!("{line} {wait} --force"))
}

/// Replaces a made-up ID, file or replica with one that exists.
fn substitute(word: &str, replica: &Replica, dir: &Path) -> Result<String, String> {
    if let Some(&(id, list, field)) = PLACEHOLDERS.iter().find(|entry| word.ends_with(entry.0)) {
        let json = run(replica, &format!("{list} -o json"))?;
        let items: Value = serde_json::from_str(&json).unwrap_or_default();
        let real =
            items[0][field].as_str().ok_or_else(|| format!("{list}: no {field} in {json}"))?;
        return Ok(word.replace(id, real.trim_end_matches("-***")));
    }
    // The history of access is on the log's clock.
    if matches!(word, "2026-10-01" | "2026-11-15") {
        return Ok(format!("{LOG_DAY}T15:06:40.123Z"));
    }
    if !FILES.iter().any(|ending| word.ends_with(*ending)) {
        return Ok(word.replace("replica-", "local-"));
    }
    let path = dir.join(word.trim_start_matches('/'));
    let written = match word {
        "policy.hujson" => std::fs::write(&path, POLICY.replace("5432", "443")),
        "tailnet.yaml" => std::fs::write(&path, run(replica, "apply --print")?),
        "audit.jsonl" => std::fs::write(&path, run(replica, "audit export")?),
        _ => Ok(()),
    };
    written.map_err(|error| error.to_string())?;
    Ok(path.display().to_string())
}

/// Fails if a command prints a table, and its help lacks the flag for tables.
fn check_wide(example: &str, out: &str) -> Result<(), String> {
    let help = || call(&environment(&[]), &format!("hydrascale {example} --help"), "").1;
    match out.contains(" | ") && !help().contains("--wide") {
        true => Err(format!("{example}: the help lacks --wide")),
        false => Ok(()),
    }
}

/// Returns the examples that other tests run.
fn run_elsewhere(script: &str) -> Vec<&str> {
    let calls = script.lines().filter_map(|line| line.split_once(" example "));
    let mut examples =
        Vec::from_iter(calls.filter_map(|(_, rest)| rest.split(['>', '|']).next()).map(str::trim));
    for command in OFFLINE.into_iter().chain(PERSONAL) {
        examples.push(first_example(command).unwrap());
    }
    examples.extend(EXAMPLES.lines().filter(|line| is_example_of(&IN_SEQUENCE, line)));
    examples
}

#[test]
fn every_example_of_the_help_succeeds() {
    let runtime = Runtime::new().unwrap();
    let world = runtime.block_on(office());
    runtime.block_on(world.propose(StartSshCheck {
        auth_id: PENDING_SSH_LOGIN.to_owned(),
        src_node_id: 1,
        dst_node_id: 2,
        local_user: "root".to_owned(),
    }));
    let script = std::fs::read_to_string(SCRIPT).unwrap();
    let elsewhere = run_elsewhere(&script);
    let mut failures = Vec::new();
    for example in EXAMPLES.lines() {
        if example != UNSUPPORTED && !elsewhere.contains(&example) {
            let replica = Replica::start(async |socket| serve(world.fork(), socket));
            let result = run_example(&replica, example);
            failures.extend(result.and_then(|out| check_wide(example, &out)).err());
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn the_examples_that_need_no_running_replica_succeed() {
    let backup = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/testdata/releases/0.1.0/backup");
    for command in OFFLINE {
        let dir = tempfile::tempdir().unwrap();
        let copy = dir.path().join("tailnet.backup");
        std::fs::copy(backup, &copy).unwrap();
        // `call_apart` supplies the configuration.
        let example = first_example(command).unwrap().split(' ');
        let words = example.take_while(|word| *word != "--config").map(|word| match word {
            "tailnet.backup" => copy.to_str().unwrap(),
            _ if word.starts_with("s3://") => dir.path().to_str().unwrap(),
            _ => word,
        });
        let (code, _, err) = call_apart(dir.path(), &Vec::from_iter(words));
        assert_eq!(code, 0, "{command}: {err}");
    }
}

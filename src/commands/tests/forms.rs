//! Both forms of machine-readable output: the form of headscale up to 0.29, and the form of its main
//! branch.
//!
//! `testdata/forms.txt` contains commands with their output in both forms, or once if the forms are
//! equal; `!` marks the error stream. `UPDATE_GOLDENS=1 cargo test -p hydrascale-commands`
//! rewrites the file.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use hydrascale_api::testing::TestTailnet;
use hydrascale_cli::program::tree;
use hydrascale_config::Environment;
use hydrascale_state::testing::op;
use tempfile::TempDir;
use tokio::runtime::Runtime;

use super::{call, environment, mask, serve, start_replica};

/// Groups of commands that have one form.
const ONE_FORM: [&str; 31] = [
    "apply",
    "inventories",
    "keys",
    "tailnets",
    "access",
    "credentials",
    "reservations",
    "import",
    "ingress",
    "agent",
    "recorder",
    "connections",
    "sessions",
    "export",
    "serve",
    "setup",
    "demo",
    "configtest",
    "doctor",
    "config",
    "dumpConfig",
    "mockoidc",
    "stun",
    "oidc",
    "version",
    "policy",
    "settings",
    "cluster",
    "backup",
    "generate",
    "completion",
];

/// Seconds of the in-memory log's clock; other times are from the host's clock and are masked.
const LOG_SECONDS: &str = "1750000000";

/// Replica that answers on a socket.
pub(super) struct Replica {
    pub(super) environment: Environment,
    _server: Runtime,
    _dir: TempDir,
}

impl Replica {
    /// Starts a replica; `fill` creates its nodes and serves it on the given socket.
    pub(super) fn start(fill: impl AsyncFnOnce(&Path)) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let socket = dir.path().join("replica.sock");
        let server = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
        server.block_on(fill(socket.as_path()));
        Self {
            environment: environment(&[("HEADSCALE_UNIX_SOCKET", socket.to_str().unwrap())]),
            _server: server,
            _dir: dir,
        }
    }

    /// Runs a command and returns its exit code and output.
    fn print(&self, line: &str) -> (u8, String) {
        let (code, out, err) = call(&self.environment, &format!("{line} -o json-line"), "");
        let mut printed = out;
        for line in err.lines() {
            writeln!(printed, "!{line}").unwrap();
        }
        (code, mask_seconds(&mask(&printed)))
    }
}

/// Masks times of the host's clock in the form that [`mask`] does not know.
fn mask_seconds(text: &str) -> String {
    let mut parts = text.split("\"seconds\":");
    let mut masked = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (time, rest) = part.split_once('}').unwrap();
        let is_known = time.starts_with(LOG_SECONDS) || time.starts_with('-');
        let shown = if is_known { time } else { "<time>" };
        write!(masked, "\"seconds\":{shown}}}{rest}").unwrap();
    }
    masked
}

#[test]
fn scripts_for_released_headscale_read_the_output_of_every_command() {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../cli/testdata/forms.txt");
    let recorded = std::fs::read_to_string(&path).unwrap();
    let replicas = [(); 2].map(|()| Replica::start(start_replica));
    let mut replayed = String::new();
    for line in recorded.lines() {
        let Some(command) = line.strip_prefix("$ ") else {
            if line.starts_with('#') {
                writeln!(replayed, "{line}").unwrap();
            }
            continue;
        };
        let (code, released) = replicas[0].print(&format!("/usr/bin/headscale {command}"));
        let (same_code, main) = replicas[1].print(&format!("/usr/bin/hydrascale {command}"));
        assert_eq!(code, same_code, "{command}");
        writeln!(replayed, "{line}").unwrap();
        if released == main {
            replayed.push_str(&main);
        } else {
            write!(replayed, "0.29 {released}0.30 {main}").unwrap();
        }
    }
    if std::env::var_os("UPDATE_GOLDENS").is_some() {
        std::fs::write(&path, &replayed).unwrap();
    }
    for (number, (got, wanted)) in replayed.lines().zip(recorded.lines()).enumerate() {
        assert_eq!(got, wanted, "line {}", number + 1);
    }
    assert_eq!(replayed.lines().count(), recorded.lines().count());

    let root = tree::<crate::Command>("headscale");
    let groups = root.get_subcommands().filter(|subcommand| !subcommand.is_hide_set());
    for group in groups.filter(|group| !ONE_FORM.contains(&group.get_name())) {
        for name in names(group) {
            let is_used = |line: &str| line == name || line.starts_with(&format!("{name} "));
            let mut used = recorded.lines().filter_map(|line| line.strip_prefix("$ "));
            assert!(used.any(is_used), "{name} is missing in forms.txt");
        }
    }
}

/// Returns the full names of a command's subcommands, or else its own.
fn names(command: &clap::Command) -> Vec<String> {
    let own = command.get_name();
    if !command.has_subcommands() {
        return vec![own.to_owned()];
    }
    let below = command.get_subcommands().filter(|sub| !sub.is_hide_set()).flat_map(names);
    below.map(|name| format!("{own} {name}")).collect()
}

/// Returns what jq prints for `.[] | select(.last_seen.seconds < $limit) | .id`: for jq, an absent
/// value is smaller than any number.
fn unseen_since(limit: i64, nodes: &str) -> Vec<String> {
    let nodes: Vec<serde_json::Value> = serde_json::from_str(nodes).unwrap();
    let is_old = |node: &&serde_json::Value| {
        let seconds = node["last_seen"]["seconds"].as_i64();
        seconds.is_none_or(|seconds| seconds < limit)
    };
    let old = nodes.iter().filter(is_old);
    old.map(|node| node["id"].to_string()).collect()
}

/// Node 1 has been away for a year, node 2 has been connected for as long, and node 3 is new.
#[test]
fn a_script_that_expires_unseen_nodes_expires_no_others() {
    let day = Duration::from_secs(24 * 3600);
    let replica = Replica::start(async |socket: &Path| {
        let mut world = TestTailnet::new().await;
        world.node("alice", "away", &[]).await;
        world.node("bob", "connected", &[]).await;
        world.propose(op::open_stream(2, 1, 1)).await;
        world.control.advance(365 * day);
        world.node("carol", "new", &[]).await;
        serve(world, socket);
    });
    let limit = LOG_SECONDS.parse::<i64>().unwrap() + 30 * 24 * 3600;

    let (_, nodes, _) = call(&replica.environment, "headscale nodes list -o json", "");
    let unseen = unseen_since(limit, &nodes);
    assert_eq!(unseen, ["1"], "{nodes}");
    let expire = format!("headscale nodes expire -i {}", unseen[0]);
    let (code, _, err) = call(&replica.environment, &expire, "");
    assert_eq!(code, 0, "{err}");
}

#[test]
fn one_setting_overrides_the_name_of_the_program() {
    let mut replica = Replica::start(start_replica);
    let socket = replica.environment.variable("HEADSCALE_UNIX_SOCKET").unwrap().to_owned();
    for (form, id) in [("0.29", "\"id\":1,"), ("0.30", "\"id\":\"1\",")] {
        replica.environment = environment(&[
            ("HEADSCALE_UNIX_SOCKET", &socket),
            ("HYDRASCALE_CLI_OUTPUT_FORM", form),
        ]);
        for program in ["headscale", "hydrascale"] {
            let (_, users) = replica.print(&format!("{program} users list"));
            assert!(users.contains(id), "{program} {form}: {users}");
        }
        let (_, version) = replica.print("headscale version");
        assert!(version.contains(form), "{form}: {version}");
    }
}

//! Connections and recorded sessions, from a stand-in for the archive.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse as _, Response};
use hydrascale_api::Access;
use hydrascale_cli::program::EXAMPLES;
use serde_json::{Value, json};

use super::dry_run::terminal::Terminal;
use super::examples::{office, run};
use super::forms::Replica;
use super::{call, call_on, check_transcript, serve_edited, serve_router};

const START: &str = "2025-06-15T15:00:00Z";
const END: &str = "2025-06-15T15:02:05Z";
/// Sets the title and the clipboard, asks for the position of the cursor, and starts a link.
const ESCAPES: &str = "\x1b]0;title\x07\x1b]52;c;eA==\x07\x1b[6n\x1b]8;;https://a.test\x07";

fn party(node: &str, user: &str, tags: &[&str]) -> Value {
    json!({"nodeId": "1", "node": node, "userId": "", "user": user, "tags": tags})
}

/// The session `long` has the parts 1 and 3.
fn recording(id: &str) -> Value {
    let (part, ending) = match id {
        "long" => (1, "continued"),
        "long.3" => (3, "interrupted"),
        _ => (1, "complete"),
    };
    json!({
        "id": id, "part": part, "source": party("laptop", "alice", &[]),
        "server": party("db-1", "", &["tag:db"]), "localUser": "root", "container": "",
        "command": "", "recorder": "recorder-1", "started": START, "ended": END, "ending": ending,
        "bytes": 2048, "sha256": "ab".repeat(32),
    })
}

fn cast(id: &str) -> String {
    let events = match id {
        "long" => [json!([0.5, "o", "first\r\n\x1b[3"]), json!([0.6, "i", "typed"])],
        "long.3" => [json!([9e9, "o", "1mthird\r\n"]), json!("damaged")],
        "idle" => [json!([0, "o", "waiting"]), json!([3600, "o", " done"])],
        _ => [json!([0, "o", format!("db> id\r\n{ESCAPES}")]), json!([0.1, "o", "uid=0\r\n"])],
    };
    format!("{}\n{}\n{}\n", json!({"version": 2, "width": 40, "height": 5}), events[0], events[1])
}

fn connections() -> Value {
    let row = |reporter: &str, destination: &str, protocol: &str, port: Option<u16>| {
        json!({
            "source": party("laptop", "=alice", &[]), "reporter": party(reporter, "", &["tag:db"]),
            "destination": destination, "protocol": protocol, "port": port, "first": START,
            "last": END, "connections": if protocol.is_empty() { 0 } else { 3 }, "bytesSent": 1536,
            "bytesReceived": 3 << 20, "perPeer": protocol.is_empty(),
        })
    };
    let rows = [
        row("db-1", "db-1", "tcp", Some(5432)),
        row("router", "10.1.0.7", "icmp", None),
        row("web-1", "web-1", "", None),
    ];
    json!({"since": START, "until": END, "rows": rows, "warnings": ["db-2 has no agent"]})
}

fn status() -> Value {
    let agent = |node: &str, since: Option<&str>, ports: &[u16]| {
        json!({
            "nodeId": "1", "node": node, "lastReport": END, "completeSince": since,
            "perPeer": ports.is_empty(), "hiddenPorts": ports,
        })
    };
    json!({
        "inBucket": false, "usedBytes": 5 << 20, "maxBytes": 1 << 30, "maxAgeMs": 15_552_000_000_u64,
        "logsConnections": true, "logsInternetDestinations": false, "warnings": [],
        "agents": [agent("db-1", Some(START), &[22, 443]), agent("web-1", None, &[])],
    })
}

async fn answer(request: Request, next: Next) -> Response {
    let path = request.uri().path().trim_start_matches("/api/v1/").to_owned();
    let body = match Vec::from_iter(path.split('/')).as_slice() {
        ["archive"] => status(),
        ["connection"] => connections(),
        ["recording"] => {
            let recordings = ["3f9a1c2b7d4e5f60", "long.3", "long"].map(recording);
            json!({"recordings": recordings, "hasMore": true, "warnings": []})
        }
        ["recording", id] => {
            let parts = if id.starts_with("long") { vec!["long", "long.3"] } else { vec![*id] };
            json!({"recording": recording(id), "parts": parts, "auditRecord": "7"})
        }
        ["recording", id, "cast"] => return cast(id).into_response(),
        _ => return next.run(request).await,
    };
    axum::Json(body).into_response()
}

fn start() -> Replica {
    Replica::start(async |socket| {
        let world = office().await;
        let router = world.router(Access::LocalTrust).layer(from_fn(answer));
        serve_router(world, router, socket);
    })
}

#[test]
fn the_transcript_of_the_archive_is_reproduced() {
    check_transcript("archive.txt", &start());
}

#[test]
fn the_examples_of_sessions_succeed() {
    let (replica, dir) = (start(), tempfile::tempdir().unwrap());
    let file = dir.path().join("session.cast");
    for example in EXAMPLES.lines().filter(|line| line.starts_with("sessions ")) {
        run(&replica, &example.replace("session.cast", file.to_str().unwrap())).unwrap();
    }
    assert_eq!(fs::read_to_string(&file).unwrap(), cast("3f9a1c2b7d4e5f60"));
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let again = run(&replica, &format!("sessions export long --file {}", file.display()));
    assert!(again.unwrap_err().contains("exists"));
}

#[test]
fn a_replay_passes_no_escape_sequence_of_the_recording_to_the_terminal() {
    let line = "hydrascale sessions play 3f9a1c2b7d4e5f60 --speed 1000";
    let (code, out, err) = call_on(&start().environment, line, "", true);
    assert_eq!(code, 0, "{err}");
    assert!(!out.contains("\x1b]") && !out.contains("[6n") && !out.contains('\x07'), "{out:?}");
    assert!(out.ends_with("\x1b[?1049ldb> id\nuid=0\n"), "{out:?}");
}

#[test]
fn ctrl_c_stops_a_replay_and_restores_the_terminal() {
    let replica = start();
    let mut terminal = Terminal::run(&replica, "hydrascale sessions play idle --idle-limit 1h");
    terminal.interrupt_after("waiting");
    terminal.expect_result("\x1b[?7h\x1b[?25h\x1b[?1049lwaiting\r\n");
}

#[test]
fn a_report_has_the_last_use_only_if_the_server_tells_it() {
    let with = |edit| {
        Replica::start(async |socket| {
            serve_edited(office().await, socket, "/api/v1/access/report", edit);
        })
    };
    let print = |replica: &Replica, flags: &str| {
        let line = format!("hydrascale access report {flags}");
        let (_, out, err) = call(&replica.environment, &line, "");
        out + &err
    };
    let new = with(|report| {
        *report = unused_report(json!({"lastUsed": null, "unusedSince": START}));
    });
    assert!(print(&new, "--unused 90d").contains("| unused since 2025-06-15 15:00:00 UTC"));
    assert!(print(&new, "tag:db --csv").contains(",\"Notes\",\"Last use\"\n"));
    assert!(print(&new, "--unused 90d --at 1d").contains("cannot be used with"));
    let old = with(|report| *report = unused_report(Value::Null));
    assert!(print(&old, "--unused 90d").contains("upgrade it"));
    assert!(!print(&old, "tag:db --csv").contains("Last use"));
}

fn unused_report(usage: Value) -> Value {
    let mut row = json!({
        "name": "alice", "kind": "user", "id": "1", "devices": [], "access": "permanent",
        "source": "alice@", "destination": "tag:db", "hosts": [], "ports": ["tcp:5432"],
        "sshUsers": [], "rule": "grants[0]", "line": 1, "notes": [], "approvers": [], "until": null,
    });
    row["usage"] = usage;
    json!({"at": END, "rows": [row], "warnings": []})
}

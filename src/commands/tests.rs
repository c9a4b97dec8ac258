//! Replays a transcript of commands against a replica in this process, over its local socket.
//!
//! `src/cli/testdata/transcript.txt` has commands and their output. Lines that begin with `$ ` are
//! commands, with `?` in front if the command fails; `<` marks a line of standard input, `!` a line
//! of the error stream. `UPDATE_GOLDENS=1 cargo test -p hydrascale-commands` rewrites the file; review the
//! difference.

mod access;
mod api;
mod apply;
mod archive;
mod audit;
pub(crate) mod backup;
mod daily_jobs;
mod dry_run;
mod examples;
mod files;
mod forms;
mod guesses;
mod guests;
mod guides;
mod headscale;
mod help;
mod inventories;
mod keys;
mod lockout;
mod logins;
mod messages;
mod policy_edit;
mod prune;
mod releases;
mod removal;
mod reviews;
mod settings;
mod status;
mod streams;
mod tables;
mod transfer;
mod typed_values;
mod undo;
mod updates;
mod users;
mod verbs;
mod webhooks;

use std::ffi::OsString;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use hydrascale_api::Access;
use hydrascale_api::testing::TestTailnet;
use hydrascale_config::{Config, Environment};
use hydrascale_raft::Fatal;
use hydrascale_server::ServeError;
use hydrascale_state::testing::op;
use hydrascale_types::ReplicaId;
use tokio::net::{TcpListener, UnixListener};

use super::{DemoArgs, EXIT_NO_RESTART, Hooks, Output, exit_code, run};

/// Date of the in-memory log's clock; other times are from the host's clock and are masked.
const LOG_DAY: &str = "2025-06-15";

fn hooks() -> Hooks {
    Hooks {
        serve: |config: Config| anyhow::bail!("serves {}", config.server_url),
        demo: |args: DemoArgs, _| anyhow::bail!("shows {} replicas", args.replicas),
        ingress: |_| Ok(()),
        recorder: |_| Ok(()),
        agent: |_| Ok(()),
    }
}

fn environment(pairs: &[(&str, &str)]) -> Environment {
    let pairs = pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    Environment::new(pairs, None)
}

/// Runs a command and returns its exit code, output and error output.
fn call(environment: &Environment, line: &str, input: &str) -> (u8, String, String) {
    call_on(environment, line, input, false)
}

/// Like [`call`]; `is_terminal` tells if standard output counts as a terminal.
fn call_on(
    environment: &Environment,
    line: &str,
    input: &str,
    is_terminal: bool,
) -> (u8, String, String) {
    let argv: Vec<OsString> = split(line).into_iter().map(OsString::from).collect();
    let mut out = Vec::new();
    let mut err = Vec::new();
    let mut input = input.as_bytes();
    let mut output = Output::new(&mut out, &mut err, &mut input, is_terminal);
    let code = run(&argv, environment, &hooks(), &mut output);
    (code, String::from_utf8(out).unwrap(), String::from_utf8(err).unwrap())
}

/// Splits a line at white space; `""` is an empty word, and `␣` is a space within a word.
fn split(line: &str) -> Vec<String> {
    line.split_whitespace().map(|word| word.replace("\"\"", "").replace('␣', " ")).collect()
}

#[test]
fn the_transcript_is_reproduced() {
    check_transcript("transcript.txt", &forms::Replica::start(start_replica));
}

fn check_transcript(name: &str, replica: &forms::Replica) {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../cli/testdata").join(name);
    let recorded = std::fs::read_to_string(&path).unwrap();
    let replayed = replay(&recorded, &replica.environment);
    if std::env::var_os("UPDATE_GOLDENS").is_some() {
        std::fs::write(&path, &replayed).unwrap();
    }
    for (number, (got, wanted)) in replayed.lines().zip(recorded.lines()).enumerate() {
        assert_eq!(got, wanted, "line {}", number + 1);
    }
    assert_eq!(replayed.lines().count(), recorded.lines().count());
}

async fn start_replica(socket: &Path) {
    let mut world = TestTailnet::new().await;
    world.node("carol", "printer", &["tag:office"]).await;
    world.pending_login("hskey-authreq-0123456789abcdef01234567", "laptop").await;
    world.pending_login("hskey-authreq-111111111111111111111111", "phone").await;
    world.control.join(ReplicaId(2)).await.unwrap();
    serve(world, socket);
}

fn serve(world: TestTailnet, socket: &Path) {
    let router = world.router(Access::LocalTrust);
    serve_router(world, router, socket);
}

fn serve_router(world: TestTailnet, router: Router, socket: &Path) {
    let listener = UnixListener::bind(socket).unwrap();
    tokio::spawn(async move {
        let _world = world;
        axum::serve(listener, router).await.unwrap();
    });
}

/// Serves the API, and edits the responses for one path.
fn serve_edited(
    world: TestTailnet,
    socket: &Path,
    path: &'static str,
    edit: fn(&mut serde_json::Value),
) {
    let layer = from_fn(move |request: Request, next: Next| async move {
        let is_edited = request.uri().path() == path;
        let response = next.run(request).await;
        if !is_edited || response.status().is_server_error() {
            return response;
        }
        let bytes = to_bytes(response.into_body(), usize::MAX).await.unwrap();
        let mut json: serde_json::Value = serde_json::from_slice(&bytes).unwrap();
        edit(&mut json);
        Response::new(Body::from(json.to_string()))
    });
    let router = world.router(Access::LocalTrust).layer(layer);
    serve_router(world, router, socket);
}

/// Serves the API to callers with a key, and returns its URL.
async fn serve_with_keys(world: TestTailnet) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    let router = world.router(Access::ApiKey);
    tokio::spawn(async move {
        let _world = world;
        axum::serve(listener, router).await.unwrap();
    });
    address
}

/// Serves a router on a free port, and returns its URL.
async fn listen(router: Router) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, router).into_future());
    address
}

/// Runs the commands of a transcript and returns a new transcript.
fn replay(recorded: &str, environment: &Environment) -> String {
    let mut text = String::new();
    let mut input = String::new();
    for line in recorded.lines() {
        if let Some(given) = line.strip_prefix("< ") {
            input.push_str(given);
            input.push('\n');
            writeln!(text, "{line}").unwrap();
        } else if let Some(command) = line.strip_prefix("$ ").or_else(|| line.strip_prefix("?$ ")) {
            let (code, out, err) = call(environment, command, &input);
            input.clear();
            let mark = if code == 0 { "" } else { "?" };
            writeln!(text, "{mark}$ {command}").unwrap();
            for line in out.lines() {
                writeln!(text, "{}", mask(line)).unwrap();
            }
            for line in err.lines() {
                writeln!(text, "!{}", mask(line)).unwrap();
            }
        } else if line.starts_with('#') {
            writeln!(text, "{line}").unwrap();
        }
    }
    text
}

/// Masks random keys and times of the host's clock in a line; tables remain aligned.
fn mask(line: &str) -> String {
    let mut masked = String::with_capacity(line.len());
    let mut rest = line;
    while let Some(c) = rest.chars().next() {
        let found = random_key(rest).or_else(|| foreign_time(rest));
        if let Some((length, shown)) = found.or_else(|| log_position(rest)) {
            masked.push_str(&shown);
            rest = &rest[length..];
        } else {
            masked.push(c);
            rest = &rest[c.len_utf8()..];
        }
    }
    masked
}

/// Returns the length of a log position, and its mask: refusals are recorded in the background.
fn log_position(text: &str) -> Option<(usize, String)> {
    for field in ["\"committedIndex\": ", "\"appliedIndex\": "] {
        if text.starts_with(field) {
            return Some((text.find(',')?, format!("{field}N")));
        }
    }
    text.strip_prefix(", applied ")?;
    Some((text.find(", feature")?, ", applied N of N".to_owned()))
}

/// Returns the length of a key at the start of `text`, and its mask.
fn random_key(text: &str) -> Option<(usize, String)> {
    if text.starts_with('[') && text.find(']') == Some(6) {
        return Some((7, "[xxxxx]".to_owned()));
    }
    let prefixes = ["hskey-auth-", "hskey-api-", "privkey:", "mkey:", "nodekey:", "tskey-webhook-"];
    let prefix = prefixes.iter().find(|prefix| text.starts_with(**prefix))?;
    let key = |c: char| c.is_ascii_hexdigit() || c == '-';
    let rest = &text[prefix.len()..];
    let secret = &rest[..rest.find(|c| !key(c)).unwrap_or(rest.len())];
    let shown: String = secret.chars().map(|c| if c == '-' { c } else { 'x' }).collect();
    Some((prefix.len() + secret.len(), format!("{prefix}{shown}")))
}

/// Returns the length of a date and time with another date than the log's, and its mask.
fn foreign_time(text: &str) -> Option<(usize, String)> {
    let day = text.get(..10)?;
    let date = day.starts_with("20") && day.as_bytes()[4] == b'-' && day.as_bytes()[7] == b'-';
    if !date || day == LOG_DAY {
        return None;
    }
    if text[10..].starts_with('T') {
        return Some((text.find('Z')? + 1, "<time>".to_owned()));
    }
    text.get(..19).map(|_| (19, "xxxx-xx-xx xx:xx:xx".to_owned()))
}

#[test]
fn the_version_has_no_empty_lines() {
    let os = std::env::consts::OS;
    let arch = std::env::consts::ARCH;
    let text = format!("hydrascale version 0.3.0\nbuilt for: {os}/{arch}\n");
    assert_eq!(call(&environment(&[]), "hydrascale version", "").1, text);
    let json: serde_json::Value =
        call(&environment(&[]), "hydrascale version -o json", "").1.parse().unwrap();
    assert!(json["version"] == "0.3.0" && json["go"]["arch"] == arch, "{json}");
}

#[test]
fn the_program_answers_to_both_names() {
    let (code, out, _) = call(&environment(&[]), "/usr/bin/headscale version", "");
    assert_eq!((code, out.lines().next()), (0, Some("headscale version 0.29.2+hydrascale.0.3.0")));
    let (code, out, _) = call(&environment(&[]), "headscale completion bash", "");
    assert!(code == 0 && out.contains("_headscale()"), "{code}");
    let (code, out, _) = call(&environment(&[]), "hydrascale -h", "");
    assert!(code == 0 && out.contains("Usage: hydrascale"), "{out}");
}

#[test]
fn a_closed_pipe_stops_a_command_without_a_message() {
    let (reader, mut pipe) = std::io::pipe().unwrap();
    drop(reader);
    let mut err = Vec::new();
    let mut input = std::io::empty();
    let mut output = Output::new(&mut pipe, &mut err, &mut input, false);
    let argv = ["hydrascale", "version"].map(OsString::from);
    let code = run(&argv, &environment(&[]), &hooks(), &mut output);
    assert_eq!((code, err), (141, vec![]));
}

#[test]
fn wrong_words_are_errors_in_the_wanted_format() {
    let (code, out, err) = call(&environment(&[]), "hydrascale nodes lost", "");
    assert_eq!((code, out.as_str()), (1, ""));
    assert_eq!(err, "Error: unrecognized subcommand 'lost'; did you mean 'list'? See --help\n");
    let (code, _, err) = call(&environment(&[]), "hydrascale nodes lost -o json-line", "");
    assert_eq!(
        (code, err.as_str()),
        (1, "{\"error\":\"unrecognized subcommand 'lost'; did you mean 'list'? See --help\"}\n")
    );
    assert_eq!(call(&environment(&[]), "hydrascale users list -o xml", "").0, 1);
}

#[test]
fn a_wrong_id_gets_an_error_that_says_what_to_write() {
    for (line, expected) in [
        ("hydrascale oauth-clients delete", "--id <ID>"),
        ("hydrascale policy rollback x", "is not a whole number"),
    ] {
        let (_, _, err) = call(&environment(&[]), line, "");
        assert!(err.contains(expected), "{line}: {err}");
    }
}

#[test]
fn an_administrator_tags_a_node_as_the_policy_allows() {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("replica.sock");
    let server = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    server.block_on(async {
        let mut world = TestTailnet::new().await;
        world.node("carol", "printer", &[]).await;
        let text = r#"{"tagOwners": {"tag:office": [], "tag:it": []}}"#.to_owned();
        world.propose(op::set_policy(&text)).await;
        serve(world, &socket);
    });
    let environment = environment(&[("HEADSCALE_UNIX_SOCKET", socket.to_str().unwrap())]);
    let (code, out, err) = call(&environment, "h nodes tag -i 1 -t tag:office,tag:it", "");
    assert_eq!(
        (code, out.as_str(), err.as_str()),
        (0, "Changed node printer:\n  User: carol -> none\n  Tags: added tag:it, tag:office\n", "")
    );
    let (code, _, err) = call(&environment, "h nodes tag -i 1 -t tag:office -t tag:lost", "");
    assert_eq!(code, 1);
    assert!(err.contains("requested tags [tag:lost] are invalid"), "{err}");
    let (_, out, _) = call(&environment, "h nodes ls -o json-line", "");
    assert!(out.contains(r#""tags":["tag:it","tag:office"]"#), "{out}");
}

#[test]
fn serve_and_configtest_read_the_same_configuration() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("config.yaml");
    std::fs::write(&path, "server_url: nonsense\ncluster: {datadir: x}\n").unwrap();
    let file = path.to_str().unwrap();
    let (code, _, tested) = call(&environment(&[]), &format!("h configtest -c {file}"), "");
    let (_, _, served) = call(&environment(&[]), &format!("h -c {file} serve"), "");
    assert_eq!((code, &tested), (1, &served));
    assert!(tested.contains("config.yaml:1: server_url: \"nonsense\" must start with"), "{tested}");
    assert!(tested.contains("cluster.datadir: is not a known key"), "{tested}");

    std::fs::write(&path, include_str!("../../deploy/config-example.yaml")).unwrap();
    // The example tells its reader to set this key.
    let host = [("HYDRASCALE_CLUSTER_DERP_PUBLIC_HOST", "r1.example.com")];
    let tested = call(&environment(&host), &format!("h configtest -c {file}"), "");
    assert_eq!(tested.0, 0, "{}", tested.2);
    assert!(tested.2.lines().all(|line| line.contains("no cluster yet")), "{}", tested.2);
    for part in ["is valid", ":8080/tcp", ":3478/udp", ":7443/tcp"] {
        assert!(tested.1.contains(part), "{part}: {}", tested.1);
    }
    let (_, _, served) = call(&environment(&[]), &format!("h serve -c {file}"), "");
    assert_eq!(served, "Error: serves http://10.0.0.10:8080\n");
    let (_, _, shown) = call(&environment(&[]), "h demo --replicas 5", "");
    assert_eq!(shown, "Error: shows 5 replicas\n");
}

/// Returns the minimal configuration of a replica.
fn replica_variables(data_dir: &str) -> Vec<(&'static str, &str)> {
    vec![
        ("HYDRASCALE_CLUSTER_DATA_DIR", data_dir),
        ("HYDRASCALE_CLUSTER_REPLICA_NAME", "one"),
        ("HYDRASCALE_CLUSTER_PEER_ADVERTISE_ADDR", "127.0.0.1:7443"),
        ("HYDRASCALE_SERVER_URL", "http://127.0.0.1:8080"),
        ("HYDRASCALE_PREFIXES_V4", "100.64.0.0/10"),
        ("HYDRASCALE_DNS_MAGIC_DNS", "false"),
        ("HYDRASCALE_DNS_OVERRIDE_LOCAL_DNS", "false"),
    ]
}

#[test]
fn configtest_and_doctor_refuse_the_same_configurations() {
    for (name, value, text) in [
        ("HYDRASCALE_LISTEN_ADDR", "127.0.0.1:9090", "the same port"),
        ("HYDRASCALE_CLUSTER_REPLICA_NAME", "a b", "replica_name"),
    ] {
        let mut variables = replica_variables("data");
        variables.push((name, value));
        let (code, out, err) = call(&environment(&variables), "h configtest", "");
        assert!(code == 1 && out.is_empty() && err.contains(text), "{err}");
        let (code, out, err) = call(&environment(&variables), "h doctor -o json", "");
        assert!(code == 1 && out.contains(text), "{out}{err}");
    }
}

#[test]
fn configtest_says_what_port_80_must_do_for_clients_that_use_tls() {
    let mut variables = replica_variables("data");
    variables.retain(|(name, _)| *name != "HYDRASCALE_SERVER_URL");
    variables.push(("HYDRASCALE_SERVER_URL", "https://hs.example"));
    let (code, _, notices) = call(&environment(&variables), "h configtest", "");
    assert_eq!(code, 0, "{notices}");
    assert!(notices.contains("port 80 of hs.example"), "{notices}");
}

#[test]
fn configtest_names_unusable_files_and_costly_keys_of_a_replica_with_data() {
    let dir = tempfile::tempdir().unwrap();
    let mut variables = replica_variables(dir.path().to_str().unwrap());
    assert_eq!(call(&environment(&variables), "h cluster init", "").0, 0);
    variables.extend([
        ("HYDRASCALE_DNS_EXTRA_RECORDS_PATH", "/dev/null"),
        ("HYDRASCALE_DERP_PATHS", "derp.yaml"),
    ]);
    let (code, _, warnings) = call(&environment(&variables), "h configtest", "");
    assert_eq!(code, 0, "the replica starts with them: {warnings}");
    for part in ["not a JSON list", "derp.paths: derp.yaml"] {
        assert!(warnings.contains(part), "{part}: {warnings}");
    }
}

#[test]
fn a_mistake_fails_configtest_and_a_new_cluster_but_not_the_start_of_a_member() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let variables = environment(&replica_variables(data.to_str().unwrap()));
    let file = dir.path().join("config.yaml");
    let run = |command: &str, text: &str| {
        std::fs::write(&file, text).unwrap();
        call(&variables, &format!("h {command} -c {}", file.display()), "")
    };
    let google = "oidc: {issuer: 'https://accounts.google.com', client_id: a, client_secret: b}";
    let cases = [
        ("allowed_domains: [example.com]", "did you mean oidc.allowed_domains?"),
        ("node: {expiry: 30days}", "node.expiry: \"30days\""),
        ("polcy: {mode: file}", "did you mean policy?"),
        ("oidc: {refresh_intervall: 15m}", "did you mean oidc.refresh_interval?"),
        (google, "anyone with an account"),
    ];
    for (text, expected) in cases {
        let (code, _, errors) = run("cluster init", text);
        assert!(
            code == 1 && errors.contains("no new cluster") && errors.contains(expected),
            "{errors}"
        );
    }
    assert_eq!(run("cluster init", "").0, 0);
    for (text, expected) in cases {
        let (code, _, errors) = run("configtest", text);
        assert!(code == 1 && errors.contains(expected), "{errors}");
        assert_eq!(run("serve", text).2, "Error: serves http://127.0.0.1:8080\n");
    }
}

#[test]
fn configtest_refuses_a_wrong_directory_or_address_only_on_the_host_of_a_replica() {
    let dir = tempfile::tempdir().unwrap();
    let [data, socket] = ["data", "socket"].map(|name| dir.path().join(name));
    let mut variables = replica_variables(data.to_str().unwrap());
    variables.extend([
        ("HYDRASCALE_UNIX_SOCKET", socket.to_str().unwrap()),
        ("HYDRASCALE_METRICS_LISTEN_ADDR", "203.0.113.77:9090"),
    ]);
    // Without a `cluster` block, the first start would create a cluster.
    let file = dir.path().join("config.yaml");
    std::fs::write(&file, "cluster: {replica_name: one}").unwrap();
    let line = format!("h configtest -c {}", file.display());
    let expect = |expected_code, part: &str| {
        let (code, _, said) = call(&environment(&variables), &line, "");
        assert!(code == expected_code && said.contains(part), "{part}: {said}");
    };
    expect(0, "no cluster yet");
    expect(0, "cannot listen on 203.0.113.77");
    let _running = std::os::unix::net::UnixListener::bind(&socket).unwrap();
    expect(1, "does not contain the data");
    let plain = replica_variables(data.to_str().unwrap());
    assert_eq!(call(&environment(&plain), "h cluster init", "").0, 0);
    expect(1, "cannot listen on 203.0.113.77");
}

#[test]
fn configtest_fails_for_each_file_that_prevents_the_start() {
    let dir = tempfile::tempdir().unwrap();
    let damaged = dir.path().join("damaged");
    std::fs::write(&damaged, "{").unwrap();
    let data = dir.path().join("data");
    for name in [
        "HYDRASCALE_POLICY_PATH",
        "HYDRASCALE_NOISE_PRIVATE_KEY_PATH",
        "HYDRASCALE_DERP_SERVER_PRIVATE_KEY_PATH",
        "HYDRASCALE_CLUSTER_SEALING_KEY_FILE",
        "HYDRASCALE_CLUSTER_JOIN_TOKEN_FILE",
    ] {
        let mut variables = replica_variables(data.to_str().unwrap());
        variables.push((name, damaged.to_str().unwrap()));
        let (code, _, errors) = call(&environment(&variables), "h configtest", "");
        assert_eq!(code, 1, "{name}: {errors}");
    }
    assert!(!data.exists());
}

#[test]
fn configtest_passes_without_the_systemd_credential_of_the_service() {
    let mut variables = replica_variables("data");
    variables.push(("HYDRASCALE_CLUSTER_SEALING_KEY_CREDENTIAL", "seal"));
    let (code, _, notices) = call(&environment(&variables), "h configtest", "");
    assert_eq!(code, 0, "{notices}");
    assert!(notices.contains("the systemd credential seal was not checked"), "{notices}");
}

#[test]
fn config_migrate_prints_the_file_or_replaces_it_and_keeps_the_old_one() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("config.yaml");
    let old = "server_url: http://127.0.0.1\nip_prefixes: [100.64.0.0/10]\n";
    std::fs::write(&path, old).unwrap();
    let run =
        |words: &str| call(&environment(&[]), &format!("h -c {} {words}", path.display()), "");
    let read = |name: &str| std::fs::read_to_string(dir.path().join(name)).unwrap();
    let (code, printed, changes) = run("config migrate");
    assert_eq!((code, read("config.yaml")), (0, old.to_owned()), "{changes}");
    assert_eq!(run("config migrate --in-place").0, 0);
    assert!(run("config migrate --in-place").1.contains("up to date"));
    assert_eq!([read("config.yaml"), read("config.yaml.bak")], [&printed, old]);
    assert_eq!(run("dumpConfig").0, 0);
    assert!(read("config.dump.yaml").contains("v4: 100.64.0.0/10"));
}

#[test]
fn a_cluster_is_made_once_and_only_in_an_empty_directory() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let environment = environment(&replica_variables(data.to_str().unwrap()));
    let (code, out, err) = call(&environment, "h cluster init -o json-line", "");
    assert_eq!(code, 0, "{err}");
    assert!(out.contains("\"replicaId\":\"1\"") && out.contains("clusterId"), "{out}");
    let (code, out, err) = call(&environment, "h cluster init", "");
    assert_eq!((code, out.as_str()), (1, ""));
    assert!(err.contains("belongs to replica 1 of cluster"), "{err}");
}

#[test]
fn the_response_of_the_first_available_replica_is_used() {
    let server = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    let (dead, leaderless, alive, key) = server.block_on(async {
        let bind = async || TcpListener::bind("127.0.0.1:0").await.unwrap();
        let dead = bind().await.local_addr().unwrap();
        let worlds = [TestTailnet::new().await, TestTailnet::new().await];
        worlds[0].control.set_available(false);
        let never = hydrascale_types::Timestamp::from_unix_ms(i64::from(u32::MAX) * 1000);
        let key = worlds[1].api_key(9, Some(never)).await;
        let mut addrs = Vec::new();
        for world in worlds {
            let listener = bind().await;
            addrs.push(listener.local_addr().unwrap());
            let router = world.router(Access::ApiKey);
            tokio::spawn(async move {
                let _world = world;
                axum::serve(listener, router).await.unwrap();
            });
        }
        (dead, addrs[0], addrs[1], key)
    });
    let addresses = format!("http://{dead},http://{leaderless} http://{alive}");
    let with_key =
        environment(&[("HYDRASCALE_CLI_ADDRESS", &addresses), ("HYDRASCALE_CLI_API_KEY", &key)]);
    let (code, out, err) = call(&with_key, "h users create -o json-line dave", "");
    assert_eq!(code, 0, "{err}");
    assert!(out.contains("\"name\":\"dave\""), "{out}");

    let (code, _, err) =
        call(&environment(&[("HYDRASCALE_CLI_ADDRESS", &addresses)]), "h users ls", "");
    assert_eq!(code, 1);
    assert!(err.contains("cli.api_key is not set"), "{err}");
    let gone = environment(&[
        ("HYDRASCALE_CLI_ADDRESS", &format!("http://{dead}")),
        ("HYDRASCALE_CLI_API_KEY", &key),
    ]);
    let (code, _, err) = call(&gone, "h health", "");
    assert!(
        code == 1 && err.contains(&format!("no replica can be reached: http://{dead}")),
        "{err}"
    );
}

#[test]
fn a_replica_that_answers_is_not_called_unreachable() {
    let server = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    let (address, key) = server.block_on(async {
        let tailnet = TestTailnet::new().await;
        let never = hydrascale_types::Timestamp::from_unix_ms(i64::from(u32::MAX) * 1000);
        let key = tailnet.api_key(9, Some(never)).await;
        tailnet.control.set_available(false);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let router = tailnet.router(Access::ApiKey);
        tokio::spawn(async move {
            let _tailnet = tailnet;
            axum::serve(listener, router).await.unwrap();
        });
        (address, key)
    });
    let with_key =
        environment(&[("HYDRASCALE_CLI_ADDRESS", &address), ("HYDRASCALE_CLI_API_KEY", &key)]);
    let (code, _, err) = call(&with_key, "h users create dave", "");
    assert!(code == 1 && err.contains(&address) && !err.contains("can be reached"), "{err}");
}

#[test]
fn a_replica_that_is_not_there_is_named() {
    let nowhere = environment(&[
        ("HEADSCALE_UNIX_SOCKET", "/nonexistent/x.sock"),
        ("HEADSCALE_CLI_TIMEOUT", "60ms"),
    ]);
    let (code, _, err) = call(&nowhere, "h nodes ls", "");
    assert_eq!(code, 1);
    assert!(
        err.contains("/nonexistent/x.sock") && err.contains("check that a replica is running"),
        "{err}"
    );
}

#[test]
fn a_replica_that_was_removed_is_not_started_again_for_ever() {
    let code = |fatal| exit_code(&ServeError::Ended(fatal).into());
    assert_eq!(code(Fatal::Removed), EXIT_NO_RESTART);
    assert_eq!(code(Fatal::WentBack { replica: Default::default() }), EXIT_NO_RESTART);
    let reason = "no memory".to_owned();
    assert_eq!(code(Fatal::Consensus { reason }), 1);
    assert_eq!(exit_code(&anyhow::anyhow!("no such user")), 1);
    let unit = include_str!("../../deploy/hydrascale.service");
    let prevents = format!("\nRestartPreventExitStatus={EXIT_NO_RESTART}\n");
    assert!(unit.contains(&prevents), "{unit}");
}

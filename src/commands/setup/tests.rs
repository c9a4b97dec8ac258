mod choices;
mod join;
mod summary;

use std::collections::BTreeMap;
use std::fs;
use std::io::{empty, sink};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use clap::Parser;
use hydrascale_cli::{Context, GlobalArgs, Output};
use hydrascale_config::Environment;
use hydrascale_raft::SealingKeys;
use tempfile::TempDir;

use super::host::Host;
use super::plan::{Facts, Goal, Step, plan};
use super::steps::Installer;
use super::{SetupArgs, balancer, goal, keepalived, question};
use crate::tests::backup::backup;

/// Nothing listens on this port.
const CREATE: &str = "--url https://localhost:1";
const ALL: usize = usize::MAX;

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    args: SetupArgs,
    #[command(flatten)]
    global: GlobalArgs,
}

#[tokio::test]
async fn a_second_run_finishes_after_an_interruption_at_any_step() {
    let all_steps = run(&empty_host().1, CREATE, 0).await.unwrap();
    for done in 0..=all_steps.len() {
        let (_dir, host) = empty_host();
        run(&host, CREATE, done).await.unwrap();
        let before = state(&host);
        run(&host, CREATE, ALL).await.unwrap();
        for (before, after) in before.into_iter().zip(state(&host)) {
            assert!(after.is_some(), "interrupted after {done} steps");
            assert!(before.is_none() || before == after, "interrupted after {done} steps");
        }
    }
}

#[tokio::test]
async fn the_checks_come_first_and_a_running_replica_needs_no_step() {
    let (dir, host) = empty_host();
    let steps = run(&host, CREATE, 2).await.unwrap();
    assert_eq!(steps[..2], [Step::CheckCluster, Step::CheckHost]);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    run(&host, CREATE, ALL).await.unwrap();
    let running = Facts { is_running: true, ..host.facts().unwrap() };
    assert!(plan(&Goal::Resume, &running).unwrap().is_empty());
}

#[tokio::test]
async fn bad_options_are_reported_before_anything_is_written() {
    for (line, expected) in [
        ("", "pass --url"),
        ("--join -", "no join token"),
        ("--join x --base-domain example.org", "cannot be used with"),
        ("--url https://127.0.0.1:1", "must be a domain name"),
        ("--url https://localhost:1 --floating-address 10.0.0.9/24", "invalid IP address"),
        (
            "--url https://localhost:1 --floating-address 10.0.0.9 --no-haproxy",
            "cannot be used with",
        ),
        ("--url https://localhost:1 --balancer lb", "must be a network"),
        ("--url https://localhost:1 --tls-cert /missing --tls-key /missing", "cannot be read"),
    ] {
        let (dir, host) = empty_host();
        let error = failure(&host, line).await;
        assert!(error.contains(expected), "{line}: {error}");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0, "{line}");
    }
}

#[tokio::test]
async fn an_existing_cluster_and_its_edited_configuration_are_kept() {
    let (_dir, host) = empty_host();
    run(&host, CREATE, ALL).await.unwrap();
    let edited = fs::read_to_string(&host.config_path).unwrap().replace("180d", "30d");
    fs::write(&host.config_path, edited).unwrap();
    let before = state(&host);
    run(&host, CREATE, ALL).await.unwrap();
    assert!(failure(&host, "--url https://localhost:2").await.contains("already configured"));
    assert_eq!(state(&host), before);

    fs::write(&host.config_path, "server_url: https://localhost:1").unwrap();
    assert!(failure(&host, CREATE).await.contains("not written by setup"));
    fs::remove_file(&host.config_path).unwrap();
    assert!(failure(&host, CREATE).await.contains("but no configuration"));
}

#[tokio::test]
async fn haproxy_gets_every_member_unless_its_file_was_edited() {
    let (_dir, host) = empty_host();
    run(&host, CREATE, ALL).await.unwrap();
    let config = host.config().unwrap();
    let others = ["10.0.0.2", "10.0.0.3", "fd00::4", "10.0.0.5"].map(str::to_owned);
    let five = balancer::local(&config, others.to_vec());
    let install = || {
        balancer::install(
            &host,
            &five,
            &mut Output::new(&mut sink(), &mut sink(), &mut empty(), false),
        )
    };
    install().unwrap();
    let path = host.path("haproxy.cfg");
    let text = fs::read_to_string(&path).unwrap();
    assert!(text.contains("server s1 10.0.0.1:8080 check on-marked-up"), "{text}");
    assert!(text.contains("server s4 [fd00::4]:8080 track ready/s4\n"), "{text}");
    assert_eq!(text.matches("10.0.0.5:8080").count(), 6, "{text}");
    assert!(text.contains("x-divert\n    server s1 10.0.0.1:8080 check"), "{text}");
    assert!(!text.contains("192.0.2."), "{text}");
    assert!(text.contains("server s6 0.0.0.0:8080 check disabled\n"), "{text}");
    assert!(text.contains("server s21 [::]:8080 track ready/s21 disabled\n"), "{text}");

    let edited = text.replace("retries 3", "retries 4");
    fs::write(&path, &edited).unwrap();
    assert!(install().unwrap_err().to_string().contains("was edited"));
    assert_eq!(fs::read_to_string(&path).unwrap(), edited);
}

#[tokio::test]
async fn only_haproxy_and_the_replica_get_the_secret_that_signs_client_addresses() {
    let (_dir, host) = empty_host();
    run(&host, CREATE, ALL).await.unwrap();
    let secret = host.config().unwrap().listeners.proxy_protocol.members_secret.unwrap();
    let key = data_encoding::BASE64.encode(secret.expose().as_bytes());
    let text = |name: &str| fs::read_to_string(host.path(name)).unwrap();
    assert_eq!(text("haproxy.env"), format!("HYDRASCALE_PROXY_KEY={key}\n"));
    assert!(text("haproxy.cfg").contains("hmac(sha256,${HYDRASCALE_PROXY_KEY})"));
    assert!(!text("haproxy.cfg").contains(&key));
    for name in ["haproxy.env", "config.yaml"] {
        assert_eq!(host.path(name).metadata().unwrap().permissions().mode() & 0o777, 0o640);
    }
}

#[tokio::test]
async fn the_options_select_the_port_the_certificate_and_the_balancer() {
    for (options, expected) in [
        ("", (8080, true, true)),
        ("--no-haproxy", (1, true, false)),
        ("--balancer 10.0.0.9", (8080, true, false)),
        ("--balancer 10.0.0.0/28,10.0.1.9 --tls-at-balancer", (8080, false, false)),
        ("--reverse-proxy 10.0.0.9", (8080, false, false)),
    ] {
        let (_dir, host) = empty_host();
        run(&host, &format!("{CREATE} {options}"), ALL).await.unwrap();
        let config = host.config().unwrap();
        let has_haproxy = host.path("haproxy.cfg").exists();
        let found = (config.listeners.client.port(), config.acme.is_some(), has_haproxy);
        assert_eq!(found, expected, "{options}");
        assert!(config.backup.is_some() && config.cluster.sealing_keys.is_some());
    }
}

#[test]
fn each_answer_selects_its_layout_and_an_option_replaces_the_question() {
    let ask = |line: &str, answers: &str| {
        let mut options = Line::parse_from(line.split(' ')).args.cluster;
        let mut input = answers.as_bytes();
        question::ask_layout(
            &mut options,
            &mut Output::new(&mut sink(), &mut sink(), &mut input, false),
        )
        .map(|()| options)
        .map_err(|error| error.to_string())
    };
    assert_eq!(
        ask("setup", "4\n1\nvpn\n10.0.0.9\n").unwrap().floating_address,
        Some([10, 0, 0, 9].into())
    );
    assert_eq!(
        ask("setup", "2\nfoo\n10.0.0.8, 10.1.0.0/24\n").unwrap().balancer,
        ["10.0.0.8", "10.1.0.0/24"]
    );
    assert!(ask("setup", "3\n").unwrap().dns_only);
    for option in ["--dns-only", "--no-haproxy", "--balancer=10.0.0.8", "--floating-address=::1"] {
        ask(&format!("setup {option}"), "").unwrap();
    }
    for answers in ["", "4\n", "1\nvpn\n", "2\n\n"] {
        assert!(ask("setup", answers).unwrap_err().contains("--dns-only"), "{answers}");
    }
}

#[tokio::test]
async fn a_keepalived_that_cannot_be_set_up_does_not_keep_the_replica_from_starting() {
    let (_dir, mut host) = empty_host();
    let options = format!("{CREATE} --floating-address 2001:db8::100");
    host.has_haproxy = false;
    assert!(failure(&host, &options).await.contains("install the packages haproxy and keepalived"));
    host.has_haproxy = true;
    run(&host, &options, ALL).await.unwrap();
    assert!(host.path("haproxy.cfg").exists() && !host.path("keepalived.conf").exists());

    let config = host.config().unwrap();
    let address = config.listeners.floating_address.unwrap();
    let text =
        keepalived::render(address, "eth1", 255, Path::new("/usr/bin/hydrascale"), 8082, &config);
    for line in [
        "interface eth1\n",
        "/dev/tcp/127.0.0.1/8082 ",
        "virtual_router_id 255\n",
        "2001:db8::100/128\n",
        "tickle [2001:db8::100]:1 ",
    ] {
        assert!(text.contains(line), "{line}: {text}");
    }
    assert_eq!(keepalived::router_id_in(&text, address), Some(255));
    assert_eq!(keepalived::router_id_in(&text, "2001:db8::1".parse().unwrap()), None);
}

#[tokio::test]
async fn haproxy_on_a_removed_host_does_not_accept_clients_that_it_cannot_serve() {
    let (_dir, host) = empty_host();
    run(&host, CREATE, ALL).await.unwrap();
    let config = host.config().unwrap();
    let text = balancer::local(&config, vec!["10.0.0.2".to_owned()]).render();
    assert!(text.contains("set-var(check.healthy) nbsrv(small-packets),bool\n"), "{text}");
    assert!(text.contains("and(check.healthy),or(check.ready),iif(enable,disable)"), "{text}");
}

#[tokio::test]
async fn haproxy_on_a_host_with_two_networks_connects_from_the_trusted_address() {
    let (_dir, host) = empty_host();
    run(&host, CREATE, ALL).await.unwrap();
    let mut config = host.config().unwrap();
    config.cluster.peer_advertise.host = "127.0.0.1".to_owned();
    let mut haproxy = balancer::local(&config, vec!["10.5.0.2".to_owned(), "fd00::3".to_owned()]);
    let text = haproxy.render();
    assert!(text.contains("10.5.0.2:8080 check source 127.0.0.1\n"), "{text}");
    assert!(text.contains("[fd00::3]:8080 check\n"), "{text}");
    haproxy.is_local = false;
    assert!(!haproxy.render().contains(" source "));
}

#[tokio::test]
async fn a_host_that_lost_its_data_gets_no_empty_cluster_beside_its_backups() {
    let (_dir, host) = empty_host();
    run(&host, CREATE, ALL).await.unwrap();
    let cluster = host.facts().unwrap().cluster_id.unwrap();
    let name = format!("hydrascale-r1-{cluster}-20251101T000000Z.backup");
    fs::write(host.backup_dir().join(name), "").unwrap();
    fs::remove_dir_all(host.data_dir()).unwrap();
    for options in ["", CREATE] {
        assert!(failure(&host, options).await.contains("--url URL --restore"));
    }
    fs::remove_file(&host.config_path).unwrap();
    assert!(failure(&host, CREATE).await.contains("--url URL --restore"));
    assert_eq!(host.facts().unwrap().cluster_id, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_host_needs_only_the_sealing_key_and_a_backup() {
    let old = tempfile::tempdir().unwrap();
    let (dir, host) = empty_host();
    let file = dir.path().join("old.backup");
    let options = format!("{CREATE} --restore {} --undelete users,nodes", file.display());
    assert!(failure(&host, &options).await.contains("copy the cluster's sealing key"));
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);

    fs::create_dir_all(dir.path().join("etc")).unwrap();
    fs::write(host.path("sealing.key"), "damaged").unwrap();
    assert!(failure(&host, &options).await.contains("is not a sealing key; copy"));
    fs::remove_file(host.path("sealing.key")).unwrap();
    SealingKeys::add_to_file(&host.path("sealing.key")).unwrap();
    assert!(failure(&host, &options).await.contains("old.backup cannot be read"));
    fs::write(&file, Box::pin(backup(&old)).await.0).unwrap();
    let key = host.path("sealing.key");
    fs::set_permissions(&key, fs::Permissions::from_mode(0o644)).unwrap();
    run(&host, &options, ALL).await.unwrap();
    assert_eq!(key.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert!(state(&host).iter().all(Option::is_some));
    assert!(failure(&host, &options).await.contains("nothing was restored"));
}

#[tokio::test]
async fn a_url_that_cannot_be_served_creates_no_cluster() {
    for (options, expected) in [
        ("--url https://localhost:7443", "needed for other replicas"),
        ("--url https://localhost:9090 --no-haproxy", "needed for metrics"),
        ("--url https://localhost:1/vpn", "has a path"),
    ] {
        let (dir, host) = empty_host();
        let error = failure(&host, options).await;
        assert!(error.contains(expected), "{options}: {error}");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0, "{options}");
    }
}

#[tokio::test]
async fn the_service_can_enter_new_directories() {
    let (dir, host) = empty_host();
    run(&host, CREATE, ALL).await.unwrap();
    for name in ["etc", "var/backups"] {
        let mode = dir.path().join(name).metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o755, "{name}");
    }
}

/// Needs its own process, because all threads share the umask.
#[test]
fn a_strict_umask_does_not_lock_the_service_out() {
    let output = Command::new("sh")
        .args(["-c", r#"umask 077; exec "$0" the_service_can_enter_new_directories"#])
        .arg(std::env::current_exe().unwrap())
        .output()
        .unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"), "{output:?}");
}

fn empty_host() -> (TempDir, Host) {
    let dir = tempfile::tempdir().unwrap();
    let host = Host {
        environment: Environment::default(),
        config_path: dir.path().join("etc/config.yaml"),
        root: dir.path().to_owned(),
        service_user: None,
        has_haproxy: true,
        settings: BTreeMap::new(),
    };
    (dir, host)
}

/// Performs the first `count` steps, except the one that needs the real ports. Returns the plan.
async fn run(host: &Host, options: &str, count: usize) -> anyhow::Result<Vec<Step>> {
    let line = format!("setup --name r1 --peer-address 10.0.0.1 {options}");
    let Line { args, global } = Line::try_parse_from(line.split_whitespace())?;
    let host = &host.clone().with_settings(&args.set);
    let mut results = sink();
    let mut notes = sink();
    let mut input = empty();
    let mut out = Output::new(&mut results, &mut notes, &mut input, false);
    let facts = host.facts()?;
    let goal = goal(&args, &facts, &mut out)?;
    let steps = plan(&goal, &facts)?;
    let mut context = Context::new(&host.environment, global, &mut out, None);
    let mut installer = Installer::new(&args, &goal, host);
    for step in steps.iter().take(count).filter(|step| **step != Step::CheckHost) {
        Box::pin(installer.perform(*step, &mut context)).await?;
    }
    Ok(steps)
}

async fn failure(host: &Host, options: &str) -> String {
    format!("{:#}", run(host, options, ALL).await.unwrap_err())
}

/// Returns everything that `setup` creates.
fn state(host: &Host) -> [Option<String>; 4] {
    let file = |name: &str| fs::read_to_string(host.path(name)).ok();
    [
        file("sealing.key"),
        file("config.yaml"),
        file("haproxy.cfg"),
        host.facts().unwrap().cluster_id,
    ]
}

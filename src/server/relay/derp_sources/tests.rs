//! Tests of the leader's updates, with a file and a web server as sources.

use std::fs;

use axum::Router;
use axum::http::StatusCode;
use hydrascale_cluster::testing::{Start as _, Tailnet};
use hydrascale_config::Environment;
use hydrascale_telemetry::LogLines;
use parking_lot::Mutex;
use serde_json::json;
use tempfile::TempDir;
use tokio::net::TcpListener;

use super::*;

const HOUR: Duration = Duration::from_hours(1);

#[tokio::test]
async fn a_failing_source_keeps_its_regions_under_a_new_leader_while_others_change() {
    let mut leader = Leader::new().await;
    assert_eq!(leader.step(HOUR).await, ["a", "b", "file"]);
    leader.write("changed");
    for (status, body, reason) in [
        (StatusCode::BAD_GATEWAY, map(1, &["x"]), "502"),
        (StatusCode::OK, "{}".to_owned(), "not a DERP map"),
        (StatusCode::OK, " ".repeat(fetch::TEXT_BYTES_MAX + 1), "longer than"),
    ] {
        *leader.answer.lock() = (status, body);
        leader.elect();
        assert_eq!(leader.step(HOUR).await, ["a", "b", "changed"]);
        assert!(leader.warnings().contains(reason), "{}", leader.warnings());
    }
    *leader.answer.lock() = (StatusCode::OK, map(1, &["c"]));
    assert_eq!(leader.step(RETRY_DELAY_MIN).await, ["c", "changed"]);
    assert_eq!(leader.warnings(), "");
}

#[tokio::test]
async fn a_region_at_server_url_is_omitted_only_if_it_has_no_certificate() {
    let mut leader = Leader::new().await;
    let other_port = json!({"HostName": "hs.example.org", "DERPPort": 444});
    leader.answer.lock().1 = json!({"Regions": {"1": {"Nodes": [other_port]}}}).to_string();
    leader.write("HS.example.org");
    assert_eq!(leader.step(HOUR).await, ["hs.example.org", "HS.example.org"]);
    let plain = ServerUrl::parse("http://hs.example.org:443");
    leader.config.derp_sources.server_url = plain.unwrap();
    leader.elect();
    assert_eq!(leader.step(HOUR).await, ["hs.example.org"]);
    assert!(leader.warnings().contains("region 2 is skipped"));
}

#[tokio::test]
async fn an_unusable_relay_is_left_out_of_a_url_and_refused_in_a_file() {
    const URL: &str = "https://relay.example.org:8443/derp";
    let mut leader = Leader::new().await;
    leader.step(HOUR).await;
    leader.answer.lock().1 = map(1, &[URL, "c"]);
    leader.write(URL);
    assert_eq!(leader.step(HOUR).await, ["c", "file"]);
    leader.step(HOUR / 2).await;
    let warnings = leader.warnings();
    let problem = "HostName must be a host name";
    assert_eq!(warnings.matches(problem).count(), 2, "{warnings}");
    assert!(check(&leader.config).await[0].contains(problem));

    leader.answer.lock().1 = map(1, &["c"]);
    leader.write("fixed");
    assert_eq!(leader.step(HOUR).await, ["c", "fixed"]);
    assert_eq!(leader.warnings(), "");
}

#[tokio::test]
async fn unchanged_and_shuffled_maps_write_nothing() {
    let mut leader = Leader::new().await;
    leader.step(HOUR).await;
    let index = leader.cluster.applied_index();
    leader.answer.lock().1 = map(1, &["b", "a"]);
    leader.step(HOUR / 2).await;
    assert_eq!(leader.updater.metrics.reads.get(), 2);
    leader.step(HOUR / 2).await;
    assert_eq!(leader.updater.metrics.reads.get(), 4);
    assert_eq!(leader.cluster.applied_index(), index);
}

#[tokio::test]
async fn retries_slow_down_and_end_with_the_configuration_of_the_source() {
    let mut leader = Leader::new().await;
    leader.step(HOUR).await;
    leader.write("");
    leader.elect();
    for _ in 0..180 {
        leader.step(RETRY_DELAY_MIN).await;
    }
    // After 0, 5, 15, 35, 75, 155, 315 and 615 seconds.
    assert_eq!(leader.updater.metrics.failures.get(), 8);
    leader.config.derp_sources.sources.clear();
    leader.elect();
    assert!(leader.step(HOUR).await.is_empty());
    assert_eq!(leader.warnings(), "");
    assert!(leader.cluster.state().has_removed_derp_regions());
    leader.step(REMEASURE_DELAY).await;
    assert!(!leader.cluster.state().has_removed_derp_regions());
}

#[tokio::test]
async fn credentials_of_a_url_reach_neither_logs_nor_the_state() {
    let lines = LogLines::collect();
    let mut leader = Leader::new().await;
    leader.step(HOUR).await;
    leader.server.shutdown().await;
    leader.step(HOUR).await;
    assert!(leader.warnings().starts_with("DERP map http://127.0.0.1:"));
    let all = format!("{} {:?} {:?}", lines.text(), leader.cluster.state(), leader.config);
    assert!(!all.contains("hush"), "{all}");
}

/// Leader with a URL for region 1 and a file for region 2.
struct Leader {
    cluster: Cluster,
    config: Config,
    updater: Updater,
    now: Instant,
    answer: Arc<Mutex<(StatusCode, String)>>,
    server: JoinSet<std::io::Result<()>>,
    dir: TempDir,
}

impl Leader {
    async fn new() -> Self {
        let (cluster, _) = Tailnet::builder().start().await;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let text = format!(
            "server_url: https://hs.example.org\nprefixes: {{v4: 100.64.0.0/10}}\n\
             dns: {{magic_dns: false, override_local_dns: false}}\n\
             derp: {{urls: ['http://hush:hush@{}/hush?hush'], paths: [derp.yaml], \
             auto_update_enabled: true, update_frequency: 1h}}",
            listener.local_addr().unwrap()
        );
        let dir = tempfile::tempdir().unwrap();
        let environment = Environment::new([], Some("one".to_owned()));
        let config =
            Config::from_text(&environment, &dir.path().join("config.yaml"), &text).unwrap();
        let answer = Arc::new(Mutex::new((StatusCode::OK, map(1, &["a", "b"]))));
        let served = Arc::clone(&answer);
        let router = Router::new().fallback(move || std::future::ready(served.lock().clone()));
        let mut server = JoinSet::new();
        server.spawn(axum::serve(listener, router).into_future());
        let updater = Updater::new(&config.derp_sources, DerpSourceMetrics::default());
        let leader = Self { cluster, config, updater, now: Instant::now(), answer, server, dir };
        leader.write("file");
        leader
    }

    fn write(&self, host: &str) {
        fs::write(self.dir.path().join("derp.yaml"), map(2, &[host])).unwrap();
    }

    /// Forgets everything but the replicated state, like a new leader.
    fn elect(&mut self) {
        self.updater = Updater::new(&self.config.derp_sources, DerpSourceMetrics::default());
    }

    /// Runs a step after a pause, and returns the hosts of the DERP map.
    async fn step(&mut self, pause: Duration) -> Vec<String> {
        self.now += pause;
        self.updater.step(&self.cluster, self.now).await;
        let regions = self.cluster.state().derp_map().regions.unwrap();
        let relays = regions.into_values().flat_map(|region| region.nodes);
        relays.map(|relay| relay.host_name).collect()
    }

    fn warnings(&self) -> String {
        self.cluster.report().warnings.join("\n")
    }
}

fn map(region: u16, hosts: &[&str]) -> String {
    let relays: Vec<_> = hosts.iter().map(|host| json!({"HostName": host})).collect();
    json!({"Regions": {region.to_string(): {"Nodes": relays}}}).to_string()
}

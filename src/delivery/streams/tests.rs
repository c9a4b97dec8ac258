//! Streams from an in-memory cluster to a stand-in receiver on the loopback interface.

use std::io::Read;
use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::http::{HeaderMap, StatusCode, Uri};
use hydrascale_archive::Archive;
use hydrascale_archive::testing::Senders;
use hydrascale_cluster::testing::{Start as _, Tailnet, op};
use hydrascale_cluster::{Cluster, LocalControl};
use hydrascale_net::clock::Clock;
use hydrascale_proto::state::v1::{AuditEntry, RecordAudit};
use hydrascale_proto::state::v1::{LogDestination, PutLogStream, TrimAudit};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::mpsc::{self, channel};

use super::*;
use crate::{Destinations, WebhookOptions};

const NOW: Timestamp = Timestamp::from_unix_ms(1_700_000_000_250);

#[tokio::test]
async fn a_stream_of_connections_gets_each_flow_in_order_and_a_notice_of_losses() {
    let mut server = Server::start(|_| (200, String::new())).await;
    let logs = op::change_setting("connection_logs.enabled", Some(1));
    let (cluster, control) = Tailnet::builder().user("ann").nodes(2).with(logs).start().await;
    let encrypted = WebhookOptions::for_tests()
        .encrypt_destination(&cluster.state(), &server.destination("json"));
    let (name, records) = ("flows".to_owned(), StreamRecords::Connections.into());
    let put = PutLogStream {
        name,
        records,
        encrypted_destination: encrypted.unwrap(),
        summary: String::new(),
    };
    cluster.ok(put).await;
    let senders = Senders::new(&start(&cluster, &control), &cluster);
    let mut report =
        senders.report(Duration::ZERO, (1..=1500).map(|port| senders.flow(1, 2, port)).collect());
    report.has_losses = true;
    senders.send(2, vec![report]).await.unwrap();

    let mut lines = Vec::new();
    while lines.len() < 1501 {
        lines.extend(server.requests.recv().await.unwrap().lines);
    }
    assert_eq!((&lines[0]["notice"], &lines[0]["nodeId"]), (&json!("gap"), &json!("2")));
    let to = senders.address(2);
    assert!((1..).zip(&lines[1..]).all(|(port, line)| line["dst"] == format!("{to}:{port}")));
    assert_eq!((&lines[1]["srcNode"]["user"], &lines[1]["txBytes"]), (&json!("ann"), &json!(100)));
}

#[tokio::test]
async fn each_format_has_its_path_its_credentials_and_its_envelope() {
    let mut server = Server::start(|_| (200, r#"{"errors": false}"#.to_owned())).await;
    let notice = json!({"notice": "test", "time": NOW});
    let mut indexed = notice.clone();
    indexed["@timestamp"] = json!(NOW);
    let event =
        json!({"time": 1_700_000_000.25, "host": "a\"b", "source": "hydrascale", "event": notice});
    let entry = json!({"ddsource": "hydrascale", "service": "hydrascale", "hostname": "a\"b", "message": notice.to_string()});
    let action = json!({"create": {"_id": "test-1700000000250"}});
    for (format, user, path, header, lines) in [
        ("json", "", "/", "Bearer s3cret", json!([notice])),
        ("json", "ann", "/", "Basic YW5uOnMzY3JldA==", json!([notice])),
        ("panther", "user", "/", "Bearer s3cret", json!([notice])),
        ("splunk", "user", "/services/collector/event", "Splunk s3cret", json!([event])),
        ("datadog", "", "/api/v2/logs", "s3cret", json!([[entry]])),
        ("elastic", "", "/hydrascale-audit/_bulk", "ApiKey s3cret", json!([action, indexed])),
    ] {
        for compression in ["", "gzip", "zstd"] {
            let fields = LogDestination {
                user: user.to_owned(),
                compression: compression.to_owned(),
                ..server.destination(format)
            };
            Receiver::new(fields, &loopback(), "a\"b").unwrap().test(NOW).await.unwrap();
            let request = server.requests.recv().await.unwrap();
            assert_eq!(
                (&*request.path, &*request.credentials, json!(request.lines)),
                (path, header, lines.clone())
            );
        }
    }
}

#[tokio::test]
async fn a_failed_test_quotes_the_answer_without_the_secret_and_the_path() {
    let bulk = |status: u16| json!({"errors": true, "items": [{"create": {"status": status, "error": "no mapping"}}]});
    for (format, status, answer, expected) in [
        (
            "splunk",
            403,
            "bad\n token s3cret for /in/k3y".to_owned(),
            Err("403 Forbidden: bad token *** for ***"),
        ),
        (
            "splunk",
            200,
            "\n<!DOCTYPE html>Log in".to_owned(),
            Err("it answered: <!DOCTYPE html>Log in"),
        ),
        ("elastic", 200, "<html>".to_owned(), Err("it answered: <html>")),
        ("elastic", 200, bulk(400).to_string(), Err("no mapping")),
        ("elastic", 200, bulk(409).to_string(), Ok(())),
    ] {
        let server = Server::start(move |_| (status, answer.clone())).await;
        let destination =
            LogDestination { url: format!("{}/in/k3y", server.url), ..server.destination(format) };
        let result = Receiver::new(destination, &loopback(), "").unwrap().test(NOW).await;
        match (result, expected) {
            (Err(reason), Err(part)) => assert!(reason.contains(part), "{reason}"),
            (result, expected) => assert_eq!(result, expected.map_err(str::to_owned)),
        }
    }
}

#[test]
fn an_unusable_destination_is_refused_with_its_field() {
    let bucket = json!({"format": "s3", "bucket": "logs", "user": "id", "secret": "key"});
    let https = json!({"format": "json", "url": "https://siem.example"});
    for (base, field, value, expected) in [
        (&https, "format", "", "format"),
        (&https, "format", "splunk", "secret"),
        (&https, "format", "syslog", "url"),
        (&https, "url", "https://169.254.169.254", "url"),
        (&https, "url", "http://siem.example", "url"),
        (&https, "url", "https://ann:pw@siem.example", "url"),
        (&https, "secret", "a\nb", "secret"),
        (&https, "bucket", "logs", "bucket"),
        (&https, "authority", "not PEM", "caCertificate"),
        (&bucket, "user", "", "user"),
        (&bucket, "secret", "", "secret"),
        (&bucket, "url", "https://10.0.0.1", "url"),
        (&bucket, "bucket", "s3://logs", "bucket"),
        (&bucket, "region", "x.internal/", "region"),
        (&bucket, "prefix", "a/../b", "prefix"),
    ] {
        let text = |name: &str| {
            if name == field { value } else { base[name].as_str().unwrap_or_default() }.to_owned()
        };
        let destination = LogDestination {
            format: text("format"),
            url: text("url"),
            user: text("user"),
            secret: text("secret"),
            authority: text("authority"),
            bucket: text("bucket"),
            region: text("region"),
            prefix: text("prefix"),
            ..LogDestination::default()
        };
        let refused = Receiver::new(destination, &Destinations::new(Vec::new().into()), "").err();
        assert_eq!(refused.map(|error| error.field), Some(expected), "{field}: {value}");
    }
}

#[tokio::test]
async fn a_rejected_record_is_replaced_by_a_notice_and_blocks_nothing() {
    let mut server =
        Server::start(|body| (if body.contains("bob") { 400 } else { 200 }, String::new())).await;
    let (cluster, control) = streaming(&server).await;
    record(&cluster, &["ann", "bob", "cid", "dan", "end"]).await;
    start(&cluster, &control);
    assert_eq!(server.accepted_until("end").await, ["ann", "ann", "rejected", "cid", "dan", "end"]);
}

#[tokio::test]
async fn a_receiver_that_refuses_everything_for_a_while_loses_no_record() {
    let left = parking_lot::Mutex::new(2);
    let mut server = Server::start(move |_| {
        let mut left = left.lock();
        *left -= 1;
        (if *left >= 0 { 400 } else { 200 }, String::new())
    })
    .await;
    let (cluster, control) = streaming(&server).await;
    record(&cluster, &["end"]).await;
    start(&cluster, &control);
    assert_eq!(server.accepted_until("end").await, ["test", "end"]);
}

#[tokio::test]
async fn a_receiver_that_takes_only_notices_stalls_the_stream() {
    let is_record = |body: &str| body.contains("actor");
    let mut server =
        Server::start(move |body| (if is_record(body) { 400 } else { 200 }, String::new())).await;
    let (cluster, control) = streaming(&server).await;
    record(&cluster, &["ann", "bob", "cid"]).await;
    cluster.ok(AdvanceLogStream { name: "siem".to_owned(), start_id: 0, record_id: 1 }).await;
    start(&cluster, &control);
    while failure_of(&cluster.state(), &Entity::Stream("siem".to_owned())).is_none() {
        assert_eq!(cluster.state().log_cursor("siem"), 1);
        cluster.wait_applied(cluster.applied_index() + 1).await;
    }
    assert!(
        std::iter::from_fn(|| server.requests.try_recv().ok()).all(|request| !request.is_accepted)
    );
}

#[tokio::test]
async fn a_stream_is_told_about_deleted_records_and_stores_its_position() {
    let mut server = Server::start(|_| (200, String::new())).await;
    let (cluster, control) = streaming(&server).await;
    record(&cluster, &["ann", "bob", "end"]).await;
    cluster.ok(TrimAudit { before_id: 3, bytes_max: u64::MAX, ..Default::default() }).await;
    start(&cluster, &control);
    let lines = server.requests.recv().await.unwrap().lines;
    assert_eq!(
        json!([lines[0]["after"], lines[0]["before"], lines[0]["missing"], lines[1]["id"]]),
        json!(["0", "3", 2, "3"])
    );
    while cluster.state().has_log_backlog("siem") {
        cluster.wait_applied(cluster.applied_index() + 1).await;
    }
    assert!(server.requests.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_dead_receiver_is_reported_within_two_minutes_and_delays_no_write() {
    let server = Server::start(|_| (503, String::new())).await;
    let (cluster, control) = streaming(&server).await;
    let begin = Instant::now();
    start(&cluster, &control);
    record(&cluster, &["ann"]).await;
    cluster.ok(op::create_user("bob")).await;
    assert!(begin.elapsed() < Duration::from_secs(1));
    while StreamHealth::of([&*cluster.state()].into_iter(), control.now()).stalled == 0 {
        cluster.wait_applied(cluster.applied_index() + 1).await;
    }
    assert!(begin.elapsed() < Duration::from_mins(2));
    assert_eq!(cluster.report().findings[0].code, FindingCode::LogStreamStalled);
}

struct Request {
    path: String,
    credentials: String,
    lines: Vec<Value>,
    is_accepted: bool,
}

struct Server {
    url: String,
    requests: mpsc::Receiver<Request>,
}

impl Server {
    async fn start(answer: impl Fn(&str) -> (u16, String) + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (sender, requests) = channel(256);
        let answer = Arc::new(answer);
        let handle = move |uri: Uri, headers: HeaderMap, body: Bytes| {
            let header = |name| headers.get(name).map(|value| value.to_str().unwrap().to_owned());
            let mut reader: Box<dyn Read> = match header("content-encoding").as_deref() {
                Some("gzip") => Box::new(flate2::read::GzDecoder::new(&*body)),
                Some(_) => Box::new(zstd::Decoder::new(&*body).unwrap()),
                None => Box::new(&*body),
            };
            let text = std::io::read_to_string(&mut reader).unwrap();
            let (status, response) = answer(&text);
            let _ = sender.try_send(Request {
                path: uri.path().to_owned(),
                credentials: header("authorization").or_else(|| header("dd-api-key")).unwrap(),
                lines: text.lines().map(|line| line.parse().unwrap()).collect(),
                is_accepted: status == 200,
            });
            std::future::ready((StatusCode::from_u16(status).unwrap(), response))
        };
        tokio::spawn(axum::serve(listener, Router::new().fallback(handle)).into_future());
        Self { url, requests }
    }

    fn destination(&self, format: &str) -> LogDestination {
        let [format, url, secret] = [format, &self.url, "s3cret"].map(str::to_owned);
        LogDestination { format, url, secret, ..LogDestination::default() }
    }

    /// Returns the targets of the accepted records and the kinds of the notices, up to `last`.
    async fn accepted_until(&mut self, last: &str) -> Vec<String> {
        let mut names: Vec<String> = Vec::new();
        while names.last().is_none_or(|name| name != last) {
            let request = self.requests.recv().await.unwrap();
            let lines = request.lines.iter().filter(|_| request.is_accepted);
            names.extend(lines.map(|line| {
                line["target"].as_str().or_else(|| line["notice"].as_str()).unwrap().to_owned()
            }));
        }
        names
    }
}

fn loopback() -> Destinations {
    Destinations::new(vec!["127.0.0.1/32".parse().unwrap()].into())
}

async fn streaming(server: &Server) -> (Cluster, LocalControl) {
    let (cluster, control) = Tailnet::builder().start().await;
    let encrypted = WebhookOptions::for_tests()
        .encrypt_destination(&cluster.state(), &server.destination("json"));
    let (name, encrypted_destination) = ("siem".to_owned(), encrypted.unwrap());
    cluster.ok(PutLogStream { name, encrypted_destination, ..Default::default() }).await;
    (cluster, control)
}

async fn record(cluster: &Cluster, targets: &[&str]) {
    let entry =
        |target: &&str| AuditEntry { target: (*target).to_owned(), ..AuditEntry::default() };
    cluster.ok(RecordAudit { entries: targets.iter().map(entry).collect() }).await;
}

fn start(cluster: &Cluster, control: &LocalControl) -> Archive {
    let options = WebhookOptions { destinations: loopback(), ..WebhookOptions::for_tests() };
    let archive = Archive::in_memory(cluster, Arc::clone(&options.noise_key));
    let control = control.clone();
    let clock = Clock::new(move || control.now());
    let domain = String::new().into();
    tokio::spawn(
        Delivery::new(cluster.clone(), options, archive.clone(), String::new(), domain, clock)
            .run(),
    );
    archive
}

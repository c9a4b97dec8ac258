//! Streams of the audit log, and the check against a bucket.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use hydrascale_api::Access;
use hydrascale_cli::program::EXAMPLES;
use hydrascale_delivery::Destinations;

use super::examples::{first_example, office, run};
use super::forms::Replica;
use super::{call, listen, serve_router};

/// Stand-in for an HTTP receiver, and for the bucket `audit-copy`.
#[derive(Default)]
struct Receiver {
    url: String,
    authorization: String,
    objects: BTreeMap<String, String>,
}

impl Receiver {
    fn answer(&mut self, method: &Method, uri: &Uri, headers: &HeaderMap) -> (StatusCode, String) {
        let header = headers.get("authorization").map(|value| value.to_str().unwrap());
        header.unwrap_or_default().clone_into(&mut self.authorization);
        let body = match (method, uri.query()) {
            _ if uri.path() == "/full" => return (StatusCode::FORBIDDEN, "over quota".to_owned()),
            (&Method::GET, Some(_)) => self.listing(),
            (&Method::GET, None) => self.objects[&uri.path()["/audit-copy/".len()..]].clone(),
            _ => String::new(),
        };
        (StatusCode::OK, body)
    }

    fn listing(&self) -> String {
        let entries = self.objects.keys().map(|key| {
            format!(
                "<Contents><Key>{key}</Key><Size>1</Size>\
                 <LastModified>2027-01-01T00:00:00Z</LastModified></Contents>"
            )
        });
        format!("<ListBucketResult>{}</ListBucketResult>", String::from_iter(entries))
    }
}

fn start() -> (Replica, Arc<Mutex<Receiver>>) {
    let receiver = Arc::<Mutex<Receiver>>::default();
    let served = Arc::clone(&receiver);
    let answer = move |method: Method, uri: Uri, headers: HeaderMap| {
        std::future::ready(served.lock().unwrap().answer(&method, &uri, &headers))
    };
    let replica = Replica::start(async |socket: &Path| {
        let url = listen(Router::new().fallback(answer)).await;
        receiver.lock().unwrap().url = url;
        let world = office().await;
        let mut state = world.api_state(Access::LocalTrust);
        state.webhooks.destinations =
            Destinations::new(vec!["127.0.0.1/32".parse().unwrap()].into());
        serve_router(world, hydrascale_api::router(state), socket);
    });
    (replica, receiver)
}

#[test]
fn the_examples_of_streams_succeed() {
    let (replica, receiver) = start();
    let url = receiver.lock().unwrap().url.clone();
    for example in EXAMPLES.lines().filter(|line| line.starts_with("audit streams")) {
        // The last --url counts.
        let endpoint =
            if example.contains("create") { format!("--url {url}") } else { String::new() };
        run(&replica, &format!("{example} {endpoint}")).unwrap();
    }
    let list = run(&replica, "audit streams list").unwrap();
    assert!(list.contains("s3://audit-copy/vpn") && !list.contains("siem"), "{list}");
    assert!(list.contains("flows | connections"), "{list}");
}

#[test]
fn the_secret_of_a_stream_comes_from_the_input_and_an_error_names_the_flag() {
    let (replica, receiver) = start();
    let url = receiver.lock().unwrap().url.clone();
    for (line, input, expected, header) in [
        ("create a --format splunk --url URL", "", "Error: --secret-file: ", ""),
        ("create a --format json --url URL --region x", "", "Error: --region: ", ""),
        ("create a --format json --url URL --region x --dry-run", "", "Error: --region: ", ""),
        ("create a --format json --url URL --period 2d", "", "Error: --period: ", ""),
        ("create a --format json --url URL/full", "", "over quota", ""),
        ("create a --format json --url URL", "s3cret\n", "Created stream a", "Bearer s3cret"),
        ("set a --period 5m", "unread\n", "Changed stream a", "Bearer s3cret"),
        ("set a --secret-file -", "", "the secret is empty", "Bearer s3cret"),
        ("set a --secret-file -", "s3cret2\n", "Changed stream a", "Bearer s3cret2"),
        ("list -o json", "", "\"periodMinutes\": 5", "Bearer s3cret2"),
        ("set a --no-secret", "", "Changed stream a", ""),
        ("set a", "", "required", ""),
        ("delete a b", "y\n", "no stream matches \"b\"", ""),
        ("delete a --dry-run", "", "nothing was changed", ""),
        ("delete a", "y\n", "Deleted stream a", ""),
    ] {
        let command = format!("hydrascale audit streams {}", line.replace("URL", &url));
        let (_, out, err) = call(&replica.environment, &command, input);
        let text = out + &err;
        assert!(text.contains(expected) && !text.contains("s3cret"), "{line}: {text}");
        assert_eq!(receiver.lock().unwrap().authorization, header, "{line}");
    }
}

/// Runs the example in another process, because the command reads the variables of its process.
fn verify(replica: &Replica, endpoint: &str) -> (bool, String) {
    let socket = replica.environment.variable("HEADSCALE_UNIX_SOCKET").unwrap();
    let example = first_example("audit verify --bucket").unwrap();
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["dry_run::terminal::child", "--nocapture"])
        .env_clear()
        .env("TERMINAL_COMMAND", format!("hydrascale {example}"))
        .env("HEADSCALE_UNIX_SOCKET", socket)
        .env("AWS_ENDPOINT_URL", endpoint)
        .envs([("AWS_ACCESS_KEY_ID", "auditor"), ("AWS_SECRET_ACCESS_KEY", "key")])
        .output()
        .unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.success(), text)
}

#[test]
fn the_log_is_verified_against_the_copy_in_a_bucket() {
    let (replica, receiver) = start();
    let url = receiver.lock().unwrap().url.clone();
    let store = |lines: String| {
        let key = format!("vpn/2025/06/15/{:020}-{:020}-0123456789abcdef.jsonl", 1, 2);
        receiver.lock().unwrap().objects.insert(key, lines);
    };
    let expect = |succeeds: bool, part: &str| {
        let (has_succeeded, text) = verify(&replica, &url);
        assert!(has_succeeded == succeeds && text.contains(part), "{text}");
    };
    expect(false, "no audit records under this prefix");
    let exported = run(&replica, "audit export").unwrap();
    store(exported.clone());
    run(&replica, "users create erin").unwrap();
    expect(true, "Not yet copied: 1 record");
    assert!(receiver.lock().unwrap().authorization.contains("Credential=auditor/"));
    store(exported.replacen("\"count\":1", "\"count\":2", 1));
    expect(false, "record 1 of the copy does not match");
}

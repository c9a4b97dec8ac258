//! The result of `webhooks test`.

use hydrascale_api::testing::TestTailnet;
use serde_json::{Value, json};

use super::examples::run;
use super::forms::Replica;
use super::{call, serve_edited};

/// Tests a webhook whose deliveries go as `edit` says. The replica of a test sends no events.
fn test(edit: fn(&mut Value), flags: &str) -> (u8, String) {
    let replica = Replica::start(async |socket| {
        serve_edited(TestTailnet::new().await, socket, "/api/v2/webhooks/1", edit);
    });
    run(&replica, "webhooks create https://a.test").unwrap();
    let line = format!("hydrascale webhooks test 1 {flags}");
    let (code, out, err) = call(&replica.environment, &line, "");
    (code, out + &err)
}

#[test]
fn a_test_event_is_reported_as_delivered_or_failed_or_waiting() {
    let delivered: fn(&mut Value) = |webhook| webhook["queuedEvents"] = json!(0);
    let failed = |webhook: &mut Value| {
        if webhook["queuedEvents"] != 0 {
            webhook["failure"] = json!("status 500");
        }
    };
    let cases = [
        (delivered, "", 0, "was delivered"),
        (delivered, "--check -o json", 0, "\"delivered\""),
        (failed, "", 0, "status 500"),
        (failed, "--check", 1, "status 500"),
        (|_| {}, "--wait 0s", 0, "still queued"),
        (|_| {}, "--wait 0s --check", 1, "still queued"),
    ];
    for (edit, flags, expected_code, expected) in cases {
        let (code, text) = test(edit, flags);
        assert!(code == expected_code && text.contains(expected), "{flags}: {text}");
    }
}

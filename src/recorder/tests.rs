//! Tests of a recorder beside models of `tailscaled` and of the archive.

mod files;
mod models;

use std::fs;

use axum::http::StatusCode;
use h2::Reason;
use hydrascale_types::uploads::Ending;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use self::models::{Setup, until};
use crate::failure::Failure;

const HEADER: &str = "{\"version\":2}\n";
const LINE: &str = "[0.1,\"o\",\"hello\"]\n";
const V1: &str = "POST /record HTTP/1.1\r\nHost: r\r\nTransfer-Encoding: chunked\r\n\
    Expect: 100-continue\r\n\r\n";

/// Returns the status line of the next response.
async fn status_line(tcp: &mut TcpStream) -> String {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(tcp.read_u8().await.unwrap().into());
    }
    head.lines().next().unwrap().to_owned()
}

async fn request(setup: &Setup, request: &str) -> (TcpStream, String) {
    let mut tcp = TcpStream::connect(setup.address).await.unwrap();
    tcp.write_all(request.as_bytes()).await.unwrap();
    let line = status_line(&mut tcp).await;
    (tcp, line)
}

async fn assert_refused(setup: &Setup, reason: Failure) {
    assert_eq!(setup.probe().await, reason.status());
    let (_, line) = request(setup, V1).await;
    assert_eq!(line, format!("HTTP/1.1 {} {reason}", reason.status().as_u16()));
}

#[tokio::test]
async fn version_2_acknowledges_complete_lines_and_is_archived_under_its_real_sender() {
    let setup = Setup::start("").await;
    assert_eq!(setup.probe().await, StatusCode::OK);
    let mut session = setup.session(7).await;
    session.send(&format!("{HEADER}{}", &LINE[..5]));
    session.expect_ack(HEADER.len()).await;
    session.send(&LINE[5..]);
    session.end().await;
    let (head, cast) = setup.upload().await;
    assert_eq!(cast, format!("{HEADER}{LINE}"));
    assert_eq!((head.sender_node, head.part, head.ending), (7, 1, Ending::Complete));
    assert_eq!(head.sender_address.to_string(), "100.64.0.7");
    until(|| setup.recorder.spool.space.lock().used() == 0).await;
    assert_eq!(setup.files("pending"), 0);
    assert_eq!(setup.recorder.problem(), None);
}

#[tokio::test]
async fn version_1_is_recorded_and_events_are_not_supported() {
    let setup = Setup::start("").await;
    let (mut tcp, line) = request(&setup, V1).await;
    assert_eq!(line, "HTTP/1.1 100 Continue");
    assert_eq!(setup.files("pending"), 1);
    let body = format!("{:x}\r\n{HEADER}\r\n0\r\n\r\n", HEADER.len());
    tcp.write_all(body.as_bytes()).await.unwrap();
    assert_eq!(status_line(&mut tcp).await, "HTTP/1.1 200 OK");
    assert_eq!(setup.upload().await.1, HEADER);
    for path in ["/v2/event", "/v2/record"] {
        let (_, line) = request(&setup, &format!("HEAD {path} HTTP/1.1\r\nHost: r\r\n\r\n")).await;
        assert_eq!(line, "HTTP/1.1 404 Not Found");
    }
}

#[tokio::test]
async fn an_idle_session_gets_acknowledgements_and_one_without_a_header_is_closed() {
    let setup = Setup::start("").await;
    let mut idle = setup.session(7).await;
    idle.send(HEADER);
    idle.expect_ack(HEADER.len()).await;
    let mut silent = setup.session(7).await;
    for _ in 0..6 {
        tokio::time::pause();
        tokio::time::advance(std::time::Duration::from_secs(6)).await;
        tokio::time::resume();
        idle.expect_ack(HEADER.len()).await;
    }
    silent.expect_failure(Failure::HeaderTimeout).await;
    assert_eq!(setup.files("pending"), 1);
}

#[tokio::test]
async fn a_slow_sync_delays_the_acknowledgement_of_new_bytes_but_keeps_the_session() {
    let setup = Setup::start("").await;
    let syncs = &setup.recorder.syncs;
    let busy = syncs.acquire_many(syncs.available_permits().try_into().unwrap()).await.unwrap();
    let mut session = setup.session(7).await;
    session.expect_ack(0).await;
    session.send(HEADER);
    until(|| setup.recorder.metrics.received.get() > 0).await;
    for _ in 0..4 {
        tokio::time::pause();
        tokio::time::advance(std::time::Duration::from_secs(11)).await;
        tokio::time::resume();
        session.expect_ack(0).await;
    }
    drop(busy);
    session.expect_ack(HEADER.len()).await;
}

#[tokio::test]
async fn a_session_that_breaks_off_keeps_its_complete_lines() {
    let setup = Setup::start("").await;
    for reset in [Some(Reason::CANCEL), Some(Reason::NO_ERROR), None] {
        let mut session = setup.session(7).await;
        session.send(&format!("{HEADER}{LINE}[0.2,"));
        session.expect_ack(HEADER.len() + LINE.len()).await;
        match reset {
            Some(reason) => session.upload.send_reset(reason),
            None => session.upload.send_data("".into(), true).unwrap(),
        }
        let (head, cast) = setup.upload().await;
        assert_eq!((head.ending, cast), (Ending::Interrupted, format!("{HEADER}{LINE}")));
    }
}

#[tokio::test]
async fn an_invalid_header_or_an_endless_line_gets_an_error() {
    let setup = Setup::start("").await;
    for header in ["\n", "[1]\n", "{\n"] {
        let mut session = setup.session(7).await;
        session.send(header);
        session.expect_failure(Failure::Header).await;
    }
    assert_eq!(setup.files("pending"), 0);
    assert_eq!(setup.recorder.spool.space.lock().used(), 0);
    let mut session = setup.session(7).await;
    session.send(&format!("{HEADER}{}", "x".repeat(2 << 20)));
    session.expect_failure(Failure::LongLine).await;
    assert_eq!(setup.upload().await.1, HEADER);
}

#[tokio::test]
async fn an_unknown_sender_and_too_many_sessions_are_refused_with_the_reason() {
    let setup = Setup::start("--sessions 2").await;
    setup.model.lock().sender = None;
    assert_refused(&setup, Failure::UnknownSender).await;
    let _first = setup.session(7).await;
    assert_refused(&setup, Failure::SenderSessions).await;
    let _second = setup.session(8).await;
    assert_refused(&setup, Failure::Sessions).await;
    assert_eq!(setup.recorder.metrics.refused.get(Failure::Sessions), 1);
}

#[tokio::test]
async fn floods_during_an_outage_fill_the_spool_but_damage_no_other_session() {
    let setup = Setup::start("--spool-size 1").await;
    setup.model.lock().refusals.extend((1..=9).map(|sender| (sender, 503)));
    let mut quiet = setup.session(9).await;
    quiet.send(HEADER);
    let flood = format!("{HEADER}{}", format!("[0,\"o\",\"{}\"]\n", "x".repeat(999)).repeat(600));
    for (sender, reason) in
        [(1, Failure::SenderShare), (2, Failure::SenderShare), (3, Failure::SpoolFull)]
    {
        let mut session = setup.session(sender).await;
        session.send(&flood);
        session.expect_failure(reason).await;
        assert_refused(&setup, reason).await;
    }
    setup.expect_problem("spool is full").await;
    setup.expect_problem("cannot upload: the server answered 503").await;
    quiet.send(LINE);
    quiet.end().await;
    setup.model.lock().refusals.clear();
    for _ in 0..4 {
        let (head, cast) = setup.upload().await;
        assert_eq!(head.ending == Ending::Complete, head.sender_node == 9);
        assert!(cast.ends_with("\"]\n"));
    }
    until(|| setup.recorder.problem().is_none()).await;
}

#[tokio::test]
async fn a_spool_that_cannot_be_written_refuses_sessions() {
    let setup = Setup::start("").await;
    fs::remove_dir(setup.spool().join("pending")).unwrap();
    let (_, line) = request(&setup, V1).await;
    assert_eq!(line, format!("HTTP/1.1 507 {}", Failure::Disk));
    setup.expect_problem("cannot use the spool").await;
}

#[tokio::test]
async fn a_throttled_or_rejected_sender_does_not_hold_up_the_others() {
    let setup = Setup::start("").await;
    setup.model.lock().refusals.extend([(1, 429), (2, 400)]);
    for sender in [1, 1, 2, 3] {
        let mut session = setup.session(sender).await;
        session.send(HEADER);
        session.end().await;
    }
    assert_eq!(setup.upload().await.0.sender_node, 3);
    setup.expect_problem("node 1 must wait").await;
    setup.expect_problem("has rejected recordings (1)").await;
    until(|| setup.files("pending") == 2).await;
    for file in fs::read_dir(setup.spool().join("rejected")).unwrap() {
        fs::remove_file(file.unwrap().path()).unwrap();
    }
    until(|| !setup.recorder.problem().unwrap().contains("rejected")).await;
}

#[tokio::test]
async fn a_recording_goes_to_no_tailnet_that_the_host_has_joined_later() {
    let setup = Setup::start("").await;
    let earlier = setup.session(1).await;
    setup.model.lock().login_server = "https://example.com/t/acme";
    for mut session in [earlier, setup.session(2).await] {
        session.send(HEADER);
        session.end().await;
    }
    assert_eq!(setup.upload().await.0.sender_node, 2);
    setup.expect_problem("has rejected recordings (1)").await;
}

#[tokio::test]
async fn health_names_a_missing_right_a_missing_tag_and_a_logout() {
    let setup = Setup::start_with("", |model| model.gives_tokens = false).await;
    setup.expect_problem("--operator").await;
    setup.model.lock().status["Self"]["Tags"].take();
    setup.expect_problem("needs a tag").await;
    setup.model.lock().status["BackendState"] = "NeedsLogin".into();
    setup.expect_problem("logged out").await;
}

#[tokio::test]
async fn a_stop_refuses_new_sessions_waits_for_open_ones_and_uploads_them() {
    let mut setup = Setup::start("").await;
    let mut session = setup.session(7).await;
    setup.signals.drain.cancel();
    while TcpStream::connect(setup.address).await.is_ok() {
        tokio::task::yield_now().await;
    }
    session.send(HEADER);
    session.expect_ack(HEADER.len()).await;
    session.end().await;
    (&mut setup.serving).await.unwrap();
    assert_eq!(setup.files("pending"), 0);
    assert_eq!(setup.upload().await.0.ending, Ending::Complete);
}

#[tokio::test]
async fn the_timeout_or_a_second_signal_interrupts_open_sessions() {
    for (flags, is_forced) in [("--drain-timeout 1ms", false), ("", true)] {
        let mut setup = Setup::start(flags).await;
        setup.model.lock().refusals.insert(7, 503);
        let mut session = setup.session(7).await;
        session.send(HEADER);
        session.expect_ack(HEADER.len()).await;
        setup.signals.drain.cancel();
        if is_forced {
            setup.signals.now.cancel();
        }
        session.expect_failure(Failure::Stopping).await;
        (&mut setup.serving).await.unwrap();
        assert_eq!(setup.files("pending"), 1);
    }
}

#[tokio::test]
async fn a_stop_when_idle_accepts_sessions_until_none_is_open() {
    let mut setup = Setup::start("").await;
    let mut first = setup.session(7).await;
    setup.signals.when_idle.cancel();
    first.send(HEADER);
    first.expect_ack(HEADER.len()).await;
    let mut second = setup.session(7).await;
    first.end().await;
    second.send(HEADER);
    second.end().await;
    (&mut setup.serving).await.unwrap();
    assert_eq!(setup.model.lock().uploads.len(), 2);
}

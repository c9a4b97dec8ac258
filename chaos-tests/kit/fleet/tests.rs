//! Servers that do not speak the protocol. `chaos-tests` has the tests with real replicas.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use super::*;

#[tokio::test]
async fn a_server_of_another_protocol_is_reported() {
    for (response, expected) in [
        ("SSH-2.0-x\r\n", "expected status 200, got \"SSH-2.0-x\""),
        ("HTTP/1.1 404 Not Found\r\n\r\n", "got \"HTTP/1.1 404 Not Found\""),
        ("HTTP/1.1 200 OK\r\n\r\n<html>", "response of /key has no publicKey"),
        ("HTTP/1.1 200 OK\r\n", "is cut off or too long"),
        ("", "the server closed the connection"),
    ] {
        let error = failure(Fleet::new(plan(serve(response).await)).await);
        assert!(error.starts_with("no control server at 127.0.0.1:"), "{error}");
        assert!(error.ends_with(expected), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_server_is_reported() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let error = failure(Fleet::new(plan(listener.local_addr().unwrap().into())).await);
    assert!(error.ends_with("no response within 10s"), "{error}");
}

#[tokio::test]
async fn a_server_with_a_key_but_without_noise_is_reported() {
    let key = "09".repeat(32);
    let server = serve(&format!("HTTP/1.1 200 OK\r\n\r\n{{\"publicKey\":\"mkey:{key}\"}}")).await;
    let fleet = Fleet::new(plan(server)).await.unwrap();
    let error = failure(fleet.register().await);
    assert!(error.contains("request /ts2021: expected status 101"), "{error}");
}

#[tokio::test]
async fn an_upgrade_with_status_503_is_repeated_and_counted() {
    let key = "09".repeat(32);
    let with_key = format!("HTTP/1.1 200 OK\r\n\r\n{{\"publicKey\":\"mkey:{key}\"}}");
    let mut plan = plan(serve(&with_key).await);
    plan.servers.push(serve("HTTP/1.1 503 Service Unavailable\r\n\r\n").await);
    plan.limit = Duration::from_millis(50);
    let mut fleet = Fleet::part(plan, 1..2).await.unwrap();
    fleet.connect(Start::default()).await;
    assert!(failure(fleet.hold(DIAL_LIMIT).await).contains("HTTP/1.1 503"));
    assert!(fleet.traffic().refusals > 1);
}

#[tokio::test]
async fn too_few_keys_for_the_policy_are_reported() {
    let plan = Plan { policy: Policy::Isolated, size: 30, ..plan(serve("").await) };
    assert_eq!(failure(Fleet::new(plan).await), "3 pre-auth keys are needed, 1 are given");
}

fn plan(server: Server) -> Plan {
    Plan {
        servers: vec![server],
        policy: Policy::AllowAll,
        auth_keys: vec!["secret".to_owned()],
        size: 2,
        limit: Duration::ZERO,
    }
}

/// Starts a server that sends `response` on every connection.
async fn serve(response: &str) -> Server {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let response = response.to_owned();
    tokio::spawn(async move {
        while let Ok((mut wire, _)) = listener.accept().await {
            let _ = wire.read(&mut [0; 1024]).await;
            let _ = wire.write_all(response.as_bytes()).await;
        }
    });
    address.into()
}

fn failure<T>(result: Result<T>) -> String {
    format!("{:#}", result.err().unwrap())
}

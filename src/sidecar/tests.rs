//! Tests against models of `tailscaled` and of the archive.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::extract::{Path, RawQuery};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{get, post};
use data_encoding::BASE64URL_NOPAD;
use serde_json::json;
use tempfile::TempDir;
use tokio::net::{TcpListener, UnixListener};

use crate::{Tailscaled, UploadError, Uploader};

fn tailscaled(router: Router) -> (Tailscaled, TempDir) {
    let dir = TempDir::new().unwrap();
    let socket = dir.path().join("socket");
    tokio::spawn(axum::serve(UnixListener::bind(&socket).unwrap(), router).into_future());
    (Tailscaled::new(socket), dir)
}

/// Answers with the status in the path, and with the body. The first token counts as expired.
async fn archive(
    Path(code): Path<u16>,
    headers: HeaderMap,
    body: Bytes,
) -> (StatusCode, [(&'static str, &'static str); 1], Vec<u8>) {
    let is_expired = headers["authorization"].as_bytes().ends_with(b".0");
    let status = StatusCode::from_u16(if is_expired { 401 } else { code }).unwrap();
    (status, [("retry-after", "7")], zstd::decode_all(&*body).unwrap())
}

/// Returns an uploader, and the number of tokens that it has requested.
async fn uploader() -> (Uploader, Arc<AtomicUsize>, TempDir) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let claims = json!({"iss": format!("http://{}/t/acme", listener.local_addr().unwrap())});
    let claims = BASE64URL_NOPAD.encode(claims.to_string().as_bytes());
    let routes = Router::new().route("/t/acme/{code}", post(archive));
    tokio::spawn(axum::serve(listener, routes).into_future());
    let tokens = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&tokens);
    let issue = async move || {
        let number = counter.fetch_add(1, Ordering::Relaxed);
        json!({"id_token": format!("head.{claims}.{number}")}).to_string()
    };
    let (tailscaled, dir) = tailscaled(Router::new().route("/localapi/v0/id-token", get(issue)));
    (Uploader::new(tailscaled), tokens, dir)
}

#[tokio::test]
async fn a_token_is_renewed_after_a_401_and_then_reused() {
    let (uploader, tokens, _dir) = uploader().await;
    for _ in 0..3 {
        assert_eq!(uploader.post("/200", b"5".to_vec()).await, Ok(5));
    }
    assert_eq!(tokens.load(Ordering::Relaxed), 2);
    assert!(matches!(uploader.post::<u8>("/401", Vec::new()).await, Err(UploadError::Later(_))));
    assert_eq!(tokens.load(Ordering::Relaxed), 3);
}

#[tokio::test]
async fn each_status_tells_the_sender_what_to_do() {
    let (uploader, _, _dir) = uploader().await;
    let reason = "no [2J".to_owned();
    for (path, expected) in [
        ("/400", UploadError::Rejected(reason.clone())),
        ("/413", UploadError::Rejected(reason.clone())),
        ("/409", UploadError::Off),
        ("/429", UploadError::Throttled { wait: Duration::from_secs(7), reason }),
        ("/403", UploadError::Later("the server answered 403 Forbidden: no [2J".to_owned())),
    ] {
        assert_eq!(uploader.post::<u8>(path, b"no\x1b[2J\n".to_vec()).await, Err(expected));
    }
    // A proxy's page is no confirmation.
    let page = uploader.post::<u8>("/200", b"<html>".to_vec()).await;
    assert!(matches!(page, Err(UploadError::Later(_))));
}

#[tokio::test]
async fn a_missing_right_at_tailscaled_is_named() {
    let (tailscaled, _dir) = tailscaled(Router::new().fallback(async || StatusCode::FORBIDDEN));
    let error = Uploader::new(tailscaled).check().await.unwrap_err();
    assert!(error.to_string().contains("--operator"), "{error}");
}

#[tokio::test]
async fn whois_names_a_node_or_none() {
    let whois = async |RawQuery(query): RawQuery| match query.as_deref() {
        Some("proto=tcp&addr=100.64.0.7:9") => Ok(r#"{"Node": {"ID": 7}}"#),
        _ => Err(StatusCode::NOT_FOUND),
    };
    let (tailscaled, _dir) = tailscaled(Router::new().route("/localapi/v0/whois", get(whois)));
    for (address, node) in [("[::ffff:100.64.0.7]:9", Some(7)), ("[fd7a::1]:9", None)] {
        assert_eq!(tailscaled.whois(address.parse().unwrap()).await.unwrap(), node);
    }
}

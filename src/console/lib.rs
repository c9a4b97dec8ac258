//! Web console at `/console`: one page with its script and styles, which uses only the REST API.
//!
//! The sources are in `app`. `make console` builds `dist` from them, and `build.rs` embeds that.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{Html, IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use data_encoding::BASE64URL_NOPAD;
use hydrascale_net::page::Page;
use hydrascale_net::reloadable::Reloadable;
use serde_json::json;
use sha2::{Digest, Sha256};

/// Files that `bundle.js` writes; they are empty in a build without the console.
struct Bundle {
    html: &'static [u8],
    gzip: &'static [u8],
    /// Allows exactly the script and the styles of the page, and requests to its own origin.
    content_security_policy: &'static str,
}

static BUNDLE: Bundle = Bundle {
    html: include_bytes!(concat!(env!("OUT_DIR"), "/console.html")),
    gzip: include_bytes!(concat!(env!("OUT_DIR"), "/console.html.gz")),
    content_security_policy: include_str!(concat!(env!("OUT_DIR"), "/console.csp")),
};

/// Settings of the console.
#[derive(Clone)]
pub struct Console {
    /// Value of `console.enabled`.
    pub is_enabled: Reloadable<bool>,
    /// Value of `server_url`.
    pub server_url: String,
    /// Returns true while users can sign in at an identity provider.
    pub has_sso: Arc<dyn Fn() -> bool + Send + Sync>,
}

impl Console {
    /// Returns the routes under `/console`.
    pub fn router(self) -> Router {
        Router::new()
            .route("/console", get(async |headers| document(&BUNDLE, &headers)))
            .route("/console/settings", get(settings))
            .route("/console/", get(async || Redirect::permanent("../console")))
            .route("/console/login", post(login))
            .route_layer(from_fn_with_state(self.clone(), require_enabled))
            .with_state(self)
    }
}

async fn require_enabled(State(console): State<Console>, request: Request, next: Next) -> Response {
    if *console.is_enabled.get() {
        return next.run(request).await;
    }
    Page::new("The console is off")
        .status(StatusCode::NOT_FOUND)
        .text("To turn it on, set console.enabled to true and send SIGHUP to the replica.")
        .into_response()
}

fn document(bundle: &Bundle, request: &HeaderMap) -> Response {
    if bundle.html.is_empty() {
        return Page::new("This executable has no console")
            .status(StatusCode::NOT_IMPLEMENTED)
            .text("Install a release, or run `make console` in the sources and build it again.")
            .into_response();
    }
    let headers = [
        (header::CACHE_CONTROL, "no-cache"),
        (
            header::CONTENT_SECURITY_POLICY,
            bundle.content_security_policy,
        ),
        (header::VARY, "accept-encoding"),
    ];
    if accepts_gzip(request) {
        let encoding = [(header::CONTENT_ENCODING, "gzip")];
        return (headers, encoding, Html(bundle.gzip)).into_response();
    }
    (headers, Html(bundle.html)).into_response()
}

/// Browsers give gzip no weight. A client that does gets the plain document, which is always allowed.
fn accepts_gzip(request: &HeaderMap) -> bool {
    let list = request
        .get(header::ACCEPT_ENCODING)
        .and_then(|it| it.to_str().ok());
    list.is_some_and(|list| list.split(',').any(|it| it.trim() == "gzip"))
}

/// Returns what the page needs before a sign-in.
async fn settings(State(console): State<Console>) -> Response {
    let settings = json!({ "serverUrl": console.server_url, "sso": (console.has_sso)() });
    ([(header::CACHE_CONTROL, "no-store")], Json(settings)).into_response()
}

/// Returns a PKCE verifier and the link of its sign-in, and stores nothing. The page cannot derive
/// the link: over plain HTTP, browsers offer no hash function.
async fn login(State(console): State<Console>) -> Response {
    let verifier = BASE64URL_NOPAD.encode(&rand::random::<[u8; 32]>());
    let challenge = BASE64URL_NOPAD.encode(&Sha256::digest(&verifier));
    let url = format!("{}/admin/console.{challenge}", console.server_url);
    let login = json!({ "verifier": verifier, "url": url });
    ([(header::CACHE_CONTROL, "no-store")], Json(login)).into_response()
}

#[cfg(test)]
mod tests {
    use axum::body::{Body, to_bytes};
    use tower::ServiceExt;

    use super::*;

    const BUILT: Bundle = Bundle {
        html: b"plain",
        gzip: b"compressed",
        content_security_policy: "default-src 'none'",
    };

    async fn text(response: Response) -> String {
        let body = to_bytes(response.into_body(), 100_000).await.unwrap();
        String::from_utf8_lossy(&body).into_owned()
    }

    #[tokio::test]
    async fn the_page_has_its_policy_and_is_compressed_if_the_browser_accepts_that() {
        for (accepted, expected) in [
            ("deflate, gzip", "compressed"),
            ("gzip;q=0", "plain"),
            ("", "plain"),
        ] {
            let header = (header::ACCEPT_ENCODING, accepted.parse().unwrap());
            let response = document(&BUILT, &HeaderMap::from_iter([header]));
            let headers = response.headers();
            assert_eq!(
                headers[header::CONTENT_SECURITY_POLICY],
                "default-src 'none'"
            );
            assert_eq!(
                headers.contains_key(header::CONTENT_ENCODING),
                expected != "plain"
            );
            assert_eq!(text(response).await, expected);
        }
    }

    #[tokio::test]
    async fn a_build_without_the_bundle_says_how_to_get_it() {
        let response = document(&Bundle { html: b"", ..BUILT }, &HeaderMap::new());
        assert_eq!(response.status(), StatusCode::NOT_IMPLEMENTED);
        assert!(text(response).await.contains("make console"));
    }

    #[tokio::test]
    async fn one_key_turns_the_console_off() {
        let console = Console {
            is_enabled: false.into(),
            server_url: "https://hydra.example".to_owned(),
            has_sso: Arc::new(|| false),
        };
        let request = Request::get("/console").body(Body::empty()).unwrap();
        let response = console.router().oneshot(request).await.unwrap();
        assert_eq!(response.status(), StatusCode::NOT_FOUND);
    }
}

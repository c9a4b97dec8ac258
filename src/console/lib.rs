//! Web console at `/console`: one page with its script and styles, which uses only the REST API.
//!
//! The sources are in `app`. `build.rs` provides their bundle.

mod admin_links;

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use data_encoding::BASE64URL_NOPAD;
use hydrascale_net::reloadable::Reloadable;
use hydrascale_pages::Page;
use serde_json::json;
use sha2::{Digest, Sha256};

/// File that `bundle.js` writes; it is empty in a build without the console.
struct File {
    content_type: &'static str,
    policy: &'static str,
    plain: &'static [u8],
    gzip: &'static [u8],
}

static DOCUMENT: File = File {
    content_type: "text/html; charset=utf-8",
    policy: CONTENT_SECURITY_POLICY,
    plain: include_bytes!(concat!(env!("OUT_DIR"), "/console.html")),
    gzip: include_bytes!(concat!(env!("OUT_DIR"), "/console.html.gz")),
};

static EDITOR: File = File {
    content_type: "text/javascript; charset=utf-8",
    policy: CONTENT_SECURITY_POLICY,
    plain: include_bytes!(concat!(env!("OUT_DIR"), "/editor.js")),
    gzip: include_bytes!(concat!(env!("OUT_DIR"), "/editor.js.gz")),
};

static GUIDES: File = File {
    content_type: "text/html; charset=utf-8",
    policy: CONTENT_SECURITY_POLICY,
    plain: include_bytes!(concat!(env!("OUT_DIR"), "/guides.html")),
    gzip: include_bytes!(concat!(env!("OUT_DIR"), "/guides.html.gz")),
};

static PLAYER: File = File {
    content_type: "text/html; charset=utf-8",
    policy: include_str!(concat!(env!("OUT_DIR"), "/player.csp")),
    plain: include_bytes!(concat!(env!("OUT_DIR"), "/player.html")),
    gzip: include_bytes!(concat!(env!("OUT_DIR"), "/player.html.gz")),
};

/// Allows exactly the scripts and the styles of the page, and requests and frames of its own origin.
const CONTENT_SECURITY_POLICY: &str = include_str!(concat!(env!("OUT_DIR"), "/console.csp"));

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
    /// Returns the routes under `/console`, and the redirects from `/admin`.
    pub fn router(self) -> Router {
        Router::new()
            .route("/console", get(async |headers| serve(&DOCUMENT, &headers)))
            .route("/console/editor.js", get(async |headers| serve(&EDITOR, &headers)))
            .route("/console/guides", get(async |headers| serve(&GUIDES, &headers)))
            .route("/console/player", get(player))
            .route("/console/settings", get(settings))
            .route("/console/", get(async || Redirect::permanent("../console")))
            .route("/console/login", post(login))
            .route_layer(from_fn_with_state(self.clone(), require_enabled))
            .merge(admin_links::routes())
            .with_state(self)
    }
}

async fn require_enabled(State(console): State<Console>, request: Request, next: Next) -> Response {
    if *console.is_enabled.get() {
        return next.run(request).await;
    }
    Page::new("The console is off")
        .status(StatusCode::NOT_FOUND)
        .text("To turn it on, set console.enabled to true and run `systemctl reload hydrascale`.")
        .into_response()
}

fn serve(file: &File, request: &HeaderMap) -> Response {
    if file.plain.is_empty() {
        return Page::new("This executable has no console")
            .status(StatusCode::NOT_IMPLEMENTED)
            .text("Install a release, or install Node.js and npm and build Hydrascale again.")
            .into_response();
    }
    let headers = [
        (header::CACHE_CONTROL, "no-cache"),
        (header::CONTENT_SECURITY_POLICY, file.policy),
        (header::CONTENT_TYPE, file.content_type),
        (header::VARY, "accept-encoding"),
    ];
    if accepts_gzip(request) {
        let encoding = [(header::CONTENT_ENCODING, "gzip")];
        return (headers, encoding, file.gzip).into_response();
    }
    (headers, file.plain).into_response()
}

/// The only page that another may frame. Without this header it would get `DENY`.
async fn player(request: HeaderMap) -> impl IntoResponse {
    ([(header::X_FRAME_OPTIONS, "SAMEORIGIN")], serve(&PLAYER, &request))
}

/// Browsers give gzip no weight. A client that does gets the plain file, which is always allowed.
fn accepts_gzip(request: &HeaderMap) -> bool {
    let list = request.get(header::ACCEPT_ENCODING).and_then(|accepted| accepted.to_str().ok());
    list.is_some_and(|list| list.split(',').any(|encoding| encoding.trim() == "gzip"))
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

    const BUILT: File = File {
        plain: b"plain",
        gzip: b"compressed",
        content_type: "text/html",
        policy: CONTENT_SECURITY_POLICY,
    };

    async fn text(response: Response) -> String {
        let body = to_bytes(response.into_body(), 100_000).await.unwrap();
        String::from_utf8_lossy(&body).into_owned()
    }

    #[tokio::test]
    async fn the_page_has_its_policy_and_is_compressed_if_the_browser_accepts_that() {
        for (accepted, expected) in
            [("deflate, gzip", "compressed"), ("gzip;q=0", "plain"), ("", "plain")]
        {
            let header = (header::ACCEPT_ENCODING, accepted.parse().unwrap());
            let response = serve(&BUILT, &HeaderMap::from_iter([header]));
            let headers = response.headers();
            assert_eq!(headers[header::CONTENT_SECURITY_POLICY], CONTENT_SECURITY_POLICY);
            assert_eq!(headers.contains_key(header::CONTENT_ENCODING), expected != "plain");
            assert_eq!(text(response).await, expected);
        }
    }

    #[tokio::test]
    async fn a_build_without_the_bundle_says_how_to_get_it() {
        let response = serve(&File { plain: b"", ..BUILT }, &HeaderMap::new());
        assert_eq!(response.status(), StatusCode::NOT_IMPLEMENTED);
        assert!(text(response).await.contains("Node.js"));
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

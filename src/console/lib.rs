//! Web console at `/console`: one page with its script and styles, which uses only the REST API.
//!
//! The sources are in `app`, and `make console` builds `dist` from them.

use std::sync::{Arc, LazyLock};

use askama::Template;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{Html, IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use data_encoding::{BASE64, BASE64URL_NOPAD};
use hydrascale_net::page::Page;
use hydrascale_net::reloadable::Reloadable;
use serde_json::json;
use sha2::{Digest, Sha256};

const SCRIPT: &str = include_str!("dist/main.js");
const STYLE: &str = include_str!("dist/main.css");

/// Allows exactly the script and the styles of the page, and requests to its own origin.
static CONTENT_SECURITY_POLICY: LazyLock<String> = LazyLock::new(|| {
    let [script, style] = [SCRIPT, STYLE].map(|text| BASE64.encode(&Sha256::digest(text)));
    format!(
        "default-src 'none'; script-src 'sha256-{script}'; style-src 'sha256-{style}'; \
         connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; \
         frame-ancestors 'none'; require-trusted-types-for 'script'"
    )
});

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

#[derive(Template)]
#[template(path = "console.html")]
struct Document<'a> {
    server_url: &'a str,
    has_sso: bool,
    script: &'a str,
    style: &'a str,
}

impl Console {
    /// Returns the routes under `/console`.
    pub fn router(self) -> Router {
        Router::new()
            .route("/console", get(document))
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

async fn document(State(console): State<Console>) -> Response {
    let document = Document {
        server_url: &console.server_url,
        has_sso: (console.has_sso)(),
        script: SCRIPT,
        style: STYLE,
    };
    let policy = CONTENT_SECURITY_POLICY.as_str();
    let headers = [
        (header::CACHE_CONTROL, "no-cache"),
        (header::CONTENT_SECURITY_POLICY, policy),
    ];
    (headers, Html(document.to_string())).into_response()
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

    async fn get(is_enabled: bool) -> Response {
        let console = Console {
            is_enabled: is_enabled.into(),
            server_url: "https://hydra.example".to_owned(),
            has_sso: Arc::new(|| false),
        };
        let request = Request::get("/console").body(Body::empty()).unwrap();
        console.router().oneshot(request).await.unwrap()
    }

    #[tokio::test]
    async fn the_page_is_small_and_contains_the_texts_that_its_policy_allows() {
        let response = get(true).await;
        let policy = &response.headers()[header::CONTENT_SECURITY_POLICY];
        assert!(!policy.to_str().unwrap().contains("unsafe"));
        let html = to_bytes(response.into_body(), 300_000).await.unwrap();
        let html = String::from_utf8_lossy(&html);
        assert!(html.contains(&format!(">{SCRIPT}</script>")));
        assert!(html.contains(&format!(">{STYLE}</style>")));
    }

    #[tokio::test]
    async fn one_key_turns_the_console_off() {
        assert_eq!(get(false).await.status(), StatusCode::NOT_FOUND);
    }
}

//! Provider whose answers a test dictates. A code is the nonce of its sign-in.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Form, State};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Redirect, Response};
use axum::{Json, Router};
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::jwt::sign;

/// Time at which each test starts, in seconds.
pub(super) const NOW: i64 = 1_800_000_000;

pub(super) struct Answers {
    pub(super) issuer: String,
    pub(super) id_token: Value,
    pub(super) user_info: (u16, Value),
    /// Answers that replace `user_info`, by subject.
    pub(super) accounts: BTreeMap<String, Value>,
    pub(super) refresh_token: Option<&'static str>,
    pub(super) token_error: Option<(u16, &'static str)>,
    /// Answer to the refresh token `other`.
    pub(super) other_error: (u16, &'static str),
    /// Descriptions of `invalid_grant`, by refresh token. Introspection calls these tokens inactive.
    pub(super) refused: BTreeMap<String, &'static str>,
    /// Number of refreshes after which all tokens are refused.
    pub(super) refreshes_left: usize,
    /// Number of the only valid refresh token. If it is set, the provider behaves like Dex: each
    /// sign-in with offline access and each refresh replaces that token.
    pub(super) only_token: Option<u32>,
    /// True if the last authorization request asked for offline access.
    pub(super) is_offline: bool,
    pub(super) revoked: Vec<String>,
    /// Number of the next refreshes that exceed the rate limit.
    pub(super) limited_refreshes: usize,
    /// Tokens of all refreshes, in their order.
    pub(super) refreshed: Vec<String>,
    /// Error with which each authorization request is refused.
    pub(super) login_error: Option<&'static str>,
    /// Fields to set, as part, name and value. A part is a path, `key`, `header` or `claims`.
    pub(super) overrides: Vec<(&'static str, &'static str, Value)>,
    pub(super) hangs: bool,
    pub(super) signing_key: EncodingKey,
    pub(super) published_key: EncodingKey,
    pub(super) key_reads: usize,
    pub(super) last_form: BTreeMap<String, String>,
}

pub(super) fn new_key() -> EncodingKey {
    EncodingKey::from_ec_der(
        &rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap().serialize_der(),
    )
}

pub(super) async fn start() -> Arc<Mutex<Answers>> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let issuer = format!("http://{}/", listener.local_addr().unwrap());
    let key = new_key();
    let info = json!({
        "sub": "1", "preferred_username": "ann", "email": "ann@example.org",
        "email_verified": "true", "groups": "eng",
    });
    let answers = Arc::new(Mutex::new(Answers {
        id_token: json!({"iss": issuer, "sub": "1", "aud": "us", "iat": NOW, "exp": NOW + 600}),
        issuer,
        user_info: (200, info),
        accounts: BTreeMap::new(),
        refresh_token: Some("first"),
        token_error: None,
        other_error: (400, "invalid_grant"),
        refused: BTreeMap::new(),
        refreshes_left: usize::MAX,
        only_token: None,
        is_offline: false,
        revoked: Vec::new(),
        limited_refreshes: 0,
        refreshed: Vec::new(),
        login_error: None,
        overrides: Vec::new(),
        hangs: false,
        signing_key: key.clone(),
        published_key: key,
        key_reads: 0,
        last_form: BTreeMap::new(),
    }));
    let router = Router::new().fallback(answer).with_state(answers.clone());
    tokio::spawn(axum::serve(listener, router).into_future());
    answers
}

async fn answer(
    State(answers): State<Arc<Mutex<Answers>>>,
    uri: Uri,
    headers: HeaderMap,
    Form(form): Form<BTreeMap<String, String>>,
) -> Response {
    if answers.lock().hangs {
        std::future::pending::<()>().await;
    }
    let mut answers = answers.lock();
    let (status, body) = match uri.path() {
        "/token" if answers.limited_refreshes > 0 && form.contains_key("refresh_token") => {
            answers.limited_refreshes -= 1;
            return (StatusCode::TOO_MANY_REQUESTS, [("retry-after", "1")]).into_response();
        }
        "/token" => answers.tokens(form),
        "/userinfo" => {
            let subject = headers["authorization"].to_str().unwrap().trim_start_matches("Bearer ");
            let own = answers.accounts.get(subject).map(|info| (200, info.clone()));
            own.unwrap_or_else(|| answers.user_info.clone())
        }
        "/login" if answers.login_error.is_some() => {
            let error = answers.login_error.unwrap();
            return Redirect::to(&format!("{}?error={error}", form["redirect_uri"]))
                .into_response();
        }
        "/introspect" => (200, json!({"active": !answers.refused.contains_key(&form["token"])})),
        "/revoke" => {
            answers.revoked.push(form["token"].clone());
            (200, json!({}))
        }
        "/keys" => {
            answers.key_reads += 1;
            let key = Jwk::from_encoding_key(&answers.published_key, Algorithm::ES256);
            (200, json!({"keys": [answers.overridden("key", json!(key.unwrap()))]}))
        }
        _ => (200, answers.discovery()),
    };
    let sent = if status == 200 { answers.overridden(uri.path(), body) } else { body };
    (StatusCode::from_u16(status).unwrap(), Json(sent)).into_response()
}

impl Answers {
    fn overridden(&self, part: &str, mut object: Value) -> Value {
        for (_, name, value) in self.overrides.iter().filter(|field| field.0 == part) {
            object[*name] = value.clone();
        }
        object
    }

    fn discovery(&self) -> Value {
        let url = |path| format!("{}{path}", self.issuer);
        json!({
            "issuer": self.issuer, "authorization_endpoint": url("login"), "jwks_uri": url("keys"),
            "token_endpoint": url("token"), "userinfo_endpoint": url("userinfo"),
            "introspection_endpoint": url("introspect"), "revocation_endpoint": url("revoke"),
            "response_types_supported": ["code"], "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": ["ES256"],
        })
    }

    /// Wants the client secret in the form, although discovery implies the header.
    fn tokens(&mut self, form: BTreeMap<String, String>) -> (u16, Value) {
        let unknown = (!form.contains_key("client_secret")).then_some((401, "invalid_client"));
        let other =
            form.get("refresh_token").filter(|token| *token == "other").map(|_| self.other_error);
        if let Some((status, error)) = unknown.or(self.token_error).or(other) {
            return (status, json!({"error": error}));
        }
        let mut claims = self.id_token.clone();
        let mut refresh_token = self.refresh_token.map(str::to_owned);
        if let Some(token) = form.get("refresh_token") {
            let all = (self.refreshes_left == 0).then_some(&"Stale token");
            if let Some(text) = self.refused.get(token).or(all) {
                return (400, json!({"error": "invalid_grant", "error_description": text}));
            }
            self.refreshes_left -= 1;
            self.refreshed.push(token.clone());
            // A token of the form `SUBJECT:TEXT` belongs to that account.
            if let Some((subject, _)) = token.split_once(':') {
                (claims["sub"], refresh_token) = (json!(subject), None);
            }
        }
        if let Some(number) = &mut self.only_token {
            refresh_token = None;
            if self.is_offline || form.contains_key("refresh_token") {
                self.refused.insert(number.to_string(), "Replaced token");
                *number += 1;
                refresh_token = Some(number.to_string());
            }
        }
        let access_token = claims["sub"].clone();
        if claims.get("nonce").is_none() {
            claims["nonce"] = json!(form.get("code"));
        }
        self.last_form = form;
        let header = self.overridden("header", json!({"alg": "ES256", "typ": "JWT"}));
        let token = sign(&header, &self.overridden("claims", claims), &self.signing_key);
        let tokens = json!({
            "access_token": access_token, "token_type": "Bearer", "id_token": token,
            "refresh_token": refresh_token,
        });
        (200, tokens)
    }
}

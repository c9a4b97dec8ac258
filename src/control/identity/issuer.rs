//! Issuer of identity tokens: its current key, and the documents that verifiers read (OpenID
//! Connect Discovery 1.0 §3, RFC 7517 §5).

use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{InitTokenKey, TokenKey};
use hydrascale_runtime::blocking::spawn_blocking;
use hydrascale_types::Timestamp;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::caller::{current_state, not_stored};
use super::signing_key::{self, ALGORITHM};
use crate::context::Control;
use crate::limits::BARRIER_TIMEOUT;
use crate::reply::Reply;

/// Path of the discovery document.
pub(crate) const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";
/// Path of the public keys.
pub(crate) const KEYS_PATH: &str = "/.well-known/jwks.json";
/// Time for which a retired key stays published: much longer than its tokens are valid.
const RETIRED_KEY_LIFETIME: Duration = Duration::from_hours(1);

/// Serves the discovery document.
pub(crate) async fn discovery(State(control): State<Control>) -> Json<Value> {
    let issuer = &control.options().server_url;
    Json(json!({
        "issuer": issuer,
        "jwks_uri": format!("{issuer}{KEYS_PATH}"),
        "response_types_supported": ["id_token"],
        "subject_types_supported": ["public"],
        "id_token_signing_alg_values_supported": [ALGORITHM],
        "scopes_supported": ["openid"],
        "claims_supported": [
            "iss", "sub", "aud", "exp", "iat", "nbf", "jti",
            "key", "addresses", "nid", "node", "domain", "tags", "user", "uid",
        ],
    }))
}

/// Serves the public keys. Without a leader they come from the local state, so that issued tokens
/// can still be verified, but not indefinitely: a key may have been revoked.
pub(crate) async fn keys(
    State(control): State<Control>,
) -> Result<Json<Value>, (StatusCode, String)> {
    let ready = match timeout(BARRIER_TIMEOUT, current_state(&control)).await {
        Ok(Ok(_)) => current_key(&control).await,
        Ok(Err(reply)) => Err(reply),
        Err(_) => Err(Reply::unavailable("this replica did not catch up in time")),
    };
    let keys = published(&control);
    match ready {
        Err(reply) if keys.is_empty() || control.cluster().is_too_stale() => {
            let reason = reply.refusal().unwrap_or_default();
            Err((reply.status(), reason.to_owned()))
        }
        Ok(_) | Err(_) => Ok(Json(json!({ "keys": keys }))),
    }
}

fn published(control: &Control) -> Vec<Value> {
    let state = control.cluster().state();
    let Some(keys) = state.token_keys() else {
        return Vec::new();
    };
    let until = Timestamp::from_unix_ms(keys.retired_at_ms).saturating_add(RETIRED_KEY_LIFETIME);
    let retired = keys.retired_jwk.as_ref().filter(|_| control.now() < until);
    let current = keys.current.iter().map(|key| &key.public_jwk);
    let all = current.chain(retired);
    all.filter_map(|jwk| serde_json::from_str(jwk).ok()).collect()
}

/// Returns the signing key, and creates it if there is none.
pub(super) async fn current_key(control: &Control) -> Result<TokenKey, Reply> {
    let stored = || control.cluster().state().token_keys()?.current.clone();
    let guard = control.token_key_creation().lock_owned().await;
    if stored().is_none() {
        let owned = control.clone();
        // In a task, so that cancelled requests cannot start one generation each.
        let creation = control.tasks().spawn(async move {
            let _guard = guard;
            create_key(&owned).await
        });
        creation.await.map_err(Reply::unavailable)??;
    }
    stored().ok_or_else(|| Reply::unavailable("the identity token key is being rotated; try again"))
}

async fn create_key(control: &Control) -> Result<(), Reply> {
    let noise_key = control.noise_key().map_err(Reply::unavailable)?;
    let key = spawn_blocking(move || signing_key::generate(&noise_key)).await;
    let key = Some(key.map_err(Reply::unavailable)?.map_err(Reply::unavailable)?);
    let op = Op::InitTokenKey(InitTokenKey { key });
    control.cluster().propose(op).await.map_err(not_stored)?;
    tracing::info!("key of identity tokens created");
    Ok(())
}

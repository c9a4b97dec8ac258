//! Credential of a request: an API key, or in API v2 also the access token of an OAuth client.

use axum::http::header::AUTHORIZATION;
use axum::http::{Extensions, HeaderMap};
use bytes::Bytes;
use data_encoding::BASE64;
use hydrascale_state::secret::{SecretKind, SecretText};
use hydrascale_state::{Entity, State, TAILNET_CLOSED};
use hydrascale_types::Timestamp;

use super::caller::{Caller, stop_notice};
use super::error::{ApiError, ErrorKind};

/// Well-formed credential, not yet verified.
pub(super) struct Credential(pub(super) SecretText);

impl Credential {
    /// Reads a bearer token, or in API v2 also the user name of Basic authentication.
    pub(super) fn read(headers: &HeaderMap, extensions: &Extensions) -> Result<Self, ApiError> {
        let is_v2 = extensions.get::<AcceptsOauth>().is_some();
        let header = headers.get(AUTHORIZATION).ok_or_else(|| {
            unauthorized("an API key is required: send it as \"Authorization: Bearer <key>\"")
        })?;
        let basic = read_basic(headers).filter(|_| is_v2);
        let presented = match &basic {
            Some((user, _)) => Some(user.as_str()),
            None => header.to_str().ok().and_then(|text| text.strip_prefix("Bearer ")),
        };
        let text = presented
            .ok_or_else(|| unauthorized("the Authorization header must be \"Bearer <key>\""))?;
        match SecretText::parse(SecretKind::OauthToken, text) {
            Ok(token) if is_v2 => Ok(Self(token)),
            Ok(_) => Err(unauthorized("an OAuth token is only valid for /api/v2: use an API key")),
            Err(_) => SecretText::parse(SecretKind::ApiKey, text)
                .map(Self)
                .map_err(|_| unauthorized("the token does not have the format of an API key")),
        }
    }

    /// Returns false once a verified credential is deleted or expired, or its user or its tailnet is
    /// suspended. Unlike [`Self::verify`], its cost does not depend on scopes and tags.
    pub(super) fn is_still_valid(&self, state: &State, now: Timestamp) -> bool {
        let prefix = self.0.prefix();
        if state.is_closed() {
            return false;
        }
        if self.0.kind() == SecretKind::OauthToken {
            return state.oauth_token(prefix).is_some_and(|token| {
                token.expires_at_ms > now.unix_ms()
                    && state.oauth_client(&token.client_id).is_some()
            });
        }
        state.api_key_by_prefix(prefix).is_some_and(|key| {
            let user = key.user_id.and_then(|id| state.user(id));
            !key.is_expired(now) && user.is_none_or(|user| !user.is_suspended())
        })
    }

    /// Verifies the credential against the stored hash.
    pub(super) fn verify(&self, state: &State, now: Timestamp) -> Result<Caller, ApiError> {
        let prefix = state.has_secret(&self.0).then(|| self.0.prefix());
        if prefix.is_some() && state.is_closed() {
            return Err(unauthorized(TAILNET_CLOSED));
        }
        if self.0.kind() == SecretKind::OauthToken {
            return prefix
                .and_then(|prefix| state.oauth_token(prefix))
                .filter(|token| token.expires_at_ms > now.unix_ms())
                .and_then(|token| Caller::with_token(token, state))
                .ok_or_else(|| self.invalid());
        }
        let stored = prefix
            .and_then(|prefix| state.api_key_by_prefix(prefix))
            .ok_or_else(|| self.invalid())?;
        if stored.is_expired(now) {
            return Err(unauthorized(match stored.is_session && stored.user_id.is_some() {
                true => "the API key has expired or was revoked: run `hydrascale login` again",
                false => {
                    "the API key has expired or was revoked: create a new one with `apikeys create`"
                }
            }));
        }
        let key = Entity::ApiKey(stored.id);
        if stored.user_id.is_none() && state.exceeds_holder(&key) {
            return Err(unauthorized(&stop_notice(&key)));
        }
        Caller::with_key(stored, state).ok_or_else(|| unauthorized("the API key is not valid"))
    }

    /// Returns the error for a credential that is unknown or has the wrong secret.
    pub(super) fn invalid(&self) -> ApiError {
        unauthorized(if self.0.kind() == SecretKind::OauthToken {
            "the OAuth token is not valid or has expired: request a new one"
        } else {
            "the API key is not valid: check that it belongs to this server and tailnet, or create \
             one with `apikeys create` on a replica"
        })
    }
}

/// Marker of the requests to API v2, whose handlers limit a caller to its tags.
#[derive(Clone)]
pub(super) struct AcceptsOauth;

/// Returns the user name and the password of Basic authentication.
pub(super) fn read_basic(headers: &HeaderMap) -> Option<(String, String)> {
    let encoded = headers.get(AUTHORIZATION)?.as_bytes().strip_prefix(b"Basic ")?;
    let text = String::from_utf8(BASE64.decode(encoded).ok()?).ok()?;
    let (user, password) = text.split_once(':')?;
    Some((user.to_owned(), password.to_owned()))
}

/// Returns a random secret and the hash to store.
pub(super) fn new_secret(kind: SecretKind, state: &State) -> Result<(SecretText, Bytes), ApiError> {
    let no_tailnet = || ApiError::new(ErrorKind::Unavailable, "the tailnet does not exist yet");
    let secret = SecretText::from_random(kind, rand::random(), &rand::random());
    let hash = secret.hash(state.secret_pepper().ok_or_else(no_tailnet)?);
    Ok((secret, hash.to_vec().into()))
}

fn unauthorized(detail: &str) -> ApiError {
    ApiError::new(ErrorKind::Unauthorized, detail)
}

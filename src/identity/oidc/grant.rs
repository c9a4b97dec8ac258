//! Stored form of a refresh token.

use std::time::Duration;

use bytes::Bytes;
use hydrascale_config::ProviderConfig;
use hydrascale_proto::state::v1::SignInRow;
use hydrascale_state::{State, User, provider_id};
use hydrascale_types::Timestamp;
use openidconnect::RefreshToken;
use serde::{Deserialize, Serialize};

use super::context::Sso;
use super::failure::Failure;
use super::limits::{TOKEN_END_NOTICE, UNSTATED_LIFETIME_MIN};

/// Refresh token, with the sources that the claims of its login came from. A refresh without one of
/// them says nothing about the account's groups or address.
#[derive(Deserialize, Serialize)]
pub(super) struct Grant {
    pub(super) token: RefreshToken,
    pub(super) subject: String,
    /// Session at the provider to which the token belongs, if the ID token names it.
    #[serde(default)]
    pub(super) session: Option<String>,
    pub(super) needs_id_token: bool,
    pub(super) needs_user_info: bool,
    /// `None` for a token that version 0.1.0 stored, which only its own tailnet uses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) version: Option<Version>,
    /// End that the provider states for the token, and that no refresh moves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) fixed_end: Option<Timestamp>,
    /// Time until which the user keeps the groups that refreshes leave out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) groups_kept_until: Option<Timestamp>,
}

/// Order of the tokens of one account; the greatest is the newest.
#[derive(Clone, Copy, Deserialize, Serialize, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Version {
    /// Time of the sign-in. It is later than that of each stored token, whatever the clock shows.
    pub(super) issued_at_ms: i64,
    pub(super) rotations: u64,
}

impl Grant {
    /// Returns the provider ID of the token's account.
    pub(super) fn account(&self, config: &ProviderConfig) -> String {
        provider_id(&config.issuer, &self.subject)
    }

    /// Returns the time of the sign-in, which a rotation does not change.
    pub(super) fn issued_at_ms(&self) -> Option<i64> {
        self.version.map(|version| version.issued_at_ms)
    }

    /// Returns the time at which the token reaches its maximum age, if that is known.
    pub(super) fn end(&self, config: &ProviderConfig) -> Option<Timestamp> {
        if config.refresh_token_lifetime == Some(Duration::ZERO) {
            return None;
        }
        let issued_at = self.issued_at_ms().map(Timestamp::from_unix_ms);
        let configured = issued_at.zip(config.refresh_token_lifetime);
        configured.map(|(at, life)| at.saturating_add(life)).into_iter().chain(self.fixed_end).min()
    }

    /// Returns the end of the token once its user is to be told. That is in the second half of its
    /// life, in which a login replaces it.
    pub(super) fn near_end(&self, config: &ProviderConfig, now: Timestamp) -> Option<Timestamp> {
        let is_near = |end: &Timestamp| end.saturating_since(now) <= TOKEN_END_NOTICE;
        self.end(config).filter(|end| *end > now && is_near(end) && self.is_old(config, now))
    }

    /// Returns true if half of the token's life is over.
    pub(super) fn is_old(&self, config: &ProviderConfig, now: Timestamp) -> bool {
        let age = self.age(now).unwrap_or(Duration::MAX);
        self.end(config).is_some_and(|end| end.saturating_since(now) <= age)
    }

    /// Returns the time since the sign-in.
    pub(super) fn age(&self, now: Timestamp) -> Option<Duration> {
        Some(now.saturating_since(Timestamp::from_unix_ms(self.issued_at_ms()?)))
    }

    /// Returns the age of the token if that can be its maximum, because none is known.
    pub(super) fn possible_lifetime(
        &self,
        config: &ProviderConfig,
        now: Timestamp,
    ) -> Option<Duration> {
        let is_unknown = config.refresh_token_lifetime.is_none() && self.fixed_end.is_none();
        self.age(now).filter(|age| is_unknown && *age >= UNSTATED_LIFETIME_MIN)
    }

    /// Makes this the next version, with a new token or with the same one.
    pub(super) fn rotate(&mut self, token: RefreshToken) {
        self.token = token;
        if let Some(version) = &mut self.version {
            version.rotations += 1;
        }
    }

    /// Encrypts the token for the tailnet of `state`.
    pub(super) fn encrypt(
        &self,
        sso: &Sso,
        config: &ProviderConfig,
        state: &State,
    ) -> Result<Bytes, Failure> {
        sso.encrypt_for(state, &label(config, &self.account(config)), self).map(Bytes::from)
    }

    /// Returns a value that replaces the stored token of an account with none.
    pub(super) fn none(
        sso: &Sso,
        config: &ProviderConfig,
        account: &str,
    ) -> Result<Bytes, Failure> {
        sso.encrypt(&label(config, account), &Option::<Self>::None).map(Bytes::from)
    }

    /// Returns the token that waits for the confirmation of a sign-in.
    pub(super) fn of_sign_in(sso: &Sso, config: &ProviderConfig, row: &SignInRow) -> Option<Self> {
        sso.decrypt(&label(config, &row.provider_id), &row.refresh_token).ok()?
    }

    pub(super) fn of(
        sso: &Sso,
        config: &ProviderConfig,
        state: &State,
        user: &User,
    ) -> Option<Self> {
        let token = &state.refresh_token(user.id)?.token;
        sso.decrypt_for(state, &label(config, &user.provider_id), token).ok()?
    }
}

/// The label hides the tokens of an earlier `client_id`, whose refusal would suspend all users.
fn label(config: &ProviderConfig, provider_id: &str) -> String {
    format!("refresh token of {provider_id} for {}", config.client_id)
}

//! Stored form of a refresh token.

use bytes::Bytes;
use hydrascale_config::ProviderConfig;
use hydrascale_proto::state::v1::SignInRow;
use hydrascale_state::{State, User, provider_id};
use openidconnect::RefreshToken;
use serde::{Deserialize, Serialize};

use super::context::Sso;
use super::failure::Failure;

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

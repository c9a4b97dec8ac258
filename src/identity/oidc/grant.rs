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
}

impl Grant {
    pub(super) fn encrypt(&self, sso: &Sso, config: &ProviderConfig) -> Result<Bytes, Failure> {
        let label = label(config, &provider_id(&config.issuer, &self.subject));
        sso.encrypt(&label, self).map(Bytes::from)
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
        sso.decrypt(&label(config, &user.provider_id), token).ok()?
    }
}

/// The label hides the tokens of an earlier `client_id`, whose refusal would suspend all users.
fn label(config: &ProviderConfig, provider_id: &str) -> String {
    format!("refresh token of {provider_id} for {}", config.client_id)
}

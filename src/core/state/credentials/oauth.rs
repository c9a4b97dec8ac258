//! OAuth clients and their access tokens. A federated identity is a client that has a `trust`
//! instead of a secret.

pub(crate) mod apply;
pub(crate) mod tags;

use std::sync::Arc;
use std::time::Duration;

use hydrascale_proto::state::v1::{OauthClientRow, OauthTokenRow};

use crate::State;

/// Lifetime of an access token, as in Tailscale's API.
pub const OAUTH_TOKEN_LIFETIME: Duration = Duration::from_secs(3600);

impl State {
    /// Returns all OAuth clients, by ID.
    pub fn oauth_clients(&self) -> impl Iterator<Item = &OauthClientRow> {
        self.oauth_clients.values().map(Arc::as_ref)
    }

    /// Returns the OAuth client with this ID.
    pub fn oauth_client(&self, id: &str) -> Option<&OauthClientRow> {
        self.oauth_clients.get(id).map(Arc::as_ref)
    }

    /// Returns all access tokens, by prefix. Some may have expired.
    pub fn oauth_tokens(&self) -> impl Iterator<Item = &OauthTokenRow> {
        self.oauth_tokens.values().map(Arc::as_ref)
    }

    /// Returns the access token with this prefix.
    pub fn oauth_token(&self, prefix: &str) -> Option<&OauthTokenRow> {
        self.oauth_tokens.get(prefix).map(Arc::as_ref)
    }

    pub(crate) fn index_oauth_token(
        &mut self,
        prefix: &str,
        old: Option<&OauthTokenRow>,
        new: Option<&OauthTokenRow>,
    ) {
        if let Some(old) = old {
            self.index.oauth_tokens_by_client.remove(old.client_id.clone(), prefix.to_owned());
        }
        if let Some(new) = new {
            self.index.oauth_tokens_by_client.insert(new.client_id.clone(), prefix.to_owned());
        }
    }
}

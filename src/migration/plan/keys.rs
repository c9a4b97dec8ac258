//! Merge of credentials. One that was used up, expired or revoked on either side stays so.

use hydrascale_api_types::migration::document::{
    ApiKey, NEVER, OauthClient, OauthToken, PreAuthKey, plaintext_label,
};
use hydrascale_api_types::migration::report::Kind;
use hydrascale_cluster::secrets::encryption::{decrypt, encrypt};
use hydrascale_proto::state::v1::import_step::Change;
use hydrascale_proto::state::v1::{OauthClientRow, OauthTokenRow, OriginRow};
use hydrascale_state::secret::{SecretKind, SecretText, UNVERIFIED};

use super::planner::{Planner, in_order, origin_name};
use crate::error::MergeError;

/// Maximum length of a pre-auth key in plaintext; the keys of headscale have 48 bytes.
const PLAINTEXT_BYTES_MAX: usize = 255;

impl Planner<'_> {
    pub(super) fn merge_keys(&mut self) {
        let document = self.document;
        let last = self.state.last_ids();
        for key in in_order(&document.pre_auth_keys, last.pre_auth_key, |key| (key.id, false)) {
            let subject = format!("pre-auth key {}", key.id);
            let result = self.merge_pre_auth_key(key);
            if let Some(id) = self.report_result(Kind::PreAuthKeys, &subject, key.id, result) {
                self.key_ids.insert(key.id, id);
            }
        }
        for key in in_order(&document.api_keys, last.api_key, |key| (key.id, false)) {
            let subject = format!("API key {}", key.id);
            let result = self.merge_api_key(key);
            self.report_result(Kind::ApiKeys, &subject, key.id, result);
        }
        for client in &document.oauth_clients {
            if let Err(problem) = self.merge_oauth_client(client) {
                self.pass.skip(Kind::OauthClients, &format!("OAuth client {}", client.id), problem);
            }
        }
        for token in &document.oauth_tokens {
            if let Err(problem) = self.add_oauth_token(token) {
                self.pass.note(&format!("OAuth token {}", token.prefix), problem, "skipped");
            }
        }
        let ends = document
            .pre_auth_keys
            .iter()
            .map(|key| key.revoked_at.or(key.expires_at))
            .chain(document.api_keys.iter().map(|key| key.expires_at));
        let invalid = ends.flatten().filter(|at| *at <= self.now).count();
        if invalid > 0 {
            self.pass.note(
                "keys",
                format!("{invalid} expired or revoked"),
                "imported; they stay invalid",
            );
        }
    }

    fn merge_pre_auth_key(&mut self, key: &PreAuthKey) -> Result<u64, MergeError> {
        let old = self.state.pre_auth_key_by_prefix(&key.prefix).cloned();
        let mut new = match old.as_deref() {
            Some(old) => old.clone(),
            None if key.hash.is_none() && key.plaintext.is_none() => {
                return Err(MergeError::NoSecret);
            }
            None => hydrascale_state::PreAuthKey {
                id: key.id.max(self.state.last_ids().pre_auth_key + 1),
                prefix: key.prefix.clone(),
                secret_hash: UNVERIFIED,
                imported_hash: key.hash.clone().unwrap_or_default(),
                user_id: self.owner(key.user_id)?,
                tags: key.tags.iter().cloned().collect(),
                description: key.description.clone(),
                reusable: key.reusable,
                ephemeral: key.ephemeral,
                created_at: key.created_at,
                expires_at: Some(NEVER),
                ..Default::default()
            },
        };
        new.used |= key.used && !new.reusable;
        new.expires_at = new.expires_at.min(key.expires_at.or(new.expires_at));
        new.revoked_at = new.revoked_at.or(key.revoked_at);
        new.revoked |= key.revoked_at.is_some();
        if old.is_none() && (new.used || new.is_expired(self.now)) {
            new.ended_at = Some(self.now);
        }
        if let Some(text) = &key.plaintext {
            self.store_plaintext(text, &mut new)?;
        }
        let old = old.as_deref().map(Change::from);
        self.put_key(Kind::PreAuthKeys, &key.prefix, new.id, old, Change::from(&new))
    }

    /// Stores the hash of a key, and an encrypted copy for an export.
    fn store_plaintext(
        &self,
        text: &str,
        key: &mut hydrascale_state::PreAuthKey,
    ) -> Result<(), MergeError> {
        let secret = SecretText::parse(SecretKind::PreAuthKey, text)?;
        if secret.prefix() != key.prefix || text.len() > PLAINTEXT_BYTES_MAX {
            return Err(MergeError::InvalidPlaintext);
        }
        let label = plaintext_label(&key.prefix);
        if decrypt(self.noise_key, &label, &key.encrypted_key).is_err() {
            key.secret_hash = secret.hash(self.state.secret_pepper().ok_or(MergeError::NoTailnet)?);
            key.encrypted_key = encrypt(self.noise_key, &label, text.as_bytes())?;
        }
        Ok(())
    }

    fn merge_api_key(&mut self, key: &ApiKey) -> Result<u64, MergeError> {
        let old = self.state.api_key_by_prefix(&key.prefix).cloned();
        let mut new = old.as_deref().cloned().unwrap_or_else(|| hydrascale_state::ApiKey {
            id: key.id.max(self.state.last_ids().api_key + 1),
            prefix: key.prefix.clone(),
            secret_hash: UNVERIFIED,
            imported_hash: key.hash.clone(),
            owner_id: self.owner(key.user_id).unwrap_or_default(),
            created_at: key.created_at,
            ..Default::default()
        });
        new.expires_at = new.expires_at.into_iter().chain(key.expires_at).min();
        let old = old.as_deref().map(Change::from);
        self.put_key(Kind::ApiKeys, &key.prefix, new.id, old, Change::from(&new))
    }

    fn merge_oauth_client(&mut self, client: &OauthClient) -> Result<u64, MergeError> {
        let old = self.state.oauth_client(&client.id).cloned();
        let new = old.clone().unwrap_or_else(|| OauthClientRow {
            id: client.id.clone(),
            secret_hash: UNVERIFIED.to_vec().into(),
            imported_hash: client.hash.clone(),
            scopes: client.scopes.clone(),
            tags: client.tags.iter().cloned().collect(),
            description: client.description.clone(),
            creator_id: self.owner(client.user_id).unwrap_or_default().map(|id| id.0),
            created_at_ms: client.created_at.unix_ms(),
            ..Default::default()
        });
        let old = old.map(Change::OauthClient);
        self.put_key(Kind::OauthClients, &client.id, 0, old, Change::OauthClient(new))
    }

    fn add_oauth_token(&mut self, token: &OauthToken) -> Result<(), MergeError> {
        if token.expires_at <= self.now || self.state.oauth_token(&token.prefix).is_some() {
            return Ok(());
        }
        let row = OauthTokenRow {
            prefix: token.prefix.clone(),
            secret_hash: UNVERIFIED.to_vec().into(),
            imported_hash: token.hash.clone(),
            client_id: token.client_id.clone(),
            scopes: token.scopes.clone(),
            tags: token.tags.iter().cloned().collect(),
            expires_at_ms: token.expires_at.unix_ms(),
            ..Default::default()
        };
        self.push(Some(Change::OauthToken(row)), None, "")
    }

    fn put_key(
        &mut self,
        kind: Kind,
        prefix: &str,
        id: u64,
        old: Option<Change>,
        new: Change,
    ) -> Result<u64, MergeError> {
        let name = origin_name(kind, prefix);
        if old.is_none() && self.state.origin(&name).is_some() {
            return Err(MergeError::DeletedHere);
        }
        self.put(kind, OriginRow { name, id, digests: Vec::new() }, old, new)?;
        Ok(id)
    }
}

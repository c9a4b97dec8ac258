//! Pre-auth keys, API keys, and OAuth clients with their tokens.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_api_types::migration::document::{ApiKey, OauthClient, OauthToken, PreAuthKey};
use hydrascale_api_types::migration::report::{Kind, Report};
use hydrascale_cluster::secrets::imported_hash::is_supported;
use hydrascale_state::rights::Rights;
use hydrascale_state::secret::{SecretKind, SecretText};
use hydrascale_state::storable_text;

use super::rows::convert_rows;
use crate::error::RowError;
use crate::tables::{Row, Tables};

pub(super) fn pre_auth_keys(
    tables: &Tables,
    users: &BTreeSet<u64>,
    report: &mut Report,
) -> Vec<PreAuthKey> {
    let mut old_tags: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for row in tables.rows("pre_auth_key_acl_tags") {
        let tags = old_tags.entry(row.text("pre_auth_key_id").to_owned()).or_default();
        tags.insert(row.text("tag").to_owned());
    }
    let mut prefixes = BTreeSet::new();
    convert_rows(tables.rows("pre_auth_keys"), Kind::PreAuthKeys, report, |row, _, _| {
        let user_id = row.reference("user_id")?;
        if let Some(id) = user_id.filter(|id| !users.contains(id)) {
            return Err(RowError::UnknownUser(id));
        }
        let mut tags: BTreeSet<String> = row.json("tags")?;
        if tags.is_empty() {
            tags = old_tags.remove(row.text("id")).unwrap_or_default();
        }
        let (prefix, hash, plaintext) = match row.text("key") {
            text if text.is_empty() || !row.blob("hash").is_empty() => {
                (row.text("prefix").to_owned(), Some(hash(row, "hash")?), None)
            }
            text => {
                let key = SecretText::parse(SecretKind::PreAuthKey, text)
                    .map_err(|_| RowError::Unreadable("key"))?;
                (key.prefix().to_owned(), None, Some(text.to_owned()))
            }
        };
        Ok(PreAuthKey {
            id: row.id()?,
            prefix: unique(&prefix, &mut prefixes)?,
            hash,
            plaintext,
            user_id,
            tags,
            description: storable_text(row.text("description")),
            reusable: row.flag("reusable")?,
            ephemeral: row.flag("ephemeral")?,
            used: row.flag("used")?,
            created_at: row.created_at(),
            expires_at: row.time("expiration")?,
            revoked_at: row.time("revoked")?,
        })
    })
}

pub(super) fn api_keys(tables: &Tables, report: &mut Report) -> Vec<ApiKey> {
    let mut prefixes = BTreeSet::new();
    convert_rows(tables.rows("api_keys"), Kind::ApiKeys, report, |row, _, _| {
        Ok(ApiKey {
            id: row.id()?,
            prefix: unique(row.text("prefix"), &mut prefixes)?,
            hash: hash(row, "hash")?,
            user_id: row.reference("user_id")?,
            created_at: row.created_at(),
            expires_at: row.time("expiration")?,
        })
    })
}

pub(super) fn oauth_clients(tables: &Tables, report: &mut Report) -> Vec<OauthClient> {
    let mut ids = BTreeSet::new();
    convert_rows(
        tables.rows("oauth_clients"),
        Kind::OauthClients,
        report,
        |row, subject, report| {
            if row.time("revoked")?.is_some() {
                return Err(RowError::Revoked);
            }
            let scopes: Vec<String> = row.json("scopes")?;
            for scope in scopes.iter().filter(|scope| Rights::of_scope(scope).is_err()) {
                report.note(subject, format!("the scope {scope} is unknown"), "it grants nothing");
            }
            Ok(OauthClient {
                id: unique(row.text("client_id"), &mut ids)?,
                hash: hash(row, "secret_hash")?,
                scopes,
                tags: row.json("tags")?,
                description: storable_text(row.text("description")),
                user_id: row.reference("user_id")?,
                created_at: row.created_at(),
            })
        },
    )
}

pub(super) fn oauth_tokens(tables: &Tables, report: &mut Report) -> Vec<OauthToken> {
    let mut tokens = Vec::new();
    for row in tables.rows("oauth_access_tokens") {
        match oauth_token(row) {
            Ok(token) => tokens.push(token),
            Err(problem) => {
                report.note(&format!("OAuth token {}", row.text("id")), problem, "skipped")
            }
        }
    }
    tokens
}

fn oauth_token(row: Row<'_>) -> Result<OauthToken, RowError> {
    Ok(OauthToken {
        prefix: row.text("prefix").to_owned(),
        hash: hash(row, "hash")?,
        client_id: row.text("client_id").to_owned(),
        scopes: row.json("scopes")?,
        tags: row.json("tags")?,
        expires_at: row.time("expiration")?.ok_or(RowError::NoExpiration)?,
    })
}

fn hash(row: Row<'_>, column: &'static str) -> Result<String, RowError> {
    let hash = Some(row.blob(column).into_owned()).filter(|hash| is_supported(hash));
    hash.ok_or(RowError::NoUsableHash)
}

fn unique(prefix: &str, seen: &mut BTreeSet<String>) -> Result<String, RowError> {
    if prefix.is_empty() || !seen.insert(prefix.to_owned()) {
        return Err(RowError::DuplicatePrefix);
    }
    Ok(prefix.to_owned())
}

//! The list of the credentials of all kinds.

use hydrascale_api_types::NoBody;
use hydrascale_api_types::cluster::JoinTokens;
use hydrascale_api_types::usage::{CredentialJson, CredentialList, Usage};
use hydrascale_proto::state::v1::{
    InventoryRow, LogStreamRow, OauthClientRow, StreamRecords, WebhookRow,
};
use hydrascale_state::rights::{Area, Rights};
use hydrascale_state::{ApiKey, Entity, PreAuthKey, State, is_owner_scope};
use hydrascale_types::{Timestamp, UserId};

use super::records::Records;
use super::rights::in_words;
use crate::blocking::run_blocking;
use crate::call::Call;
use crate::error::ApiResult;
use crate::routes::Path;

/// Areas of the credentials that every tailnet has.
const AREAS: [Area; 5] =
    [Area::ApiKeys, Area::AuthKeys, Area::OauthKeys, Area::FederatedKeys, Area::Webhooks];

pub(super) async fn list(call: Call, _: Path<0>, _: NoBody) -> ApiResult<CredentialList> {
    let state = call.state();
    let time = call.now();
    let rights = call.caller().rights();
    let areas = AREAS.into_iter().chain(state.is_first().then_some(Area::Cluster));
    let missing = areas.map(Rights::read).filter(|needed| !rights.covers(*needed));
    let missing_scopes = missing.flat_map(Rights::scopes).collect();
    let join_tokens = match state.is_first() && rights.covers(Rights::read(Area::Cluster)) {
        true => call.join_tokens().await?,
        false => Vec::new(),
    };
    run_blocking(move || {
        let view = View { records: Records::of(&state, time), state: &state, now: time };
        let mut credentials = view.readable(rights);
        credentials.extend(view.join_tokens(&JoinTokens { join_tokens }));
        CredentialList { credentials, missing_scopes, time }
    })
    .await
}

struct View<'a> {
    state: &'a State,
    records: Records<'a>,
    now: Timestamp,
}

impl View<'_> {
    fn readable(&self, rights: Rights) -> Vec<CredentialJson> {
        let state = self.state;
        let is_listed = |entity: Entity| {
            state.is_active(&entity, self.now) && rights.covers(Rights::read(entity.area(state)))
        };
        let api_keys = state.api_keys().filter(|key| is_listed(Entity::ApiKey(key.id)));
        let auth_keys = state.pre_auth_keys().filter(|key| is_listed(Entity::AuthKey(key.id)));
        let clients =
            state.oauth_clients().filter(|client| is_listed(Entity::Client(client.id.clone())));
        let webhooks =
            state.webhooks().iter().filter(|webhook| is_listed(Entity::Webhook(webhook.id)));
        let streams =
            state.log_streams().filter(|stream| is_listed(Entity::Stream(stream.name.clone())));
        let providers = state.inventories().filter(|row| {
            !row.encrypted_source.is_empty() && is_listed(Entity::Inventory(row.name.clone()))
        });
        (api_keys.map(|key| self.api_key(key)))
            .chain(auth_keys.map(|key| self.auth_key(key)))
            .chain(clients.map(|client| self.client(client)))
            .chain(webhooks.map(|webhook| self.webhook(webhook)))
            .chain(streams.map(|stream| self.log_stream(stream)))
            .chain(providers.map(|row| self.posture_provider(row)))
            .collect()
    }

    fn api_key(&self, key: &ApiKey) -> CredentialJson {
        let entity = Entity::ApiKey(key.id);
        let granted = Rights::of_key(key, self.state);
        let user = key.user_id.and_then(|id| self.state.user(id));
        let is_member = key.is_session && user.is_some_and(|user| !user.is_suspended());
        let owners =
            key.scopes.iter().filter(|scope| granted != Rights::NONE && is_owner_scope(scope));
        let rights = match granted == Rights::NONE && is_member {
            true => "manage own nodes and requests".to_owned(),
            false => with_names(in_words(granted), "only for", &Vec::from_iter(owners.cloned())),
        };
        let kind = match (key.is_session, key.is_link) {
            (_, true) => "sign-in link",
            (true, false) => "session",
            (false, false) => "API key",
        };
        CredentialJson {
            id: format!("{}:{}", entity.kind(), key.prefix),
            kind: kind.to_owned(),
            description: key.description.clone(),
            owner: self.owner(&entity, key.user_id),
            rights: unless_stopped(rights, self.state.exceeds_holder(&entity)),
            usage: Usage {
                created_at: Some(key.created_at),
                last_used: key.last_used_at.max(key.is_session.then_some(key.created_at)),
                unknown_before: self.records.import_time(!key.imported_hash.is_empty()),
            },
            expiration: key.expires_at,
        }
    }

    /// A single-use key is valid only until its use. Only the audit log has the uses of other keys.
    fn auth_key(&self, key: &PreAuthKey) -> CredentialJson {
        let entity = Entity::AuthKey(key.id);
        let nodes = if key.reusable { "add nodes" } else { "add one node" };
        let is_stopped = self.state.exceeds_holder(&entity) || self.state.is_key_stopped(key);
        let is_imported = !key.imported_hash.is_empty() || !key.encrypted_key.is_empty();
        let unknown_before = self.records.unknown_before(key.created_at, is_imported);
        let actor = self.state.name_of(&entity).unwrap_or_default();
        CredentialJson {
            id: entity.to_string(),
            kind: "pre-auth key".to_owned(),
            description: key.description.clone(),
            owner: self.owner(&entity, key.user_id.filter(|_| !key.is_tagged())),
            rights: unless_stopped(with_names(nodes.to_owned(), "as", &key.tags), is_stopped),
            usage: Usage {
                created_at: Some(key.created_at),
                last_used: self.records.last_of_actor(&actor),
                unknown_before: unknown_before.filter(|_| key.reusable),
            },
            expiration: key.expires_at,
        }
    }

    fn client(&self, client: &OauthClientRow) -> CredentialJson {
        let entity = Entity::Client(client.id.clone());
        let mut rights =
            with_names(in_words(Rights::of_scopes(&client.scopes)), "with", &client.tags);
        if self.state.exceeds_holder(&entity) {
            rights.push_str(", but only within the rights of its holder");
        }
        let kind = if client.trust.is_some() { "federated identity" } else { "OAuth client" };
        CredentialJson {
            id: entity.to_string(),
            kind: kind.to_owned(),
            description: client.description.clone(),
            owner: self.owner(&entity, None),
            rights,
            usage: Usage {
                created_at: Some(Timestamp::from_unix_ms(client.created_at_ms)),
                last_used: client.last_used_at_ms.map(Timestamp::from_unix_ms),
                unknown_before: self.records.import_time(!client.imported_hash.is_empty()),
            },
            expiration: None,
        }
    }

    /// The URL is left out, because it can contain a secret. Deliveries are not recorded.
    fn webhook(&self, webhook: &WebhookRow) -> CredentialJson {
        let entity = Entity::Webhook(webhook.id);
        let is_stopped = self.state.exceeds_holder(&entity);
        CredentialJson {
            id: entity.to_string(),
            kind: "webhook".to_owned(),
            description: String::new(),
            owner: self.owner(&entity, None),
            rights: unless_stopped("receive events".to_owned(), is_stopped),
            usage: Usage {
                created_at: Some(Timestamp::from_unix_ms(webhook.created_at_ms)),
                last_used: None,
                unknown_before: Some(self.now),
            },
            expiration: None,
        }
    }

    fn log_stream(&self, stream: &LogStreamRow) -> CredentialJson {
        let entity = Entity::Stream(stream.name.clone());
        let is_stopped = self.state.exceeds_holder(&entity);
        let records = match stream.records() {
            StreamRecords::Audit => "the audit log",
            StreamRecords::Connections => "connection logs",
            StreamRecords::Sessions => "the list of recorded sessions",
        };
        CredentialJson {
            id: entity.to_string(),
            kind: "log stream".to_owned(),
            description: stream.summary.clone(),
            owner: self.owner(&entity, None),
            rights: unless_stopped(format!("receive {records}"), is_stopped),
            usage: Usage {
                created_at: Some(Timestamp::from_unix_ms(stream.created_at_ms)),
                last_used: None,
                unknown_before: Some(self.now),
            },
            expiration: None,
        }
    }

    fn posture_provider(&self, row: &InventoryRow) -> CredentialJson {
        let entity = Entity::Inventory(row.name.clone());
        CredentialJson {
            id: entity.to_string(),
            kind: "inventory".to_owned(),
            description: row.summary.clone(),
            owner: self.owner(&entity, None),
            rights: unless_stopped(
                format!("set the posture attributes of {}", row.name),
                self.state.exceeds_holder(&entity),
            ),
            usage: Usage {
                created_at: Some(Timestamp::from_unix_ms(row.created_at_ms)),
                last_used: (row.synced_at_ms > 0)
                    .then(|| Timestamp::from_unix_ms(row.synced_at_ms)),
                unknown_before: None,
            },
            expiration: None,
        }
    }

    fn join_tokens(&self, all: &JoinTokens) -> Vec<CredentialJson> {
        let tokens = all.join_tokens.iter();
        let unused = tokens.filter(|token| !token.revoked && token.used_by.is_none());
        let described = unused.filter(|token| token.expiration > self.now).map(|token| {
            let entity = Entity::JoinToken(token.id.clone());
            let is_stopped = self.state.is_join_token_stopped(&token.id);
            CredentialJson {
                id: entity.to_string(),
                kind: "join token".to_owned(),
                description: String::new(),
                owner: self.owner(&entity, None),
                rights: unless_stopped("add a replica, with all data".to_owned(), is_stopped),
                usage: Usage { created_at: None, last_used: None, unknown_before: None },
                expiration: Some(token.expiration),
            }
        });
        described.collect()
    }

    /// `user` is the user for whom the credential acts.
    fn owner(&self, entity: &Entity, user: Option<UserId>) -> String {
        let holder = self.state.secret_holder(entity).filter(|one| one.operators.is_empty());
        let holder = holder.and_then(|one| one.user_id).map(UserId);
        match user.or(holder).or_else(|| self.state.person_of(entity)) {
            Some(id) => {
                let user = self.state.user(id);
                user.map_or_else(|| format!("deleted user {id}"), |user| user.login_name())
            }
            None => {
                self.state.lineage(entity).last().map(|row| row.actor.clone()).unwrap_or_default()
            }
        }
    }
}

fn with_names(rights: String, preposition: &str, names: &[String]) -> String {
    if names.is_empty() { rights } else { format!("{rights} {preposition} {}", names.join(", ")) }
}

fn unless_stopped(rights: String, is_stopped: bool) -> String {
    if is_stopped { format!("none while it is stopped; before: {rights}") } else { rights }
}

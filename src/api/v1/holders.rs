//! Credentials that have stopped with the rights of their holders, and taking one over.

use std::collections::BTreeSet;

use hydrascale_api_types::NoBody;
use hydrascale_api_types::creators::{EntityJson, SecretResponse};
use hydrascale_explain::effects::Risk;
use hydrascale_proto::state::v1::TakeOverCredential;
use hydrascale_state::rights::{Area, Rights};
use hydrascale_state::secret::{SecretKind, SecretText};
use hydrascale_state::{Entity, State};
use hydrascale_types::UserId;

use super::creators::{NAMED_MAX, find, render};
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::routes::Path;
use crate::v2::webhooks::replacement_secret;

/// Credentials that exceed the rights of some users.
pub(super) struct Stopped {
    /// Those that the caller may read.
    pub(super) secrets: Vec<EntityJson>,
    pub(super) warnings: Vec<String>,
}

impl Stopped {
    pub(super) fn of(call: &Call, state: &State, users: &BTreeSet<UserId>) -> Self {
        let now = call.now();
        let is_held = |secret: &Entity| {
            let holder = state.secret_holder(secret).filter(|holder| holder.operators.is_empty());
            holder
                .and_then(|holder| holder.user_id)
                .is_some_and(|user| users.contains(&UserId(user)))
        };
        let all = Vec::from_iter(state.stopped_secrets(now).filter(is_held));
        let readable = Vec::from_iter(all.iter().filter(|secret| can_read(call, state, secret)));
        let named = readable.iter().take(NAMED_MAX);
        let mut warnings = Vec::from_iter(named.map(|secret| explain_stop(state, secret)));
        if all.len() > warnings.len() {
            let count = all.len() - warnings.len();
            warnings.push(format!(
                "other credentials that have stopped with the user's rights: {count}; see `users \
                 offboard` without further arguments"
            ));
        }
        let elsewhere = lapsed(call, state).into_iter().filter(|one| users.contains(&one.operator));
        warnings.extend(elsewhere.filter_map(|one| one.warning()).take(NAMED_MAX));
        let identities = state.oauth_clients().filter(|client| client.trust.is_some());
        let identities = identities.map(|client| (Entity::Client(client.id.clone()), client));
        let beyond_creator = identities.filter(|(identity, client)| {
            let creator = state.person_of(identity).filter(|id| users.contains(id));
            creator.is_some_and(|id| {
                let own = state.user(id).map_or(Rights::NONE, |user| Rights::of_user(user));
                can_read(call, state, identity) && !own.covers(Rights::of_scopes(&client.scopes))
            })
        });
        warnings.extend(beyond_creator.take(NAMED_MAX).map(|(_, client)| {
            format!(
                "federated identity {} was set up by this user and keeps working: check whom it \
                 trusts with `federated-identities list`",
                client.id
            )
        }));
        let secrets = readable.iter().map(|secret| render(state, secret, now)).collect();
        Self { secrets, warnings }
    }
}

/// Says why a credential exceeds its holder, and what to do.
pub(crate) fn explain_stop(state: &State, secret: &Entity) -> String {
    let (problem, remedy) = state.describe_stop(secret);
    format!("{problem}: {remedy}")
}

/// Like [`explain_stop`]; `None` unless the credential is valid and exceeds its holder.
pub(crate) fn stop_of(call: &Call, state: &State, secret: &Entity) -> Option<String> {
    let is_stopped = state.exceeds_holder(secret) && state.is_active(secret, call.now());
    is_stopped.then(|| explain_stop(state, secret))
}

/// Credential that an operator has obtained in an additional tailnet, and that has stopped.
struct Lapsed {
    operator: UserId,
    secret: Entity,
    /// Names of the credential and of its tailnet; `None` if the caller may not see tailnets.
    names: Option<(String, String)>,
}

impl Lapsed {
    fn name(&self) -> Option<String> {
        self.names.as_ref().map(|(name, tailnet)| format!("{name} in the tailnet {tailnet}"))
    }

    fn warning(&self) -> Option<String> {
        let (name, secret, (_, tailnet)) = (self.name()?, &self.secret, self.names.as_ref()?);
        Some(format!(
            "{name} does not work, because its holder is no longer an operator: run `credentials \
             take-over {secret} --tailnet {tailnet}`, or delete it"
        ))
    }
}

/// Returns what stops in additional tailnets if `first` is the state of the first one.
fn lapsed(call: &Call, first: &State) -> Vec<Lapsed> {
    if first.additional_tailnets().is_empty() {
        return Vec::new();
    }
    let sees_tailnets = call.caller().rights().covers(Rights::read(Area::Tailnets));
    let now = call.now();
    let mut found = Vec::new();
    for tailnet in call.tailnets().iter() {
        let Some(entry) = tailnet.entry() else { continue };
        let followed = tailnet.follow_operators(first, now);
        let tailnet = followed.as_ref().map_or(&**tailnet, |(state, _)| state);
        found.extend(tailnet.stopped_secrets(now).filter_map(|secret| {
            let holder = tailnet.secret_holder(&secret).filter(|one| !one.operators.is_empty())?;
            let name = tailnet.name_of(&secret).filter(|_| sees_tailnets);
            let names = name.map(|name| (name, entry.name.clone()));
            Some(Lapsed { operator: UserId(holder.user_id?), secret, names })
        }));
    }
    found
}

/// Returns the risk of a change that stops credentials.
pub(crate) fn stop_risk(call: &Call, before: &State, after: &State) -> Option<Risk> {
    let stopped = after.stopped_secrets(call.now());
    let all = Vec::from_iter(stopped.filter(|secret| !before.exceeds_holder(secret)));
    let readable = all.iter().filter(|secret| can_read(call, after, secret)).take(NAMED_MAX);
    let mut names = Vec::from_iter(readable.filter_map(|secret| after.name_of(secret)));
    let earlier = BTreeSet::from_iter(lapsed(call, before).iter().map(|one| one.operator));
    let mut elsewhere = lapsed(call, after);
    elsewhere.retain(|one| !earlier.contains(&one.operator));
    names.extend(elsewhere.iter().filter_map(Lapsed::name).take(NAMED_MAX));
    let count = all.len() + elsewhere.len();
    if count > names.len() {
        names.push(format!("{} not shown", count - names.len()));
    }
    (count > 0).then(|| Risk {
        code: "secret_stopped".to_owned(),
        text: format!(
            "These credentials stop with their holder's rights, until someone takes them over: {}.",
            names.join(", ")
        ),
    })
}

fn can_read(call: &Call, state: &State, secret: &Entity) -> bool {
    call.caller().rights().covers(Rights::read(secret.area(state)))
}

pub(super) async fn take_over(
    mut call: Call,
    [entity]: Path<1>,
    _: NoBody,
) -> ApiResult<SecretResponse> {
    let state = call.state();
    let entity = find(&state, &entity)?;
    call.set_target(render(&state, &entity, call.now()).name);
    let (key, secret) = if let Entity::Webhook(id) = entity {
        replacement_secret(&call, id)?
    } else if matches!(entity, Entity::Stream(_) | Entity::Inventory(_)) {
        // The secret of a stream belongs to its receiver.
        Default::default()
    } else {
        let ((kind, prefix), pepper) =
            public_part(&state, &entity).zip(state.secret_pepper()).ok_or_else(|| {
                let detail = format!(
                    "{entity} cannot be taken over: name an OAuth client, a webhook, a log \
                     stream, a pre-auth key or an API key that still exists"
                );
                ApiError::bad_request(detail).at("path.entity")
            })?;
        let secret = SecretText::with_prefix(kind, prefix, &rand::random());
        (secret.expose().to_string(), secret.hash(pepper).to_vec().into())
    };
    call.propose(TakeOverCredential { credential: entity.to_string(), secret }).await?;
    Ok(SecretResponse { key })
}

/// Returns the kind and the prefix of a credential's secret.
fn public_part<'a>(state: &'a State, entity: &Entity) -> Option<(SecretKind, &'a str)> {
    match entity {
        Entity::ApiKey(id) => Some((SecretKind::ApiKey, &state.api_key(*id)?.prefix)),
        Entity::AuthKey(id) => Some((SecretKind::PreAuthKey, &state.pre_auth_key(*id)?.prefix)),
        Entity::Client(id) => Some((SecretKind::OauthClient, &state.oauth_client(id)?.id)),
        Entity::Webhook(_)
        | Entity::Stream(_)
        | Entity::Inventory(_)
        | Entity::JoinToken(_)
        | Entity::User(_)
        | Entity::Node(_)
        | Entity::Approval(..)
        | Entity::Access(..)
        | Entity::Guest(_)
        | Entity::Link(_) => None,
    }
}

#[cfg(test)]
mod tests;

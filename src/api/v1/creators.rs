//! Routes that show what a credential or a person has created, and that revoke it.

use hydrascale_api_types::creators::{
    self as endpoints, EntityJson, LeftoverJson, LeftoversResponse, LineageResponse,
    OffboardRequest, OffboardResponse, RevokeRequest, RevokeResponse, SecretResponse,
};
use hydrascale_api_types::{NoBody, Warnings};
use hydrascale_cluster::exposure_warnings;
use hydrascale_proto::state::v1::{OffboardUser, RevokeOperator, RevokeStolen, RotateClientSecret};
use hydrascale_state::rights::{Area, Rights};
use hydrascale_state::secret::{SecretKind, SecretText};
use hydrascale_state::{Entity, Part, State, User};
use hydrascale_types::{Timestamp, UserId};

use super::holders::{Stopped, take_over};
use super::nodes::permissions;
use crate::body::parse_id;
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::routes::{Path, Routes};

/// Maximum number of creators in a response. A key that replaces itself every day has a long chain.
const CREATORS_MAX: usize = 64;
/// Maximum number of credentials that the warnings of one response name.
pub(super) const NAMED_MAX: usize = 10;

pub(crate) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::GET_LINEAGE, lineage)
        .serve(endpoints::REVOKE_STOLEN, revoke_stolen)
        .serve(endpoints::TAKE_OVER, take_over)
        .serve(endpoints::ROTATE_CLIENT_SECRET, rotate)
        .serve(endpoints::LIST_LEFTOVERS, leftovers)
        .serve(endpoints::OFFBOARD_USER, offboard)
}

async fn lineage(call: Call, [entity]: Path<1>, _: NoBody) -> ApiResult<LineageResponse> {
    let state = call.state();
    let (entity, elsewhere) = find_with_other_tailnets(&call, &state, &entity)?;
    let now = call.now();
    let render = |entity: &Entity| render(&state, entity, now);
    let mut rows = Vec::from_iter(state.lineage(&entity));
    let mut first_caller = rows.last().map(|row| row.actor.clone()).unwrap_or_default();
    // The ID still finds the operator's credential after its deletion.
    let operator = rows.last().and_then(|row| row.holder.as_ref()?.operators.first());
    first_caller.extend(operator.map(|credential| format!(" ({credential})")));
    if rows.len() > CREATORS_MAX + 1 {
        rows.drain(CREATORS_MAX..rows.len() - 1);
    }
    let creators = rows.iter().skip(1).filter_map(|row| row.entity.parse().ok());
    Ok(LineageResponse {
        entity: render(&entity),
        creators: creators.map(|creator| render(&creator)).collect(),
        first_caller,
        responsible: state.person_of(&entity).map(|id| render(&Entity::User(id))),
        descendants: (revocable_descendants(&state, &entity, now).iter().map(render))
            .chain(elsewhere)
            .collect(),
    })
}

async fn revoke_stolen(
    mut call: Call,
    [entity]: Path<1>,
    RevokeRequest { with_nodes }: RevokeRequest,
) -> ApiResult<RevokeResponse> {
    let before = call.newest_state();
    let now = call.now();
    let (entity, elsewhere) = find_with_other_tailnets(&call, &before, &entity)?;
    call.set_target(render(&before, &entity, now).name);
    let credential = entity.to_string();
    let is_only_elsewhere = before.creation(&entity).is_none() && !elsewhere.is_empty();
    match is_only_elsewhere {
        true => call.propose(RevokeOperator { credential, with_nodes }).await?,
        false => call.propose(RevokeStolen { credential, with_nodes }).await?,
    };
    let mut all =
        Vec::from_iter(Some(entity.clone()).filter(|candidate| before.is_active(candidate, now)));
    all.extend(revocable_descendants(&before, &entity, now));
    let (mut remaining, mut ended) = outcome(&call, &before, &all);
    for entity in elsewhere {
        match !with_nodes && matches!(entity.kind.as_str(), "node" | "approval") {
            true => remaining.push(entity),
            false => ended.push(EntityJson { active: false, ..entity }),
        }
    }
    let warnings = Vec::from_iter(provider_warning(&before, &entity));
    Ok(RevokeResponse { ended, remaining, warnings })
}

/// The stored provider is not revoked with its author, because nobody could log in without it.
fn provider_warning(state: &State, entity: &Entity) -> Option<String> {
    state.may_have_set_provider(entity).then(|| {
        format!(
            "{entity} may have set the identity provider, which stays in effect: check the \
             settings of single sign-on and who the owners are, and replace the client secret"
        )
    })
}

/// Splits entities of an earlier state into those that are still active, and those that have ended.
fn outcome(call: &Call, before: &State, all: &[Entity]) -> (Vec<EntityJson>, Vec<EntityJson>) {
    let after = call.newest_state();
    let now = call.now();
    let rendered = all.iter().map(|entity| EntityJson {
        active: after.is_revocable(entity, now)
            && !matches!(entity, Entity::User(id) if after.has_left(*id)),
        ..render(before, entity, now)
    });
    rendered.partition(|entity| entity.active)
}

async fn rotate(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<SecretResponse> {
    let state = call.state_for([Part::OauthClient(id.clone())]);
    let unknown =
        || ApiError::not_found("there is no OAuth client with this id: see `oauth-clients list`");
    let pepper =
        state.secret_pepper().filter(|_| state.oauth_client(&id).is_some()).ok_or_else(unknown)?;
    let secret = SecretText::with_prefix(SecretKind::OauthClient, &id, &rand::random());
    let secret_hash = secret.hash(pepper).to_vec().into();
    call.propose(RotateClientSecret { id, secret_hash }).await?;
    let key = secret.expose().to_string();
    Ok(SecretResponse { key })
}

async fn leftovers(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<LeftoversResponse> {
    let state = call.state();
    let user = find_user(&state, &id)?;
    let now = call.now();
    let leftovers =
        state.leftovers_of_person(user.id, &state.accounts_of(user)).into_iter().map(|leftover| {
            LeftoverJson {
                entity: EntityJson {
                    kind: state.kind_of_leftover(&leftover.entity).to_owned(),
                    ..render(&state, &leftover.entity, now)
                },
                personal: leftover.is_personal,
                through: leftover.through.map(|client| client.to_string()),
            }
        });
    Ok(LeftoversResponse {
        leftovers: leftovers.filter(|leftover| leftover.entity.active).collect(),
        mentions: permissions(&call, &state).await?.mentions(user),
    })
}

async fn offboard(
    mut call: Call,
    [id]: Path<1>,
    body: OffboardRequest,
) -> ApiResult<OffboardResponse> {
    let before = call.newest_state();
    let now = call.now();
    let user = find_user(&before, &id)?;
    let successor = body.successor.map(|successor| parse_id(successor.as_str(), "body.successor"));
    let accounts = before.accounts_of(user);
    let own = call.caller().authority.user().filter(|own| !accounts.contains(own));
    let op = OffboardUser {
        user_id: user.id.0,
        end: body.revoke,
        hand_over: body.hand_over,
        successor_id: successor.transpose()?.or_else(|| own.map(|id| id.0)),
    };
    for (verb, entities) in [("revoke", &op.end), ("hand over", &op.hand_over)] {
        if !entities.is_empty() {
            call.extend_target(&format!("{verb} {}", entities.join(" ")));
        }
    }
    let mentions = permissions(&call, &before).await?.mentions(user);
    call.propose(op).await?;
    let all = before
        .leftovers_of_person(user.id, &before.accounts_of(user))
        .into_iter()
        .map(|leftover| leftover.entity);
    let all = Vec::from_iter(all.filter(|entity| before.is_revocable(entity, now)));
    let (kept, ended) = outcome(&call, &before, &all);
    let after = call.newest_state();
    let Stopped { secrets: stopped, warnings } = Stopped::of(&call, &after, &accounts);
    let exposed = exposure_warnings(&after, now).filter(|(user, _)| accounts.contains(user));
    let seen = warnings.into_iter().chain(exposed.map(|(_, warning)| warning.to_string()));
    let mentions = mentions
        .iter()
        .map(|place| format!("the policy names the user at {place}: remove the name"));
    let provider = accounts.iter().find_map(|id| provider_warning(&before, &Entity::User(*id)));
    let warnings = seen.chain(mentions).chain(provider).collect();
    Ok(OffboardResponse { ended, kept, stopped, warnings })
}

/// Returns a warning if the plain deletion of a credential leaves what it has created.
pub(crate) fn deletion_warnings(call: &Call, entity: &Entity) -> Warnings {
    let state = call.newest_state();
    let mut left = state.descendants(entity);
    left.retain(|descendant| state.is_active(descendant, call.now()));
    left.sort();
    let kinds = Vec::from_iter(left.chunk_by(|a, b| a.kind() == b.kind()).filter_map(|same| {
        let plural = if same.len() == 1 { "" } else { "s" };
        Some(format!("{} {}{plural}", same.len(), noun(same.first()?)))
    }));
    let now = call.now();
    let keys = left.iter().filter(|descendant| descendant.is_credential());
    let keys = keys.map(|key| render(&state, key, now));
    let elsewhere = in_other_tailnets(call, &state, entity);
    let keys = keys.chain(elsewhere.into_iter().filter(|other| is_credential(&other.id)));
    let keys = Vec::from_iter(keys.map(|key| key.name));
    let kept = format!(
        "everything created with {entity} will be kept ({}); if the credential was stolen, run \
         `credentials revoke {entity}`",
        kinds.join(", ")
    );
    let mut warnings = Vec::from_iter((!left.is_empty()).then_some(kept));
    // The names are part of the lineage.
    if !keys.is_empty() && call.caller().rights().covers(Rights::read(Area::Audit)) {
        let more = keys.len().saturating_sub(NAMED_MAX);
        let rest = if more > 0 { format!(" and {more} more") } else { String::new() };
        warnings.push(format!(
            "these credentials were created with {entity}, and stay valid: {}{rest}; see \
             `credentials show {entity}`",
            keys[..keys.len() - more].join(", ")
        ));
    }
    Warnings { warnings }
}

fn is_credential(id: &str) -> bool {
    id.parse().is_ok_and(|entity: Entity| entity.is_credential())
}

const fn noun(entity: &Entity) -> &'static str {
    match entity {
        Entity::User(_) => "user",
        Entity::ApiKey(_) => "API key",
        Entity::AuthKey(_) => "pre-auth key",
        Entity::Client(_) => "OAuth client",
        Entity::Webhook(_) => "webhook",
        Entity::Stream(_) => "log stream",
        Entity::Inventory(_) => "inventory",
        Entity::Guest(_) => "guest",
        Entity::JoinToken(_) => "join token",
        Entity::Node(_) => "node",
        Entity::Approval(..) => "approval",
        Entity::Access(..) => "access grant",
        Entity::Link(_) => "account link",
    }
}

fn revocable_descendants(state: &State, entity: &Entity, now: Timestamp) -> Vec<Entity> {
    let mut descendants = state.recorded_descendants(entity);
    descendants.retain(|descendant| state.is_revocable(descendant, now));
    descendants
}

/// Like [`find`], and returns what an operator has created with the entity in additional tailnets.
fn find_with_other_tailnets(
    call: &Call,
    state: &State,
    text: &str,
) -> ApiResult<(Entity, Vec<EntityJson>)> {
    let found = find(state, text);
    let Some(entity) = found.as_ref().ok().cloned().or_else(|| text.parse().ok()) else {
        return found.map(|entity| (entity, Vec::new()));
    };
    let elsewhere = in_other_tailnets(call, state, &entity);
    match found {
        Err(error) if elsewhere.is_empty() => Err(error),
        Ok(_) | Err(_) => Ok((entity, elsewhere)),
    }
}

/// Returns what an operator's credential has created in additional tailnets, if the caller may see
/// those.
fn in_other_tailnets(call: &Call, state: &State, operator: &Entity) -> Vec<EntityJson> {
    let sees_tailnets = call.caller().rights().covers(Rights::read(Area::Tailnets));
    if !sees_tailnets || state.additional_tailnets().is_empty() {
        return Vec::new();
    }
    let now = call.now();
    let mut found = Vec::new();
    for tailnet in call.tailnets().iter() {
        let Some(entry) = tailnet.entry() else { continue };
        for secret in tailnet.secrets_of_operator(&operator.to_string()) {
            let descendants = revocable_descendants(tailnet, &secret, now);
            let all = [secret].into_iter().chain(descendants);
            let active = all.map(|entity| render(tailnet, &entity, now)).filter(|json| json.active);
            found.extend(active.map(|json| EntityJson {
                name: format!("{} in the tailnet {}", json.name, entry.name),
                ..json
            }));
        }
    }
    found
}

/// Finds an entity, also a deleted one that has descendants. An API key can be named by its prefix,
/// as in the audit log.
pub(super) fn find(state: &State, text: &str) -> ApiResult<Entity> {
    let name = text.strip_prefix("api-key:").map(|id| format!("API key {id}"));
    let named = name.and_then(|name| state.creations().find(|row| row.name == name));
    let parsed = named.map_or(text, |row| &row.entity).parse::<Entity>();
    let entity =
        parsed.map_err(|error| ApiError::bad_request(error.to_string()).at("path.entity"))?;
    let is_user = matches!(entity, Entity::User(id) if state.user(id).is_some());
    if state.creation(&entity).is_none() && !is_user {
        let kind = entity.kind();
        let detail = format!("there is no {kind} with this id, and nothing was created by one");
        return Err(ApiError::not_found(detail));
    }
    Ok(entity)
}

fn find_user<'a>(state: &'a State, id: &str) -> ApiResult<&'a User> {
    let id = UserId(parse_id(id, "path.id")?);
    let user = state.user(id).map(AsRef::as_ref);
    user.ok_or_else(|| ApiError::not_found(format!("there is no user {id}")))
}

pub(super) fn render(state: &State, entity: &Entity, now: Timestamp) -> EntityJson {
    let former = || state.creation(entity).map(|row| row.name.clone());
    let name = state.name_of(entity).or_else(|| name_of_deleted(state, entity)).or_else(former);
    EntityJson {
        id: entity.to_string(),
        kind: entity.kind().to_owned(),
        name: name.unwrap_or_else(|| entity.to_string()),
        details: details(state, entity).unwrap_or_default(),
        active: state.is_revocable(entity, now),
    }
}

/// Names a deleted node that can be restored, or one of its approvals.
fn name_of_deleted(state: &State, entity: &Entity) -> Option<String> {
    let (Entity::Node(id) | Entity::Approval(id, _)) = entity else { return None };
    let node = format!("deleted node {id} ({})", state.deleted_node(*id)?.row.given_name);
    Some(if matches!(entity, Entity::Node(_)) { node } else { format!("approval of {node}") })
}

fn details(state: &State, entity: &Entity) -> Option<String> {
    let (description, user, lists): (&str, _, [&[String]; 2]) = match entity {
        Entity::ApiKey(id) => {
            let key = state.api_key(*id)?;
            (&key.description, key.user_id, [&key.scopes, &[]])
        }
        Entity::AuthKey(id) => {
            let key = state.pre_auth_key(*id)?;
            (&key.description, key.user_id.filter(|_| !key.is_tagged()), [&key.tags, &[]])
        }
        Entity::Client(id) => {
            let client = state.oauth_client(id)?;
            (&client.description, None, [&client.scopes, &client.tags])
        }
        Entity::User(id) => return Some(state.user(*id)?.provider_id.clone()),
        Entity::Link(id) if state.user(*id)?.has_unverified_link => {
            return Some("revoking it suspends the user".to_owned());
        }
        Entity::Node(id) => {
            let node = state.node(*id)?;
            ("", node.user_id, [&node.tags, &[]])
        }
        Entity::Webhook(_)
        | Entity::Stream(_)
        | Entity::Inventory(_)
        | Entity::JoinToken(_)
        | Entity::Approval(..)
        | Entity::Access(..)
        | Entity::Guest(_)
        | Entity::Link(_) => {
            return None;
        }
    };
    let user = user.and_then(|id| state.name_of(&Entity::User(id)));
    let parts = [description.to_owned(), user.unwrap_or_default(), lists.concat().join(" ")];
    Some(Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty())).join(", "))
}

#[cfg(test)]
mod tests;

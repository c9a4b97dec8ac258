//! Selection of a user by name, email address or ID.

use anyhow::{anyhow, bail, ensure};
use hydrascale_api_types::UserJson;
use hydrascale_api_types::users::LIST_USERS;
use hydrascale_policy::explain::only_user;

use crate::client::{ApiClient, ClientError};
use crate::targets::{Reference, named_by};

const NO_USER: &str = "no user given: add a name from `users list`";

/// Finds the user of `--identifier` and `--name`. If both are given, the user must have both.
pub(crate) async fn find(
    api: &ApiClient,
    id: Option<u64>,
    name: Option<&str>,
) -> anyhow::Result<UserJson> {
    match (id.filter(|id| *id != 0), name.filter(|name| !name.is_empty())) {
        (Some(id), name) => {
            let user = find_any(api, &format!("id:{id}")).await?;
            ensure!(
                name.is_none_or(|name| name == user.name),
                "the user with id {id} has the name {:?}: use only one of --identifier and --name",
                user.name
            );
            Ok(user)
        }
        (None, Some(name)) => find_any(api, &format!("name:{name}")).await,
        (None, None) => bail!(NO_USER),
    }
}

/// Finds the only user with this name, email address or id.
pub(crate) async fn find_any(api: &ApiClient, text: &str) -> anyhow::Result<UserJson> {
    let users = candidates(api, text).await?;
    only_user(text, &users)?.cloned().ok_or_else(|| {
        let reference = Reference::of(text);
        match (reference.number(), reference.name) {
            (Some(0), _) | (None, None) => anyhow!(NO_USER),
            (Some(id), _) => anyhow!("there is no user with id {id}"),
            (None, Some(name)) => anyhow!("there is no user with name {name:?}"),
        }
    })
}

/// Like [`find_any`], but returns `None` if there is no such user, or no right to read users.
pub(crate) async fn find_if_allowed(
    api: &ApiClient,
    text: &str,
) -> anyhow::Result<Option<UserJson>> {
    match candidates(api, text).await {
        Err(ClientError::Refused(_)) => {}
        users => return Ok(only_user(text, &users?)?.cloned()),
    }
    if let Ok(number) = text.parse() {
        ensure!(
            !named_by(api, number).await?.names_user,
            "{text} can be an ID, and is the name of another user: write id:{text} or name:{text}"
        );
    }
    Ok(None)
}

/// Like [`find_any`], but an id needs no right to read users.
pub(crate) async fn find_id(api: &ApiClient, text: &str) -> anyhow::Result<u64> {
    let reference = Reference::of(text);
    match (reference.number(), reference.name) {
        (Some(id), None) => Ok(id),
        (Some(id), Some(_)) => Ok(find_if_allowed(api, text).await?.map_or(id, |user| user.id)),
        (None, _) => Ok(find_any(api, text).await?.id),
    }
}

/// Returns the value for the parameter `user` of the API, which takes an exact name or `id:ID`.
pub(crate) async fn parameter(api: &ApiClient, text: String) -> anyhow::Result<String> {
    let other = find_if_allowed(api, &text).await?.filter(|user| user.name != text);
    Ok(other.map_or(text, |user| format!("id:{}", user.id)))
}

async fn candidates(api: &ApiClient, text: &str) -> Result<Vec<UserJson>, ClientError> {
    Ok(api.call(LIST_USERS.call([]).query("match", text)).await?.users)
}

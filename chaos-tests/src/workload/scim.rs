//! Workload `scim`: the display names of a SCIM user and of a SCIM group are registers. Other SCIM
//! users are credentials, which are deactivated and deleted.

use std::{fs, path::Path, time::Duration};

use anyhow::{Context as _, Result};
use hydrascale_state::provider_id;
use rand::Rng as _;
use serde_json::{Value, json};
use tokio::{task::JoinSet, time::sleep};

use super::{
    api::{ApiRequest, Reply},
    client::Client,
    credentials::PREFIX,
    repeats::{self, Object},
    users::value_of,
};
use crate::history::{Answer, Op};

/// Bearer token of the provider.
pub(super) const TOKEN: &str = "the-token-of-a-fault-run-0123456789";
pub(super) const USERS: &str = "/scim/v2/Users";
/// Provider, which does not run: SCIM only needs its name and its token.
const ISSUER: &str = "https://127.0.0.1:1";
/// Number of users of the provider, enough for a run of ten minutes.
const IMPORTED: usize = 256;
/// Clients of each register: a user changes by compare-and-swap, so they must collide.
const CLIENTS: usize = 2;
const PAUSE_MAX: Duration = Duration::from_millis(400);

/// Writes the token, and returns the configuration of the provider.
pub(super) fn configure(dir: &Path) -> Result<String> {
    let file = dir.join("scim.token");
    fs::write(&file, TOKEN)?;
    Ok(format!(
        "oidc:\n  issuer: {ISSUER}\n  client_id: chaos\n  client_secret: unused\n  \
         only_start_if_oidc_is_available: false\n  scim: {{token_path: {file:?}}}\n"
    ))
}

/// Returns the request that creates the users of the provider. Only an import does that without a
/// login in a browser.
pub(super) fn import() -> ApiRequest {
    let user = |number: usize| {
        let name = imported_name(number)?;
        Some(json!({
            "id": number + 1, "name": name, "displayName": "", "email": "", "pictureUrl": "",
            "providerId": provider_id(ISSUER, &name), "createdAt": "2020-01-01T00:00:00Z",
        }))
    };
    let document = json!({
        "format": "hydrascale-tailnet/1", "users": (0..).map_while(user).collect::<Vec<_>>(),
        "nodes": [], "preAuthKeys": [], "apiKeys": [], "oauthClients": [], "oauthTokens": [],
    });
    ApiRequest::of("POST", "/import", Some(document))
}

/// Returns the name, which is also the subject, of a user of the provider.
pub(super) fn imported_name(number: usize) -> Option<String> {
    (number < IMPORTED).then(|| format!("{PREFIX}scim-{number}"))
}

/// Returns the request that replaces an attribute.
pub(super) fn replace(path: &str, attribute: &str, value: &Value) -> ApiRequest {
    let operation = json!({ "op": "replace", "path": attribute, "value": value });
    ApiRequest::of("PATCH", path, Some(json!({ "Operations": [operation] })))
}

pub(super) async fn spawn(
    client: &mut impl FnMut() -> Client,
    tasks: &mut JoinSet<Result<()>>,
) -> Result<()> {
    let mut client = || {
        let mut client = client();
        client.avoid_local_socket();
        client
    };
    for (key, path) in [("scim-user", USERS), ("scim-group", "/scim/v2/Groups")] {
        let body = json!({ "userName": key, "displayName": format!("{key}-v0") });
        let create = ApiRequest::of("POST", path, Some(body));
        let made = client().retry_request(create).await?;
        let id = made.body["id"].as_str().context("a resource has no id")?;
        for _ in 0..CLIENTS {
            tasks.spawn(work(client(), key, format!("{path}/{id}")));
        }
    }
    tasks.spawn(repeats::work(client(), Object::ScimUser));
    Ok(())
}

async fn work(mut client: Client, register: &str, path: String) -> Result<()> {
    while !client.is_stopped() {
        let key = register.to_owned();
        if client.random.random() {
            let read = |reply: &Reply| value_of(&reply.body["displayName"], register);
            client.ask(Op::Read { key }, ApiRequest::get(&path), read).await?;
        } else {
            let value = client.fresh();
            let call = replace(&path, "displayName", &format!("{key}-v{value}").into());
            client.ask(Op::Write { key, value }, call, |_| Ok(Answer::Nothing)).await?;
        }
        sleep(client.random.random_range(Duration::ZERO..PAUSE_MAX)).await;
    }
    Ok(())
}

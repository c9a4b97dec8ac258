//! Registers with only two values. A write then often changes nothing, or seems to change nothing on a
//! replica that lags. A replica that acknowledges such a write from its own state loses it.

use std::time::Duration;

use anyhow::{Context as _, Result};
use rand::Rng as _;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    api::{ApiRequest, Reply},
    client::Client,
    scim,
    users::{name, value_of},
};
use crate::history::{Answer, Op};

/// Pause after a failed operation, which limits the number of registers.
const FAILURE_PAUSE: Duration = Duration::from_secs(1);

/// Kind of the objects whose names are the registers.
#[derive(Clone, Copy)]
pub(super) enum Object {
    User,
    ScimUser,
}

/// Uses each register until an operation fails. With repeated values, many unknown writes to one
/// register would make the search for an order too long.
pub(super) async fn work(mut client: Client, object: Object) -> Result<()> {
    while !client.is_stopped() {
        if let Some(register) = Register::create(&mut client, object).await? {
            while !client.is_stopped()
                && register.write(&mut client).await?
                && register.write(&mut client).await?
                && register.read(&mut client).await?
            {
                client.pause().await;
            }
        }
        sleep(FAILURE_PAUSE).await;
    }
    Ok(())
}

/// Register whose operations return true if they succeed.
struct Register {
    object: Object,
    key: String,
    id: String,
}

impl Register {
    async fn create(client: &mut Client, object: Object) -> Result<Option<Self>> {
        let key = format!("repeats-{}", client.fresh());
        let first = name(&key, 0);
        let (path, body, id_at) = match object {
            Object::User => ("/user", json!({ "name": first }), "/user/id"),
            Object::ScimUser => {
                (scim::USERS, json!({ "userName": key, "displayName": first }), "/id")
            }
        };
        let Some(made) = client.request_once(&ApiRequest::of("POST", path, Some(body))).await?
        else {
            return Ok(None);
        };
        let id = made.body.pointer(id_at).and_then(Value::as_str).context("the user has no id")?;
        Ok(Some(Self { object, key, id: id.to_owned() }))
    }

    async fn write(&self, client: &mut Client) -> Result<bool> {
        let Self { object, key, id } = self;
        let value = client.random.random_range(0..2);
        let new = name(key, value);
        let mut call = match object {
            Object::User => ApiRequest::of("POST", format!("/user/{id}/rename/{new}"), None),
            Object::ScimUser => {
                scim::replace(&format!("{}/{id}", scim::USERS), "displayName", &new.into())
            }
        };
        // A write that changes nothing needs no audit record.
        call.is_audited = false;
        let op = Op::Write { key: key.clone(), value };
        Ok(client.ask(op, call, |_| Ok(Answer::Nothing)).await?.is_some())
    }

    async fn read(&self, client: &mut Client) -> Result<bool> {
        let Self { object, key, id } = self;
        let path = match object {
            Object::User => format!("/user?id={id}"),
            Object::ScimUser => format!("{}/{id}", scim::USERS),
        };
        let value = |reply: &Reply| match object {
            Object::User => value_of(&reply.body["users"][0]["name"], key),
            Object::ScimUser => value_of(&reply.body["displayName"], key),
        };
        let op = Op::Read { key: key.clone() };
        Ok(client.ask(op, ApiRequest::get(path), value).await?.is_some())
    }
}

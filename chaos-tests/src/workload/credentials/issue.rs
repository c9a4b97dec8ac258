//! Creation of each kind of credential, with the requests that revoke it. The number of the turn
//! selects one of the ways to revoke. A creation that fails returns `None`, and leaves behind what
//! it has created so far.

use hydrascale_invariants::revocation::Kind;
use serde_json::{Value, json};

use super::{
    Credential, Issued, PREFIX,
    owner::{Change, Owner},
    proof::{BEARER_SCOPES, Proof},
};
use crate::{
    history::Effect,
    workload::{api::ApiRequest, lock::KeyChange, machine::Machine, scim},
};

const KEYS: &str = "/api/v2/tailnet/-/keys";
const NEVER: &str = "2100-01-01T00:00:00Z";

pub(super) async fn create(owner: &mut Owner, turn: usize) -> Option<Issued> {
    let name = match owner.kind == Kind::ScimUser {
        true => scim::imported_name(turn)?,
        false => format!("{PREFIX}{}", owner.client.fresh()),
    };
    let mut issuer = Issuer { owner, name, turn };
    match issuer.owner.kind {
        Kind::ApiKey => issuer.api_key().await,
        Kind::OauthClient => issuer.oauth_client().await,
        Kind::OauthToken => issuer.oauth_token().await,
        Kind::PreAuthKey => issuer.pre_auth_key().await,
        Kind::NodeKey => issuer.node_key().await,
        Kind::LoginLink => issuer.login_link().await,
        Kind::User => issuer.user().await,
        Kind::ScimUser => issuer.scim_user().await,
        Kind::LockKey => issuer.lock_key().await,
    }
}

/// Deletes the user of a credential and its nodes.
pub(super) async fn delete_user(owner: &mut Owner, name: &str, user: &str) -> Option<Value> {
    for node in nodes_of(owner, name).await? {
        let id = text(&node["id"])?;
        // The other nodes are ephemeral: a logout or inactivity may cause their event first.
        let change = match node["givenName"] == name {
            true => delete_node(&id, name),
            false => delete("node.delete", format!("/node/{id}")),
        };
        owner.change(name, Effect::Retire, &change).await;
    }
    let change = delete("user.delete", format!("/user/{user}")).causing("userDeleted", name);
    owner.change(name, Effect::Retire, &change).await
}

/// Creation of one credential. Its user and its node have the same name.
struct Issuer<'a> {
    owner: &'a mut Owner,
    name: String,
    turn: usize,
}

impl Issuer<'_> {
    async fn api_key(&mut self) -> Option<Issued> {
        let body = json!({ "expiration": NEVER, "scopes": BEARER_SCOPES });
        let made = self.make(post("apikey.create", "/apikey", body)).await?;
        let secret = text(&made["apiKey"])?;
        let prefix = secret.split('-').nth(2)?;
        let revoke = match self.turn % 2 {
            0 => post("apikey.expire", "/apikey/expire", json!({ "prefix": prefix })),
            _ => delete("apikey.delete", format!("/apikey/{prefix}")),
        };
        Some(self.issued(Proof::bearer(&secret), revoke, None))
    }

    async fn oauth_client(&mut self) -> Option<Issued> {
        let (path, secret) = self.new_oauth_client().await?;
        let proofs = vec![Proof::ClientSecret(secret)];
        Some(self.issued(proofs, delete("key.delete", path), None))
    }

    async fn oauth_token(&mut self) -> Option<Issued> {
        let (path, secret) = self.new_oauth_client().await?;
        let granted = self.owner.fetch(&ApiRequest::token(&secret)).await?;
        let other_scope = json!({ "keyType": "client", "scopes": ["users:read"] });
        let revoke = match self.turn % 2 {
            0 => delete("key.delete", path),
            _ => Change::api("key.update", ApiRequest::of("PUT", path, Some(other_scope))),
        };
        let proofs = Proof::bearer(&text(&granted["access_token"])?);
        Some(self.issued(proofs, revoke, None))
    }

    async fn pre_auth_key(&mut self) -> Option<Issued> {
        let user = self.new_user().await?;
        let (id, proof) = self.new_reusable_key(&user).await?;
        let revoke = match self.turn % 3 {
            0 => post("preauthkey.expire", "/preauthkey/expire", json!({ "id": id })),
            1 => delete("preauthkey.delete", format!("/preauthkey?id={id}")),
            _ => delete("key.delete", format!("{KEYS}/{id}")),
        };
        Some(self.issued(vec![proof], revoke, Some(user)))
    }

    async fn node_key(&mut self) -> Option<Issued> {
        let user = self.new_user().await?;
        let machine = self.new_node(&user).await?;
        let id = text(&nodes_of(self.owner, &self.name).await?.first()?["id"])?;
        let authorize = |action, authorized: bool| {
            let path = format!("/api/v2/device/{id}/authorized");
            post(action, path, json!({ "authorized": authorized }))
        };
        let expiring = |change: Change| change.causing("nodeKeyExpired", &self.name);
        let expire = post("node.expire", format!("/node/{id}/expire"), json!({}));
        let logout = Change::registration("node.logout", machine.logout());
        let approve = authorize("device.authorize", true);
        let (revoke, restore) = match self.turn % 4 {
            0 => (expiring(expire), None),
            1 => (expiring(logout), None),
            2 => (delete_node(&id, &self.name), None),
            _ => (authorize("device.unauthorize", false), Some(approve)),
        };
        let issued = self.issued(vec![Proof::Node(machine)], revoke, Some(user));
        Some(Issued { restore, ..issued })
    }

    /// Half of the links are approved on all replicas, and the others are rejected first.
    async fn login_link(&mut self) -> Option<Issued> {
        let user = self.new_user().await?;
        let request = self.owner.machine(&self.name).registration(json!({}));
        let begun = self.make(Change::registration("login.start", request)).await?;
        let (_, auth_id) = begun["AuthURL"].as_str()?.rsplit_once('/')?;
        let reject = post("auth.reject", "/auth/reject", json!({ "authId": auth_id }));
        let proofs = vec![Proof::Link(auth_id.to_owned())];
        Some(Issued {
            is_used_while_valid: self.turn % 2 == 1,
            ..self.issued(proofs, reject, Some(user))
        })
    }

    async fn user(&mut self) -> Option<Issued> {
        let user = self.new_user().await?;
        let suspend = post("user.suspend", format!("/user/{user}/suspend"), json!({}));
        let restore = post("user.restore", format!("/user/{user}/restore"), json!({}));
        self.suspendable(user, suspend, Some(restore)).await
    }

    async fn scim_user(&mut self) -> Option<Issued> {
        let find = ApiRequest::get(format!("/user?name={}", self.name));
        let user = text(&self.owner.fetch(&find).await?["users"][0]["id"])?;
        let body = json!({ "userName": self.name, "externalId": self.name });
        let made = self.make(post("scim.user.create", scim::USERS, body)).await?;
        let path = format!("{}/{}", scim::USERS, text(&made["id"])?);
        let set_active = |action, active: bool| {
            Change::api(action, scim::replace(&path, "active", &active.into()))
        };
        let activate = set_active("scim.user.activate", true);
        let (revoke, restore) = match self.turn % 2 {
            0 => (set_active("scim.user.deactivate", false), Some(activate)),
            _ => (delete("scim.user.delete", path), None),
        };
        self.suspendable(user, revoke, restore).await
    }

    async fn lock_key(&mut self) -> Option<Issued> {
        let (signer, key) = self.owner.chain.as_ref()?.key(self.turn)?;
        self.make(Change::lock("lock.add", KeyChange::Add(key))).await?;
        let remove = Change::lock("lock.remove", KeyChange::Remove(key));
        Some(self.issued(vec![Proof::LockKey(signer, key)], remove, None))
    }

    /// Gives a user a node and a pre-auth key, which a suspension must both stop.
    async fn suspendable(
        &mut self,
        user: String,
        suspend: Change,
        restore: Option<Change>,
    ) -> Option<Issued> {
        let node = Proof::Node(self.new_node(&user).await?);
        let (_, key) = self.new_reusable_key(&user).await?;
        let suspend = suspend.causing("userSuspended", &self.name);
        Some(Issued {
            restore: restore.map(|request| request.causing("userRestored", &self.name)),
            ..self.issued(vec![node, key], suspend, Some(user))
        })
    }

    async fn new_user(&mut self) -> Option<String> {
        let change = post("user.create", "/user", json!({ "name": self.name }));
        let made = self.make(change.causing("userCreated", &self.name)).await?;
        text(&made["user"]["id"])
    }

    /// Returns the path and the secret of a new client.
    async fn new_oauth_client(&mut self) -> Option<(String, String)> {
        let body = json!({ "keyType": "client", "scopes": BEARER_SCOPES });
        let made = self.make(post("key.create", KEYS, body)).await?;
        Some((format!("{KEYS}/{}", text(&made["id"])?), text(&made["key"])?))
    }

    /// Returns the id and the secret of a new pre-auth key. A reusable one admits ephemeral nodes.
    async fn new_key(&mut self, user: &str, reusable: bool) -> Option<(String, String)> {
        let body = json!({ "user": user, "reusable": reusable, "ephemeral": reusable, "expiration": NEVER });
        let made = self.make(post("preauthkey.create", "/preauthkey", body)).await?;
        let key = &made["preAuthKey"];
        Some((text(&key["id"])?, text(&key["key"])?))
    }

    async fn new_reusable_key(&mut self, user: &str) -> Option<(String, Proof)> {
        let (id, secret) = self.new_key(user, true).await?;
        Some((id, Proof::AuthKey(self.owner.machine(""), secret)))
    }

    /// Registers a node with a single-use key, so that a delayed attempt cannot admit it again.
    async fn new_node(&mut self, user: &str) -> Option<Machine> {
        let (_, secret) = self.new_key(user, false).await?;
        let machine = self.owner.machine(&self.name);
        let request = machine.registration(json!({ "Auth": { "AuthKey": secret } }));
        let change = Change::registration("node.register", request);
        let made = self.make(change.causing("nodeCreated", &self.name)).await?;
        (made["MachineAuthorized"] == true).then_some(machine)
    }

    async fn make(&mut self, change: Change) -> Option<Value> {
        self.owner.change(&self.name, Effect::Create, &change).await
    }

    fn issued(&self, proofs: Vec<Proof>, revoke: Change, user: Option<String>) -> Issued {
        let name = self.name.clone();
        Issued {
            credential: Credential { name, proofs },
            is_used_while_valid: true,
            revoke,
            restore: None,
            user,
        }
    }
}

async fn nodes_of(owner: &mut Owner, user: &str) -> Option<Vec<Value>> {
    let listed = owner.fetch(&ApiRequest::get(format!("/node?user={user}"))).await?;
    listed["nodes"].as_array().cloned()
}

fn delete_node(id: &str, name: &str) -> Change {
    delete("node.delete", format!("/node/{id}")).causing("nodeDeleted", name)
}

fn post(action: &'static str, path: impl Into<String>, body: Value) -> Change {
    Change::api(action, ApiRequest::of("POST", path, Some(body)))
}

fn delete(action: &'static str, path: String) -> Change {
    Change::api(action, ApiRequest::of("DELETE", path, None))
}

fn text(value: &Value) -> Option<String> {
    value.as_str().map(str::to_owned)
}

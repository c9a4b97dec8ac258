//! Ways to present a credential to one replica.

use std::net::SocketAddr;

use hydrascale_invariants::revocation::Kind;
use hydrascale_kit::noise::Identity;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::{Credential, PREFIX};
use crate::{
    history::{Answer, Effect, Op, Step},
    outcome::{Outcome, Request, RequestResult, classify},
    workload::{
        api::{Api, ApiRequest, Reply},
        client::Client,
        lock,
        machine::{ANSWER_LIMIT, Machine, refusal},
        netmap::warns,
    },
};

/// Scopes for the requests of [`Proof::bearer`].
pub(super) const BEARER_SCOPES: [&str; 2] = ["dns", "policy_file:read"];

/// Way to present a credential.
#[derive(Clone)]
pub(super) enum Proof {
    /// Reads through the API.
    Bearer { secret: String, stale: bool },
    /// Sends a POST request to the API.
    Post { secret: String, action: &'static str, path: &'static str, body: Value },
    /// Requests an OAuth token.
    ClientSecret(String),
    /// Registers a node that has new keys and a new name each time.
    AuthKey(Machine, String),
    /// Opens a map stream.
    Node(Machine),
    /// Approves the login with this id.
    Link(String),
    /// Signs the node's own key with this key of Tailnet Lock.
    LockKey(Machine, u8),
}

/// Outcome and answer of a use.
type Verdict = (Outcome, Answer);

impl Proof {
    /// Returns a linearizable read, a stale read, a write, and a POST request that writes nothing.
    pub(super) fn bearer(secret: &str) -> Vec<Self> {
        let read = |stale| Self::Bearer { secret: secret.to_owned(), stale };
        let post =
            |action, path, body| Self::Post { secret: secret.to_owned(), action, path, body };
        vec![
            read(false),
            read(true),
            post("write", "dns/searchpaths", json!({ "searchPaths": [] })),
            post("validate", "acl/validate", json!({ "acls": [] })),
        ]
    }

    const fn action(&self) -> &'static str {
        match self {
            Self::Bearer { stale: false, .. } => "read",
            Self::Bearer { stale: true, .. } => "stale-read",
            Self::Post { action, .. } => action,
            Self::ClientSecret(_) => "token",
            Self::AuthKey(..) => "join",
            Self::Node(_) => "map",
            Self::Link(_) => "approve",
            Self::LockKey(..) => "sign",
        }
    }

    /// Returns the name of the node that a successful use creates.
    fn new_node<'a>(&'a self, credential: &'a str) -> Option<&'a str> {
        match self {
            Self::AuthKey(machine, _) => Some(&machine.hostname),
            Self::Link(_) => Some(credential),
            Self::Bearer { .. }
            | Self::Post { .. }
            | Self::ClientSecret(_)
            | Self::Node(_)
            | Self::LockKey(..) => None,
        }
    }

    async fn send(&self, credential: &str, address: SocketAddr, api_key: &str) -> Verdict {
        match self {
            Self::Bearer { secret, stale } => {
                let query = if *stale { "?consistency=stale" } else { "" };
                let call = ApiRequest::get(format!("/api/v2/tailnet/-/dns/preferences{query}"));
                let sent = Api::remote(address, secret).send_within(ANSWER_LIMIT, &call).await;
                match judge(Request::Read, sent) {
                    (Outcome::Ok, _) if *stale => (Outcome::Ok, Answer::Stale),
                    verdict => verdict,
                }
            }
            Self::Post { secret, path, body, .. } => {
                let call =
                    ApiRequest::of("POST", format!("/api/v2/tailnet/-/{path}"), Some(body.clone()));
                judge(Request::Write, Api::remote(address, secret).send(&call).await)
            }
            Self::ClientSecret(secret) => {
                let call = ApiRequest::token(secret);
                judge(Request::Write, Api::remote(address, api_key).send(&call).await)
            }
            Self::AuthKey(machine, secret) => {
                let request = machine.registration(json!({ "Auth": { "AuthKey": secret } }));
                judge_in_session(request.send(address).await)
            }
            Self::Node(machine) => open_map(machine, address).await,
            Self::Link(auth_id) => {
                let body = json!({ "user": credential, "authId": auth_id });
                let call = ApiRequest::of("POST", "/auth/register", Some(body));
                match Api::remote(address, api_key).send(&call).await {
                    Ok(reply) if matches!(reply.status, 400 | 404) => refused(reply.detail()),
                    sent => judge(Request::Write, sent),
                }
            }
            Self::LockKey(machine, key) => {
                judge_in_session(lock::sign(machine, *key).send(address).await)
            }
        }
    }
}

/// Presents a credential to a replica and records the result. `turn` selects the way, so that a short
/// run tries each of them.
pub(super) async fn present(
    client: &mut Client,
    kind: Kind,
    credential: &Credential,
    replica: usize,
    turn: usize,
) {
    let proof = credential.proofs.iter().cycle().nth(turn).cloned();
    let (Some(mut proof), Some(&address)) = (proof, client.addresses.get(replica)) else {
        return;
    };
    if let Proof::AuthKey(machine, _) = &mut proof {
        machine.identity = Identity::generate(&mut client.random);
        machine.hostname = format!("{PREFIX}{}", client.fresh());
    }
    let name = &credential.name;
    let step = Step {
        kind,
        credential: name.clone(),
        effect: Effect::Use,
        action: proof.action().to_owned(),
        event: proof.new_node(name).map(|node| format!("nodeCreated {node}")),
    };
    let id = client.recorder.invoke(client.process, Op::Credential(step));
    let (outcome, answer) = proof.send(name, address, &client.api_key).await;
    client.recorder.complete(id, outcome, answer);
    if let (Proof::AuthKey(machine, _), Outcome::Ok) = (&proof, outcome) {
        // Deletes the ephemeral node. If that fails, the node is deleted with its user.
        let _ = machine.logout().send(address).await;
    }
}

fn judge(request: Request, sent: Result<Reply, RequestResult>) -> Verdict {
    match sent {
        Ok(reply) if matches!(reply.status, 401 | 403) => refused(reply.detail()),
        Ok(reply) if reply.status == 200 => (Outcome::Ok, Answer::Nothing),
        Ok(reply) => (classify(request, reply.result()), reply.text()),
        Err(failure) => (classify(request, failure), Answer::Nothing),
    }
}

fn judge_in_session(sent: Result<Reply, RequestResult>) -> Verdict {
    match sent.as_ref().ok().and_then(refusal) {
        Some(text) => refused(text),
        None => judge(Request::Registration, sent),
    }
}

fn refused(reason: &str) -> Verdict {
    let reason = reason.to_owned();
    (Outcome::Failed, Answer::Refused { reason })
}

async fn open_map(machine: &Machine, address: SocketAddr) -> Verdict {
    let Ok(mut connection) = machine.connect(address).await else {
        return (Outcome::Failed, Answer::Nothing);
    };
    let mut stale = false;
    let first_map = timeout(ANSWER_LIMIT, async {
        let mut stream = connection.stream(&machine.hostname).await?;
        let is_map = |message: &Value| {
            stale |= warns(message);
            message["Node"].is_object()
        };
        stream.until(is_map).await
    });
    match first_map.await {
        Ok(Ok(map)) => judge_map(&map, stale),
        Ok(Err(error)) if error.to_string().contains("returned 404") => refused("no such node"),
        Ok(Err(error)) => {
            let text = format!("{error:#}");
            (Outcome::Failed, Answer::Text { text })
        }
        Err(_) => (Outcome::Failed, Answer::Nothing),
    }
}

/// A node has access if its netmap has a peer. A netmap without peers is a refusal if it gives a
/// reason; a suspension only has a message.
fn judge_map(map: &Value, stale: bool) -> Verdict {
    let mut messages = map["DisplayMessages"].as_object().into_iter().flatten();
    let has_reason = map["Node"]["MachineAuthorized"] != true
        || map["Node"]["Expired"] == true
        || messages.any(|(_, message)| message.is_object());
    match (map["Peers"][0].is_object(), stale) {
        (true, true) => (Outcome::Ok, Answer::Stale),
        (true, false) => (Outcome::Ok, Answer::Nothing),
        (false, false) if has_reason => refused("the netmap gives no access"),
        (false, _) => (Outcome::Failed, Answer::Nothing),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expired_node_has_access_if_it_still_gets_a_peer() {
        let judged = |expired: bool, peers: Value| {
            let node = json!({ "MachineAuthorized": true, "Expired": expired });
            judge_map(&json!({ "Node": node, "Peers": peers }), false)
        };
        assert_eq!(judged(true, json!([{}])), (Outcome::Ok, Answer::Nothing));
        assert!(matches!(judged(true, json!([])).1, Answer::Refused { .. }));
        assert_eq!(judged(false, json!([])), (Outcome::Failed, Answer::Nothing));
    }
}

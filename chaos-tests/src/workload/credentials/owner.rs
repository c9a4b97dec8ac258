//! Client that changes the credentials of one kind.

use std::time::Duration;

use hydrascale_invariants::revocation::Kind;
use hydrascale_kit::noise::Identity;
use serde_json::Value;
use tokio::time::sleep;

use crate::{
    history::{Answer, Effect, Op, Step},
    outcome::{Outcome, Request, RequestResult, classify},
    workload::{
        api::{ApiRequest, Reply},
        client::Client,
        lock::{Chain, KeyChange},
        machine::{Machine, MachineRequest, refusal},
    },
};

/// Attempts of one request, each at a random replica, and the pause between them. They outlast a
/// restart of all replicas.
const ATTEMPTS_MAX: usize = 50;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(200);

/// Request that changes a credential.
#[derive(Clone)]
pub(super) struct Change {
    action: &'static str,
    request: ChangeRequest,
    event: Option<String>,
}

#[derive(Clone)]
enum ChangeRequest {
    Api(ApiRequest),
    Registration(MachineRequest),
    Lock(KeyChange),
}

impl Change {
    pub(super) const fn api(action: &'static str, request: ApiRequest) -> Self {
        Self::new(action, ChangeRequest::Api(request))
    }

    pub(super) const fn registration(action: &'static str, request: MachineRequest) -> Self {
        Self::new(action, ChangeRequest::Registration(request))
    }

    pub(super) const fn lock(action: &'static str, change: KeyChange) -> Self {
        Self::new(action, ChangeRequest::Lock(change))
    }

    const fn new(action: &'static str, request: ChangeRequest) -> Self {
        Self { action, request, event: None }
    }

    /// Adds the event that webhooks get.
    pub(super) fn causing(mut self, event: &str, object: &str) -> Self {
        self.event = Some(format!("{event} {object}"));
        self
    }
}

/// Client that changes the credentials of one kind.
pub(super) struct Owner {
    pub(super) client: Client,
    pub(super) kind: Kind,
    /// Tailnet Lock, if the credentials are its keys.
    pub(super) chain: Option<Chain>,
    server_key: [u8; 32],
}

impl Owner {
    pub(super) fn new(
        mut client: Client,
        kind: Kind,
        server_key: [u8; 32],
        chain: Option<Chain>,
    ) -> Self {
        client.avoid_local_socket();
        Self { client, kind, chain, server_key }
    }

    /// Returns a node with new keys.
    pub(super) fn machine(&mut self, hostname: &str) -> Machine {
        Machine {
            identity: Identity::generate(&mut self.client.random),
            hostname: hostname.to_owned(),
            server_key: self.server_key,
        }
    }

    /// Repeats a change until it is acknowledged or refused, and records each attempt. Returns the
    /// body of the acknowledgement.
    pub(super) async fn change(
        &mut self,
        credential: &str,
        effect: Effect,
        change: &Change,
    ) -> Option<Value> {
        let op = Op::Credential(Step {
            kind: self.kind,
            credential: credential.to_owned(),
            effect,
            action: change.action.to_owned(),
            event: change.event.clone(),
        });
        let mut request = change.request.clone();
        for _ in 0..ATTEMPTS_MAX {
            match self.attempt(op.clone(), &request).await? {
                (Outcome::Ok, reply) => return reply.map(|reply| reply.body),
                (_, Some(reply)) if reply.status < 500 && reply.status != 429 => return None,
                (_, _) if self.client.is_stopped() => return None,
                (_, _) => sleep(ATTEMPT_PAUSE).await,
            }
            if let ChangeRequest::Api(call) = &mut request {
                // SCIM neither stores nor records a change that an earlier attempt has made.
                call.is_audited &= !call.is_scim();
            }
        }
        None
    }

    async fn attempt(
        &mut self,
        op: Op,
        request: &ChangeRequest,
    ) -> Option<(Outcome, Option<Reply>)> {
        let client = &mut self.client;
        let (machine_request, is_lock) = match request {
            ChangeRequest::Api(call) => {
                let attempt = client.attempt(op, call.clone(), |_| Ok(Answer::Nothing));
                return attempt.await.ok();
            }
            ChangeRequest::Registration(request) => (request.clone(), false),
            ChangeRequest::Lock(change) => (self.chain.as_mut()?.request(*change), true),
        };
        let address = client.address().ok()?;
        let id = client.recorder.invoke(client.process, op);
        let sent = machine_request.send(address).await;
        let result = match &sent {
            Ok(reply) if refusal(reply).is_some() => RequestResult::Refused,
            Ok(reply) if reply.status == 200 => RequestResult::Admitted,
            Ok(reply) => reply.result(),
            Err(failure) => *failure,
        };
        let outcome = match classify(Request::Registration, result) {
            // The next change of the lock sends this update again.
            Outcome::Failed if is_lock => Outcome::Unknown,
            outcome @ (Outcome::Ok | Outcome::Failed | Outcome::Unknown) => outcome,
        };
        let failure = sent.as_ref().ok().filter(|_| outcome != Outcome::Ok);
        let answer = failure.map(Reply::text).unwrap_or_default();
        client.recorder.complete(id, outcome, answer);
        Some((outcome, sent.ok()))
    }

    /// Repeats a request that is not recorded until it succeeds, and returns its body.
    pub(super) async fn fetch(&mut self, call: &ApiRequest) -> Option<Value> {
        for _ in 0..ATTEMPTS_MAX {
            match self.client.api().ok()?.send(call).await {
                Ok(reply) if reply.status == 200 => return Some(reply.body),
                Ok(_) | Err(_) if self.client.is_stopped() => return None,
                Ok(_) | Err(_) => sleep(ATTEMPT_PAUSE).await,
            }
        }
        None
    }
}

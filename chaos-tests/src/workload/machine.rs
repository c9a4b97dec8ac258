//! Single requests of a simulated node, each in a new session.

use std::{net::SocketAddr, time::Duration};

use anyhow::Result;
use hydrascale_kit::noise::{CAPVER, Connection, Identity};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::api::Reply;
use crate::outcome::RequestResult;

/// Time limit for a handshake, and for a response. A replica without a leader waits 2 s for one
/// before it answers from its own state.
pub(super) const ANSWER_LIMIT: Duration = Duration::from_millis(3500);

/// Simulated node.
#[derive(Clone)]
pub(super) struct Machine {
    pub(super) identity: Identity,
    pub(super) hostname: String,
    pub(super) server_key: [u8; 32],
}

/// Request below `/machine/`.
#[derive(Clone)]
pub(super) struct MachineRequest {
    machine: Machine,
    method: http::Method,
    path: String,
    body: Value,
}

impl Machine {
    pub(super) async fn connect(&self, address: SocketAddr) -> Result<Connection, RequestResult> {
        let opening = Connection::open(address, &self.server_key, &self.identity, CAPVER);
        let opened = timeout(ANSWER_LIMIT, opening).await;
        opened.ok().and_then(Result::ok).ok_or(RequestResult::NotSent)
    }

    /// Returns a registration with these fields of `RegisterRequest`.
    pub(super) fn registration(&self, mut fields: Value) -> MachineRequest {
        fields["Hostinfo"] = json!({ "OS": "linux", "Hostname": self.hostname });
        self.request(http::Method::POST, "register", fields)
    }

    pub(super) fn logout(&self) -> MachineRequest {
        self.registration(json!({ "Expiry": "1970-01-01T00:02:03Z" }))
    }

    /// Returns a request of Tailnet Lock.
    pub(super) fn lock_request(&self, path: &str, fields: Value) -> MachineRequest {
        self.request(http::Method::GET, &format!("tka/{path}"), fields)
    }

    fn request(&self, method: http::Method, path: &str, mut body: Value) -> MachineRequest {
        body["Version"] = CAPVER.into();
        body["NodeKey"] = self.identity.node_key().into();
        MachineRequest {
            machine: self.clone(),
            method,
            path: format!("https://unused/machine/{path}"),
            body,
        }
    }
}

impl MachineRequest {
    pub(super) async fn send(&self, address: SocketAddr) -> Result<Reply, RequestResult> {
        let connection = self.machine.connect(address).await?;
        let reply = timeout(ANSWER_LIMIT, self.exchange(&connection)).await;
        reply.ok().and_then(Result::ok).ok_or(RequestResult::NoAnswer)
    }

    async fn exchange(&self, connection: &Connection) -> Result<Reply> {
        let head = http::Request::builder().method(&self.method).uri(&self.path);
        let mut requests = connection.requests().ready().await?;
        let (response, mut send) = requests.send_request(head.body(())?, false)?;
        send.send_data(self.body.to_string().into(), true)?;
        let (head, mut stream) = response.await?.into_parts();
        let mut bytes = Vec::new();
        while let Some(piece) = stream.data().await {
            bytes.extend(piece?);
        }
        let text = || json!({ "detail": String::from_utf8_lossy(&bytes) });
        Ok(Reply {
            status: head.status.as_u16(),
            body: serde_json::from_slice(&bytes).unwrap_or_else(|_| text()),
        })
    }
}

/// Returns the `Error` of a response to a registration.
pub(super) fn refusal(reply: &Reply) -> Option<&str> {
    reply.body["Error"].as_str().filter(|text| !text.is_empty())
}

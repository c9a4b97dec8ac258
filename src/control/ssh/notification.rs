//! `/machine/ssh/notify`: report of an SSH server that it could not record a session.

use axum::http::StatusCode;
use h2::RecvStream;
use hydrascale_cluster::AuditEvent;
use hydrascale_policy::LoginDecision;
use hydrascale_types::{NodeId, NodeKey};
use serde::Deserialize;

use crate::metrics::Limit;
use crate::reply::Reply;
use crate::session::Session;

/// `tailcfg.SSHEventNotifyRequest`.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Notification {
    event_type: i64,
    node_key: NodeKey,
    src_node: NodeId,
    #[serde(rename = "SSHUser")]
    ssh_user: String,
    recording_attempts: Vec<Attempt>,
}

/// `tailcfg.SSHRecordingAttempt`.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Attempt {
    failure_message: String,
}

impl Notification {
    /// Returns what has happened to the session, and the error of the last recorder.
    fn reason(&self) -> String {
        let outcome = match self.event_type {
            1 => "the session was refused",
            2 => "the session was ended",
            _ => "the session continues without a recording",
        };
        let last = self.recording_attempts.last();
        let error = last.map_or("no recorder", |attempt| attempt.failure_message.as_str());
        format!("{outcome}: {error}")
    }
}

/// Writes the report to the audit log, if the policy records such a login. The user's session waits
/// for the answer, so the record follows in the background.
pub(crate) async fn notify(session: &Session, body: RecvStream) -> Result<Reply, Reply> {
    let control = &session.control;
    if let Err(wait) = session.take_ssh_request() {
        control.metrics().limit_hit(Limit::SshAsks);
        return Err(super::too_many(wait));
    }
    let report: Notification = session.read_message(body).await?;
    let node = session.authenticate(&report.node_key).await?;
    let (index, _) = control.cluster().changed();
    let input = control
        .streams()
        .netmap_input_at(index)
        .await
        .ok_or_else(|| Reply::unavailable("this replica is stopping"))?;
    let (src, user) = (report.src_node, &report.ssh_user);
    let decision = input.engine.decide_login(src, node.id, user);
    if !matches!(decision, LoginDecision::Allowed { action, .. } if !action.recorders.is_empty()) {
        let reason = "the policy records no such login";
        session.log_refusal("ssh-notify", reason);
        return Err(Reply::text(StatusCode::FORBIDDEN, reason));
    }
    let event = AuditEvent {
        actor: format!("node {} ({})", node.id, node.given_name),
        source: None,
        action: "ssh.record".to_owned(),
        target: format!("node {src} as {user}"),
    };
    control.cluster().audit_refusal(event, &report.reason());
    Ok(Reply::empty(StatusCode::CREATED))
}

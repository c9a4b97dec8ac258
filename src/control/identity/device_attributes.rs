//! `/machine/set-device-attr`: a node sets its own posture attributes.

use axum::http::StatusCode;
use h2::RecvStream;
use hydrascale_cluster::AuditEvent;
use hydrascale_policy::attribute_updates;
use hydrascale_proto::state::v1::SetNodeAttributes;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::{AttributeError, AttributeKind, NodeAttributes};
use hydrascale_types::NodeKey;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::caller::{authenticate, not_stored};
use crate::metrics::Limit;
use crate::reply::Reply;
use crate::session::Session;

/// `tailcfg.SetDeviceAttributesRequest`.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Request {
    node_key: NodeKey,
    update: Map<String, Value>,
}

/// Stores all attributes of the request or none. Refused and unchanged values cost no log entry.
pub(crate) async fn handle(session: &Session, body: RecvStream) -> Result<Reply, Reply> {
    let control = &session.control;
    let request: Request = session.read_message(body).await?;
    let key = request.node_key;
    let updates = attribute_updates(AttributeKind::Reported, &request.update);
    drop(request);
    let updates = updates.map_err(|error| match error.is_forbidden {
        true => Reply::forbidden(error),
        false => Reply::bad_field("Update", error),
    })?;
    let refusal = |error| match error {
        AttributeError::Assigned(_) => Reply::forbidden(error),
        AttributeError::Limit => {
            control.metrics().limit_hit(Limit::DeviceAttributes);
            Reply::bad_field("Update", error)
        }
    };
    // A large request must not occupy memory while it waits for the cluster.
    NodeAttributes::default().updated(&updates).map_err(refusal)?;
    let (_, node) = authenticate(session, &key).await?;
    if node.attributes.updated(&updates).map_err(refusal)? != node.attributes {
        let node_id = node.id.0;
        let op = Op::SetNodeAttributes(SetNodeAttributes { node_id, updates });
        let name = format!("node {node_id} ({})", node.given_name);
        let event = AuditEvent {
            actor: name.clone(),
            source: Some(session.peer.address),
            action: "node.report_posture".to_owned(),
            target: name,
        };
        control.cluster().propose_audited(op, event).await.map_err(not_stored)?;
    }
    Ok(Reply::empty(StatusCode::OK))
}

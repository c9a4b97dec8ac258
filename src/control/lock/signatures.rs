//! Signatures of nodes: `tailscale lock sign`, and the list that `tailscale lock remove` renews.

use axum::http::StatusCode;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{self as pb};
use hydrascale_state::lock::{KeySignature, LockError};
use hydrascale_types::LockKey;
use hydrascale_types::tailcfg::{Base64, TkaRequest, TkaResponse};

use super::call::{Call, conflict};
use crate::limits::AFFECTED_BYTES_MAX;
use crate::metrics::Limit;
use crate::reply::Reply;

/// Decodes and verifies a signature that one node made for another.
pub(super) fn verified_direct(field: &str, bytes: &Base64) -> Result<KeySignature, Reply> {
    let invalid = |error: LockError| Reply::bad_field(field, error);
    let signature = KeySignature::decode(&bytes.0).map_err(invalid)?;
    if !signature.is_direct() {
        return Err(Reply::bad_field(field, "must be a direct signature"));
    }
    signature.verify().map_err(invalid)?;
    Ok(signature)
}

pub(super) async fn sign(call: &Call<'_>, request: &TkaRequest) -> Result<TkaResponse, Reply> {
    let authority = call.authority()?;
    let signature = verified_direct("Signature", &request.signature)?;
    if !authority.trusts(signature.signer()) {
        return Err(Reply::forbidden(LockError::Untrusted));
    }
    let key = signature.node_key();
    let Some(node) = call.state.node_by_node_key(&key) else {
        let text = format!("no node has {key}: see `tailscale lock status` on the node to sign");
        return Err(Reply::text(StatusCode::NOT_FOUND, text));
    };
    let current = call.state.lock().signature(node);
    if current != Some(&signature) {
        if current.is_some() {
            // Every peer has seen the earlier signatures of the node, and could send them again.
            call.require_administrator().await?;
        }
        let op = pb::SignNodes { signatures: vec![signature.bytes().clone()] };
        call.propose("lock.sign", Op::SignNodes(op)).await?;
        tracing::info!(signed.id = node.id.0, "node key signed");
    }
    Ok(TkaResponse::Done {})
}

/// Lists all signatures of a key or fails: the client would lock out the nodes that are missing.
pub(super) async fn affected(call: &Call<'_>, request: &TkaRequest) -> Result<TkaResponse, Reply> {
    call.authority()?;
    let key = LockKey::from_slice(&request.key_id.0)
        .ok_or_else(|| Reply::bad_field("KeyID", "must have 32 bytes"))?;
    let engine = call.engine().await?;
    let mut signatures = Vec::new();
    let mut json_bytes = 0;
    let mut sees_all = true;
    for node in call.state.nodes() {
        let signature = call.state.lock().signature(node);
        if let Some(signature) = signature.filter(|signature| signature.signer() == key) {
            sees_all &= node.id == call.node.id || engine.sees(call.node.id, node.id);
            json_bytes +=
                data_encoding::BASE64.encode_len(signature.bytes().len()) + r#""","#.len();
            signatures.push(Base64(signature.bytes().to_vec()));
        }
    }
    if !sees_all {
        call.require_administrator().await?;
    }
    if json_bytes > AFFECTED_BYTES_MAX {
        call.control.metrics().limit_hit(Limit::AffectedBytes);
        return Err(conflict(format!(
            "the key has signed {} nodes, more than the client can read: first sign some of them \
             with `tailscale lock sign`",
            signatures.len()
        )));
    }
    Ok(TkaResponse::Affected { signatures })
}

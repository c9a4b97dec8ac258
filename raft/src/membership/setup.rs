//! Setup tokens: join tokens with which a new host also obtains the configuration and the sealing
//! keys.
//!
//! The request and the reply are sealed with the token's *setup key*. Replicas derive it from the
//! sealing key, so a thief who reads or writes the log cannot compute it. The joining host never
//! sends it, so a thief who answers with a member's certificate cannot learn it.

use std::io;
use std::time::Duration;

use data_encoding::HEXLOWER;
use hydrascale_admin::SECRET_BYTES;
use hydrascale_peer_proto::raft::v1::{self as pb, setup_reply};
use tokio::time::timeout;
use tonic::Code;

use super::invite::create_token;
use super::join::{JOIN_TIMEOUT, RequestError, dial, dir_error, token_request};
use super::rejoin::{open, seal};
use crate::replication::core::Core;
use crate::trust::identity::DataDir;
use crate::trust::tls::{ReplicaKey, join_settings};
use crate::{
    AdminError, Cause, InitError, JoinError, JoinToken, ReplicaConfig, ReplicaId, SealingKeys,
};

/// Maximum lifetime of a setup token, which is as valuable as the sealing key.
const TTL_MAX: Duration = Duration::from_secs(3600);

/// Purpose under which a request is sealed, and text that its sender signs.
pub(crate) const REQUEST: &str = "hydrascale setup request";
const KEY_CONTEXT: &str = "hydrascale 2027 setup token key";

/// Request of a host that has a setup token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetupStep {
    /// Checks the token without using it. The reply has no secrets, and nothing is written.
    Preview,
    /// Uses the token. The same data directory can repeat this until the token expires or the
    /// replica is a member.
    Fetch,
}

/// Function that reads the application's configuration for a joining host. It may block.
pub type SetupSource = Box<dyn Fn(SetupStep) -> Result<Vec<u8>, Cause> + Send + Sync>;

/// Creates a setup token.
pub(crate) async fn create_setup_token(
    core: &Core,
    ttl: Duration,
    replaces: Option<ReplicaId>,
) -> Result<JoinToken, AdminError> {
    let refused = |reason: &str| AdminError::Refused { reason: reason.to_owned() };
    if ttl > TTL_MAX {
        return Err(refused("a setup token must expire within an hour"));
    }
    if core.config.keyring.keys().current().is_none() {
        return Err(refused(
            "a setup token needs a sealing key; create one with `hydrascale generate sealing-key`, \
             and set cluster.sealing_key_file",
        ));
    }
    let token = create_token(core, ttl, replaces).await?;
    let records = core.records.load();
    let key = records
        .token(token.id())
        .and_then(|row| setup_key(core, row))
        .ok_or_else(|| refused("the sealing key was removed in the meantime"))?;
    Ok(JoinToken { setup_key: Some(key), ..token })
}

/// Derives the setup key of a token. It covers the expiry, so that a forged row cannot extend it.
pub(super) fn setup_key(core: &Core, token: &pb::JoinTokenRow) -> Option<[u8; SECRET_BYTES]> {
    let subject = format!("{} {} {}", core.identity.cluster_id, token.expires_at_ms, token.id);
    core.config.keyring.keys().derive(KEY_CONTEXT, &subject).map(|key| *key)
}

/// Returns the purpose under which the reply to `request` is sealed.
pub(super) fn reply_purpose(request: &pb::SetupRequest) -> String {
    format!("hydrascale setup reply {}", HEXLOWER.encode(&request.nonce))
}

/// Asks the cluster of a setup token for its configuration and its sealing keys. After
/// [`SetupStep::Fetch`], [`crate::Replica::join_cluster`] completes the join with the same token.
///
/// # Errors
/// The data directory is in use, the cluster rejects the token, or no replica responds.
pub async fn request_setup(
    config: &ReplicaConfig,
    token: &JoinToken,
    step: SetupStep,
) -> Result<pb::SetupGranted, JoinError> {
    Box::pin(ask_all(config, token, &signed_request(config, token, step)?)).await
}

/// Asks a member to connect to these ports of this host, which shows whether they are open. Like
/// [`SetupStep::Preview`], it leaves the token unused.
///
/// # Errors
/// As [`request_setup`].
pub async fn request_probe(
    config: &ReplicaConfig,
    token: &JoinToken,
    ports: &[u16],
) -> Result<(), JoinError> {
    let mut request = signed_request(config, token, SetupStep::Preview)?;
    request.probe_ports = ports.iter().copied().map(u32::from).collect();
    Box::pin(ask_all(config, token, &request)).await.map(drop)
}

fn signed_request(
    config: &ReplicaConfig,
    token: &JoinToken,
    step: SetupStep,
) -> Result<pb::SetupRequest, JoinError> {
    let key = host_key(config, token, step)?;
    Ok(pb::SetupRequest {
        join: Some(token_request(config, token, &key)),
        signature: key.sign(REQUEST.as_bytes()).map_err(certificate_error)?.into(),
        preview: step == SetupStep::Preview,
        nonce: rand::random::<[u8; 16]>().to_vec().into(),
        probe_ports: Vec::new(),
    })
}

/// Returns the key with which this host joins. A preview stores no new key.
fn host_key(
    config: &ReplicaConfig,
    token: &JoinToken,
    step: SetupStep,
) -> Result<ReplicaKey, JoinError> {
    let dir = DataDir::new(&config.data_dir);
    let stored = match step {
        SetupStep::Preview => dir.earlier_joining_key(),
        SetupStep::Fetch => {
            dir.claim()?;
            dir.joining_key(token.id()).map(Some)
        }
    };
    match stored.map_err(|error| dir_error(&dir, io::Error::other(error)))? {
        Some(key) => Ok(key),
        None => ReplicaKey::create().map_err(certificate_error),
    }
}

/// Sends the request to each address in the token until one gives a final answer.
pub(crate) async fn ask_all(
    config: &ReplicaConfig,
    token: &JoinToken,
    request: &pb::SetupRequest,
) -> Result<pb::SetupGranted, JoinError> {
    let key = token.setup_key.map(SealingKeys::single).ok_or_else(|| JoinError::Refused {
        reason: "this is not a setup token; create one with `hydrascale setup token` on a replica"
            .to_owned(),
    })?;
    let settings = join_settings(&token.cluster_id, token.ca_sha256).map_err(certificate_error)?;
    let mut errors = Vec::new();
    let mut refusal = None;
    for addr in &token.addrs {
        let asking = async {
            let sealed = pb::SealedSetupRequest {
                token_id: token.token_id.clone(),
                request: Some(seal(&key, key.current(), REQUEST, request)?),
            };
            let response = dial(config, addr, &settings).await?.setup(sealed).await?;
            let reply = open::<pb::SetupReply>(&key, &reply_purpose(request), response.get_ref());
            reply.ok().and_then(|reply| reply.result).ok_or(RequestError::Undecodable)
        };
        match timeout(JOIN_TIMEOUT, asking).await.unwrap_or(Err(RequestError::TimedOut)) {
            Ok(setup_reply::Result::Granted(granted)) => return Ok(granted),
            Ok(setup_reply::Result::Refused(reason)) => return Err(JoinError::Refused { reason }),
            Ok(setup_reply::Result::Unavailable(reason)) => {
                errors.push(format!("{addr}: {reason}"))
            }
            // During a rotation, another replica may have the right sealing key.
            Err(RequestError::Status(status)) if status.code() == Code::PermissionDenied => {
                refusal = Some(JoinError::Refused { reason: status.message().to_owned() });
            }
            Err(error) => errors.push(format!("{addr}: {error}")),
        }
    }
    Err(refusal.unwrap_or_else(|| JoinError::Unavailable { reason: errors.join("; ") }))
}

fn certificate_error(error: impl Into<Cause>) -> JoinError {
    JoinError::Local(InitError::Certificates(error.into()))
}

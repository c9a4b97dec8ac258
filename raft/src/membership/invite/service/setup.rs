//! Gives the holder of a setup token the configuration and the sealing keys.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use hydrascale_peer_proto::raft::v1::{self as pb, setup_reply};
use hydrascale_runtime::chain;
use tokio::time::timeout;
use tonic::Status;

use super::{Denied, JoinService};
use crate::log::records::refusals;
use crate::membership::rejoin::{open, seal};
use crate::membership::setup::{REQUEST, reply_purpose, setup_key};
use crate::trust::tls::is_signed_by;
use crate::{SealingKeys, SetupStep, blocking, socket};

/// Maximum number of ports in a probe: those for peers, the balancer, HTTPS and HTTP.
const PROBE_PORTS_MAX: usize = 4;
/// Timeout of a probe, which covers two lost packets.
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);

impl JoinService {
    /// Answers a request that is sealed with the setup key of its token.
    pub(super) async fn answer_setup(
        &self,
        sealed: pb::SealedSetupRequest,
    ) -> Result<pb::SealedMessage, Status> {
        // The token may have been created, used or revoked through another replica.
        self.core.read_index().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let invalid = || {
            self.core.counters.joins_refused.add_one();
            Status::permission_denied(
                "the setup token is unknown, or the sealing key has changed; create a new token",
            )
        };
        let token =
            self.core.records.load().token(&sealed.token_id).cloned().ok_or_else(invalid)?;
        let key = setup_key(&self.core, &token).map(SealingKeys::single).ok_or_else(invalid)?;
        let request: pb::SetupRequest =
            open(&key, REQUEST, &sealed.request.unwrap_or_default()).map_err(|_| invalid())?;
        let result = match self.grant_setup(&token, &request).await {
            Ok(granted) => setup_reply::Result::Granted(granted),
            Err(Denied::Refused(reason)) => {
                self.core.counters.joins_refused.add_one();
                setup_reply::Result::Refused(self.core.names().apply(&reason))
            }
            Err(Denied::Unavailable(reason)) => {
                setup_reply::Result::Unavailable(self.core.names().apply(&reason))
            }
        };
        let reply = pb::SetupReply { result: Some(result) };
        seal(&key, key.current(), &reply_purpose(&request), &reply)
            .map_err(|_| Status::internal("cannot seal the reply"))
    }

    async fn grant_setup(
        &self,
        token: &pb::JoinTokenRow,
        request: &pb::SetupRequest,
    ) -> Result<pb::SetupGranted, Denied> {
        let keys = self.core.config.keyring.keys();
        let join = pb::JoinRequest {
            // The sender must not be able to spend another token in place of this one.
            token_id: token.id.clone(),
            sealing_key_ids: keys.wire_ids(),
            ..request.join.clone().unwrap_or_default()
        };
        // A used token is accepted again with the same public key, which is no secret.
        if !is_signed_by(&join.public_key, REQUEST.as_bytes(), &request.signature) {
            return Err(Denied::Refused("the signature of the request is invalid".to_owned()));
        }
        // The log checks the expiry only at the first use.
        if token.expires_at_ms <= self.core.time.now_ms() {
            return Err(Denied::Refused(refusals::token_expired(&token.id).text));
        }
        if let Some(used) = &token.r#use
            && (self.core.member(used.replica_id).is_some()
                || self.core.records.load().is_removed(used.replica_id))
        {
            return Err(Denied::Refused(refusals::token_used(&token.id, used.replica_id).text));
        }
        self.check_join(&join).await?;
        probe(&join.addr, &request.probe_ports).await;
        let step = if request.preview { SetupStep::Preview } else { SetupStep::Fetch };
        // An unreadable file must not use up the token.
        let configuration = self.read_configuration(step).await?.into();
        let sealing_keys = match step {
            SetupStep::Preview => None,
            SetupStep::Fetch => {
                let replica_id = self.answer(join).await?.replica_id;
                tracing::info!(replica.id = replica_id, "secrets sent to joining replica");
                Some(keys.to_text())
            }
        };
        Ok(pb::SetupGranted { configuration, sealing_keys, now_ms: self.core.time.now_ms() })
    }

    async fn read_configuration(&self, step: SetupStep) -> Result<Vec<u8>, Denied> {
        let core = Arc::clone(&self.core);
        match blocking::run(move || core.setup_source.get().map(|read| read(step))).await {
            Ok(Some(read)) => read.map_err(|error| Denied::Unavailable(chain(&*error))),
            Ok(None) | Err(_) => {
                Err(Denied::Unavailable("this replica is starting or stopping".to_owned()))
            }
        }
    }
}

/// Connects to ports at the host of `addr`, and sends nothing. The caller observes its own
/// listeners, so the reply has no results that would describe another host.
async fn probe(addr: &str, ports: &[u32]) {
    let Some((host, _)) = addr.rsplit_once(':') else { return };
    let mut attempts = Vec::new();
    for port in ports.iter().take(PROBE_PORTS_MAX) {
        let target = format!("{host}:{port}");
        attempts.push(async move { drop(timeout(PROBE_TIMEOUT, socket::connect(&target)).await) });
    }
    join_all(attempts).await;
}

//! Requests a new id for a damaged or wiped replica. The cluster's part is in
//! `invite/service/rejoin.rs`.
//!
//! The replica proves its old id with its certificate, or else with the rejoin secret. It changes
//! neither its identity nor its store: the next start sets them aside.

use std::collections::{BTreeSet, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use data_encoding::HEXLOWER;
use hydrascale_peer_proto::raft::v1 as pb;
use hydrascale_peer_proto::raft::v1::join_reply::Result as Answer;
use hydrascale_runtime::chain;
use prost::Message;
use rustls::ServerConfig;
use time::OffsetDateTime;
use tokio::net::lookup_host;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use super::join::{JOIN_TIMEOUT, RequestError, dial, dir_error, request, settle};
use crate::replication::core::Core;
use crate::socket::Accept;
use crate::timing::Timing;
use crate::trust::identity::{DataDir, Identity};
use crate::trust::tls::{
    Credentials, ReplicaKey, expires_ms, rejoin_settings, sha256, uncertified_client,
    uncertified_server_with,
};
use crate::{
    InitError, JoinError, KeyId, ReplicaConfig, ReplicaId, SealingKeys, blocking, sealed_under,
};

/// Purpose under which a request is sealed.
pub(super) const REQUEST: &str = "hydrascale rejoin request";
/// Pause between two rounds of requests.
const ROUND: Duration = Duration::from_secs(1);
/// Maximum number of addresses in a round, and of concurrent handshakes while the replica waits.
const ADDRESSES_MAX: usize = 64;

/// Way in which a replica proves its old id.
enum Proof {
    Certificate {
        cluster_id: String,
        credentials: Arc<Credentials>,
        /// True if the replica still runs under its old id.
        running: bool,
    },
    Secret(SealingKeys),
}

/// Gets the next identity for a stopped replica. Waits while the others have no quorum.
pub(crate) async fn rejoin(
    config: &ReplicaConfig,
    listener: &dyn Accept,
) -> Result<ReplicaId, JoinError> {
    let dir = DataDir::new(&config.data_dir);
    let identity = dir.identity().ok().flatten();
    let is_valid = |credentials: &Credentials| {
        credentials.check().is_ok() && expires_ms(&credentials.certificate) > config.clock.now_ms()
    };
    let credentials = dir.credentials().ok().filter(is_valid);
    let certified = identity
        .as_ref()
        .zip(credentials.map(Arc::new))
        .filter(|(stored, own)| stored.has_certificate(own));
    let addrs = addresses(config, identity.as_ref());
    check_possible(config, &addrs, certified.is_some())?;
    let key = next_key(&dir).await?;
    let server = uncertified_server_with(&key, OffsetDateTime::now_utc())
        .map_err(|error| InitError::Certificates(error.into()))?;
    let asking = async {
        let mut logged = String::new();
        loop {
            let certificate = certified.clone().map(|(stored, own)| Proof::Certificate {
                cluster_id: stored.cluster_id.clone(),
                credentials: own,
                running: false,
            });
            match ask_with_any(config, &addrs, &key, certificate).await {
                Err(JoinError::Unavailable { reason }) if reason != logged => {
                    tracing::warn!(reason, "waiting to rejoin the cluster");
                    logged = reason;
                }
                Err(JoinError::Unavailable { .. }) => {}
                done => return done,
            }
            sleep(ROUND).await;
        }
    };
    tokio::select! {
        done = asking => done,
        never = show_key(listener, server, Timing::new(config.timing_multiplier)) => match never {},
    }
}

impl Core {
    /// Makes one attempt to get the next identity for this running replica.
    pub(crate) async fn rejoin(&self) -> Result<ReplicaId, JoinError> {
        // A damaged clone must not replace its original.
        if self.is_excluded() {
            let reason = "the other replicas have another history".to_owned();
            return Err(JoinError::Unavailable { reason });
        }
        let identity = self.current_identity();
        let addrs = addresses(&self.config, Some(&identity));
        check_possible(&self.config, &addrs, true)?;
        let proof = Proof::Certificate {
            cluster_id: identity.cluster_id,
            credentials: self.credentials.load_full(),
            running: true,
        };
        ask_all(&self.config, &addrs, &next_key(&self.dir).await?, &proof).await
    }
}

/// Returns the addresses at which other members may be.
fn addresses(config: &ReplicaConfig, identity: Option<&Identity>) -> Vec<String> {
    let others = identity
        .into_iter()
        .flat_map(|own| own.peers.iter().filter(|peer| peer.replica_id != own.replica_id));
    let all = others.map(|peer| &peer.addr).chain(&config.peers);
    all.filter(|addr| **addr != config.advertise_addr).cloned().collect()
}

fn check_possible(
    config: &ReplicaConfig,
    addrs: &[String],
    has_certificate: bool,
) -> Result<(), JoinError> {
    let reason = if !config.repair.enabled {
        "repairs are turned off (cluster.auto_repair)"
    } else if addrs.is_empty() {
        "no other replica is known"
    } else if !has_certificate && config.repair.secret_file.is_none() {
        "the replica has no certificate and no cluster.rejoin_secret_file"
    } else {
        return Ok(());
    };
    Err(JoinError::Refused { reason: reason.to_owned() })
}

async fn next_key(dir: &DataDir) -> Result<ReplicaKey, JoinError> {
    on_disk(dir, |dir| dir.next_key().map_err(|error| dir_error(dir, std::io::Error::other(error))))
        .await
}

async fn on_disk<T: Send + 'static>(
    dir: &DataDir,
    work: impl FnOnce(&DataDir) -> Result<T, JoinError> + Send + 'static,
) -> Result<T, JoinError> {
    let moved = dir.clone();
    let done = blocking::run(move || work(&moved)).await;
    done.map_err(|error| dir_error(dir, error.into()))?
}

/// Asks with the certificate if there is one, and else with the secret. The secret also follows a
/// final refusal: the certificate may be of an id that an unanswered request has superseded.
async fn ask_with_any(
    config: &ReplicaConfig,
    addrs: &[String],
    key: &ReplicaKey,
    certificate: Option<Proof>,
) -> Result<ReplicaId, JoinError> {
    if let Some(proof) = certificate {
        match ask_all(config, addrs, key, &proof).await {
            Err(JoinError::Refused { .. }) if config.repair.secret_file.is_some() => {}
            done => return done,
        }
    }
    let file = config.repair.secret_file.clone().unwrap_or_default();
    let secret = SealingKeys::read(&file)
        .map_err(|error| JoinError::Unavailable { reason: chain(&error) })?;
    ask_all(config, addrs, key, &Proof::Secret(secret)).await
}

/// Asks at each address, and at the leader's, until a replica grants or refuses the request.
async fn ask_all(
    config: &ReplicaConfig,
    addrs: &[String],
    key: &ReplicaKey,
    proof: &Proof,
) -> Result<ReplicaId, JoinError> {
    let mut asked = BTreeSet::new();
    let mut reasons = BTreeSet::new();
    let mut queue = VecDeque::new();
    for addr in addrs {
        queue.extend(resolve(config, addr).await);
    }
    while let Some(addr) = queue.pop_front().filter(|_| asked.len() < ADDRESSES_MAX) {
        if addr.is_empty() || !asked.insert(addr.clone()) {
            continue;
        }
        let reply = timeout(JOIN_TIMEOUT, ask(config, &addr, key, proof))
            .await
            .unwrap_or(Err(RequestError::TimedOut));
        let reason = match reply.map(|response| {
            (
                response.reply.and_then(|inner| inner.result),
                response.cluster_id,
                response.leader_addr,
            )
        }) {
            Ok((Some(Answer::Granted(granted)), cluster_id, _)) => {
                return accept(config, cluster_id, granted).await;
            }
            Ok((Some(Answer::Refused(reason)), ..)) => return Err(JoinError::Refused { reason }),
            Ok((Some(Answer::Unavailable(reason)), _, leader)) => {
                queue.extend(
                    Some(leader).filter(|leader_addr| *leader_addr != config.advertise_addr),
                );
                reason
            }
            Ok((None, ..)) => RequestError::Undecodable.to_string(),
            Err(error) => error.to_string(),
        };
        reasons.insert(format!("{addr}: {reason}"));
    }
    Err(JoinError::Unavailable { reason: Vec::from_iter(reasons).join("; ") })
}

/// Returns all addresses of a name; else the name, so that the request reports the error.
async fn resolve(config: &ReplicaConfig, addr: &str) -> Vec<String> {
    let limit = Timing::new(config.timing_multiplier).connect();
    match timeout(limit, lookup_host(config.dial_overrides.resolve(addr))).await {
        Ok(Ok(found)) => found.map(|addr| addr.to_string()).collect(),
        Ok(Err(_)) | Err(_) => vec![addr.to_owned()],
    }
}

async fn ask(
    config: &ReplicaConfig,
    addr: &str,
    key: &ReplicaKey,
    proof: &Proof,
) -> Result<pb::RejoinReply, RequestError> {
    let request = pb::RejoinRequest {
        join: Some(request(config, key)),
        running: matches!(proof, Proof::Certificate { running: true, .. }),
        nonce: rand::random::<[u8; 16]>().to_vec().into(),
    };
    let built = match proof {
        Proof::Certificate { cluster_id, credentials, .. } => {
            rejoin_settings(cluster_id, credentials)
        }
        Proof::Secret(_) => uncertified_client(),
    };
    let settings = built.map_err(|error| RequestError::Seal(error.into()))?;
    let mut client = dial(config, addr, &settings).await?;
    let Proof::Secret(secret) = proof else {
        return Ok(client.rejoin(request).await?.into_inner());
    };
    let sealed = seal(secret, secret.current(), REQUEST, &request)?;
    let reply = client.rejoin_with_secret(sealed).await?;
    open(secret, &reply_purpose(&request), reply.get_ref())
}

/// Stores the next identity. The certificate or the secret has authenticated the reply.
async fn accept(
    config: &ReplicaConfig,
    cluster_id: String,
    granted: pb::JoinGranted,
) -> Result<ReplicaId, JoinError> {
    let dir = DataDir::new(&config.data_dir);
    let key = next_key(&dir).await?;
    on_disk(&dir, move |dir| {
        dir.discard_set_aside().map_err(|error| dir_error(dir, error))?;
        let ca_sha256 = sha256(&granted.ca_certificate.as_ref().into());
        settle(&dir.next(), &cluster_id, ca_sha256, &key, granted, 0)
    })
    .await
}

/// Completes handshakes with the next key, by which the leader sees who listens at this address.
async fn show_key(listener: &dyn Accept, server: Arc<ServerConfig>, timing: Timing) -> Infallible {
    let acceptor = TlsAcceptor::from(server);
    let mut handshakes = JoinSet::new();
    loop {
        if handshakes.len() >= ADDRESSES_MAX {
            handshakes.join_next().await;
        }
        let Ok((socket, _)) = listener.accept_socket().await else {
            sleep(ROUND).await;
            continue;
        };
        let handshake = timeout(timing.connect(), acceptor.accept(socket));
        handshakes.spawn(async { handshake.await.is_ok() });
    }
}

/// Returns the purpose under which the reply to `request` is sealed.
pub(super) fn reply_purpose(request: &pb::RejoinRequest) -> String {
    format!("hydrascale rejoin reply {}", HEXLOWER.encode(&request.nonce))
}

/// Seals a message with one key of the secret.
pub(super) fn seal(
    secret: &SealingKeys,
    key: Option<KeyId>,
    purpose: &str,
    message: &impl Message,
) -> Result<pb::SealedMessage, RequestError> {
    // Without a key, sealing returns its input.
    let key = key.ok_or_else(other_secret)?;
    let sealed = secret.seal(Some(key), purpose, &message.encode_to_vec());
    Ok(pb::SealedMessage { sealed: sealed.map_err(|_| other_secret())?.into() })
}

/// Opens a message that was sealed with any key of the secret.
pub(super) fn open<M: Message + Default>(
    secret: &SealingKeys,
    purpose: &str,
    message: &pb::SealedMessage,
) -> Result<M, RequestError> {
    // Unsealing returns unsealed input unchanged.
    sealed_under(&message.sealed).ok_or_else(other_secret)?;
    let opened = secret.unseal(purpose, &message.sealed).map_err(|_| other_secret())?;
    M::decode(opened.as_slice()).map_err(|_| RequestError::Undecodable)
}

fn other_secret() -> RequestError {
    RequestError::Seal("the rejoin secrets differ (cluster.rejoin_secret_file)".into())
}

//! Joins a cluster: sends the request to each address in the token until one responds.

use std::sync::Arc;
use std::time::Duration;

use hydrascale_peer_proto::raft::v1 as pb;
use hydrascale_rpc::join_client::JoinClient;
use hydrascale_runtime::chain;
use rustls::ClientConfig;
use rustls_pki_types::CertificateDer;
use subtle::ConstantTimeEq;
use tonic::transport::{Channel, Endpoint, Uri};
use tower::service_fn;

use crate::replication::network::connect;
use crate::timing::Timing;
use crate::trust::identity::{DataDir, Identity, KnownPeer};
use crate::trust::tls::{PeerName, ReplicaKey, join_settings, sha256};
use crate::{Cause, InitError, JoinError, JoinToken, ReplicaConfig, ReplicaId};

/// Timeout of a join, which waits for a log entry and possibly for an election.
pub(super) const JOIN_TIMEOUT: Duration = Duration::from_secs(15);

/// Joins with the token and writes the new replica's identity to the data directory. For `expect`
/// see [`Identity`].
pub(crate) async fn join(
    config: &ReplicaConfig,
    token: &JoinToken,
    expect: usize,
) -> Result<ReplicaId, JoinError> {
    let dir = DataDir::new(&config.data_dir);
    dir.claim()?;
    let key = dir
        .joining_key(&token.token_id)
        .map_err(|error| dir_error(&dir, std::io::Error::other(error)))?;
    let settings = join_settings(&token.cluster_id, token.ca_sha256)
        .map_err(|error| JoinError::Local(InitError::Certificates(error.into())))?;
    let granted = ask_all(config, token, &key, &settings).await?;
    settle(&dir, &token.cluster_id, token.ca_sha256, &key, granted, expect)
}

async fn ask_all(
    config: &ReplicaConfig,
    token: &JoinToken,
    key: &ReplicaKey,
    settings: &Arc<ClientConfig>,
) -> Result<pb::JoinGranted, JoinError> {
    let mut answers = Vec::new();
    for addr in &token.addrs {
        match ask(config, addr, token, key, settings).await {
            Ok(pb::join_reply::Result::Granted(granted)) => return Ok(granted),
            Ok(pb::join_reply::Result::Refused(reason)) => {
                return Err(JoinError::Refused { reason });
            }
            Ok(pb::join_reply::Result::Unavailable(reason)) => {
                answers.push(format!("{addr}: {reason}"))
            }
            Err(error) => answers.push(format!("{addr}: {error}")),
        }
    }
    if answers.is_empty() {
        answers.push("the token contains no address".to_owned());
    }
    Err(JoinError::Unavailable { reason: answers.join("; ") })
}

async fn ask(
    config: &ReplicaConfig,
    addr: &str,
    token: &JoinToken,
    key: &ReplicaKey,
    settings: &Arc<ClientConfig>,
) -> Result<pb::join_reply::Result, RequestError> {
    let joining = async {
        let request = token_request(config, token, key);
        let reply = dial(config, addr, settings).await?.join(request).await?;
        reply.into_inner().result.ok_or(RequestError::Undecodable)
    };
    tokio::time::timeout(JOIN_TIMEOUT, joining).await.map_err(|_| RequestError::TimedOut)?
}

/// Returns the request of this replica with a token.
pub(crate) fn token_request(
    config: &ReplicaConfig,
    token: &JoinToken,
    key: &ReplicaKey,
) -> pb::JoinRequest {
    pb::JoinRequest {
        cluster_id: token.cluster_id.clone(),
        token_id: token.token_id.clone(),
        secret: token.secret.to_vec().into(),
        ..request(config, key)
    }
}

/// Returns the request of this replica, without a token.
pub(super) fn request(config: &ReplicaConfig, key: &ReplicaKey) -> pb::JoinRequest {
    pb::JoinRequest {
        name: config.name.clone(),
        public_key: key.public_key().into(),
        proto_level: config.levels.min,
        non_voting: config.non_voting || config.spare,
        spare: config.spare,
        sealing_key_ids: config.keyring.keys().wire_ids(),
        level_max: config.levels.max,
        addr: config.advertise_addr.clone(),
        ..pb::JoinRequest::default()
    }
}

/// Connects to the join service at `addr`. The verifier in `settings` ignores the server's name.
pub(super) async fn dial(
    config: &ReplicaConfig,
    addr: &str,
    settings: &Arc<ClientConfig>,
) -> Result<JoinClient<Channel>, RequestError> {
    let timeout = Timing::new(config.timing_multiplier).connect();
    let dialled = config.dial_overrides.resolve(addr);
    Ok(join_client(dialled, "replica".to_owned(), Arc::clone(settings), timeout).await?)
}

/// Connects to the join service at `addr`; `settings` verify that its certificate is for `name`.
pub(super) async fn join_client(
    addr: String,
    name: String,
    settings: Arc<ClientConfig>,
    timeout: Duration,
) -> Result<JoinClient<Channel>, tonic::transport::Error> {
    let connector = service_fn(move |_: Uri| {
        let addr = addr.clone();
        let name = name.clone();
        let settings = Arc::clone(&settings);
        async move { connect(&addr, &name, settings, timeout).await }
    });
    let endpoint = Endpoint::from_static("http://replica");
    let channel = endpoint.connect_with_connector(connector).await?;
    Ok(JoinClient::new(channel))
}

/// Returns true if `certificate` is for this public key.
pub(super) fn has_key(certificate: &CertificateDer<'_>, public_key: &[u8]) -> bool {
    webpki::EndEntityCert::try_from(certificate)
        .is_ok_and(|parsed| parsed.subject_public_key_info().as_ref() == public_key)
}

/// Checks a granted join against the expected cluster and authority, and stores the identity.
pub(super) fn settle(
    dir: &DataDir,
    cluster_id: &str,
    ca_sha256: [u8; 32],
    key: &ReplicaKey,
    granted: pb::JoinGranted,
    expect: usize,
) -> Result<ReplicaId, JoinError> {
    let untrusted = |reason: &str| JoinError::Untrusted { reason: reason.to_owned() };
    let authority = CertificateDer::from(granted.ca_certificate.to_vec());
    if !bool::from(sha256(&authority).as_slice().ct_eq(ca_sha256.as_slice())) {
        return Err(untrusted("its certificate authority is not the one in the token"));
    }
    let certificate = CertificateDer::from(granted.certificate.to_vec());
    let expected = PeerName::new(cluster_id, granted.replica_id);
    if PeerName::of(&certificate).as_ref() != Ok(&expected) {
        return Err(untrusted("the certificate is for another replica"));
    }
    if !has_key(&certificate, &key.public_key()) {
        return Err(untrusted("the certificate is for another key"));
    }
    let peers = granted.peers.into_iter();
    let identity = Identity {
        cluster_id: cluster_id.to_owned(),
        replica_id: granted.replica_id,
        peers: peers
            .map(|peer| KnownPeer { replica_id: peer.replica_id, addr: peer.addr })
            .collect(),
        has_store: false,
        removed: false,
        expect,
    };
    let settled = dir.settle(&identity, &authority, &certificate);
    settled.map_err(|source| dir_error(dir, source))?;
    Ok(ReplicaId(identity.replica_id))
}

pub(super) fn dir_error(dir: &DataDir, source: std::io::Error) -> JoinError {
    JoinError::Local(InitError::DataDir { path: dir.path().to_owned(), source })
}

/// Error of a request that a replica sends before it has a certificate.
#[derive(Debug, thiserror::Error)]
pub(super) enum RequestError {
    #[error("{}", chain(.0))]
    Connect(#[from] tonic::transport::Error),
    #[error("{}", .0.message())]
    Status(#[from] tonic::Status),
    /// A greeting cannot be sealed, or its answer cannot be opened.
    #[error(transparent)]
    Seal(Cause),
    #[error("cannot decode the response")]
    Undecodable,
    #[error("no response in time")]
    TimedOut,
}

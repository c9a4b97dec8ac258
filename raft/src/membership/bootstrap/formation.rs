//! Greets the other replicas until there is a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use data_encoding::HEXLOWER;
use futures::future::join_all;
use hydrascale_peer_proto::raft::v1 as pb;
use hydrascale_peer_proto::raft::v1::greeting_answer::State;
use hydrascale_rpc::join_client::JoinClient;
use parking_lot::Mutex;
use rustls::ClientConfig;
use time::OffsetDateTime;
use tokio::net::{TcpListener, lookup_host};
use tokio::time::{sleep, timeout};
use tonic::transport::{Endpoint, Uri};
use tower::service_fn;

use super::decide::{CLAIM_TIME, ClaimState, GreetingResult, Step, next_step};
use super::greeting::{open_answer, random, seal_greeting};
use super::greeting_listener::{GreetingService, serve};
use super::{ADDRESSES_MAX, BootstrapError, BootstrapOutcome, GREETING_LIMIT, ROUND, TOKEN_PREFIX};
use crate::config::Bootstrap;
use crate::membership::init::init_cluster;
use crate::membership::join::RequestError;
use crate::membership::join::join;
use crate::replication::network::connect;
use crate::trust::identity::DataDir;
use crate::trust::tls::{PeerName, TlsError, uncertified_client, uncertified_server};
use crate::{InitError, JoinError, JoinToken, ReplicaConfig};
use hydrascale_admin::SECRET_BYTES;

const TOKEN_ID: &str = "hydrascale 2026 bootstrap token id";
const TOKEN_SECRET: &str = "hydrascale 2026 bootstrap token secret";

/// Forms a cluster, or joins the one that was formed.
pub(crate) async fn bootstrap(
    config: &ReplicaConfig,
    listener: &TcpListener,
) -> Result<BootstrapOutcome, BootstrapError> {
    let invalid =
        |field: &'static str, reason: &str| InitError::Config { field, reason: reason.to_owned() };
    let bootstrap =
        config.bootstrap.as_ref().ok_or_else(|| invalid("cluster.bootstrap_expect", "not set"))?;
    // Before other replicas learn that this one is ready to be part of a cluster.
    DataDir::new(&config.data_dir).claim()?;
    let certificates = |error: TlsError| InitError::Certificates(error.into());
    let server = uncertified_server(OffsetDateTime::now_utc()).map_err(certificates)?;
    let client = uncertified_client().map_err(certificates)?;
    let formation = Formation::new(config, bootstrap, client)
        .ok_or_else(|| invalid("cluster.bootstrap_secret_file", "contains no key"))?;
    let service = GreetingService {
        own: formation.own.clone(),
        secret: Arc::clone(&bootstrap.secret),
        claim_state: Arc::clone(&formation.claim_state),
        warned_at: Arc::default(),
    };
    tokio::select! {
        outcome = formation.run() => outcome,
        never = serve(listener, server, service) => match never {},
    }
}

/// State of one replica while a cluster is formed.
struct Formation<'a> {
    config: &'a ReplicaConfig,
    bootstrap: &'a Bootstrap,
    client: Arc<ClientConfig>,
    own: pb::UnjoinedReplica,
    claim_state: Arc<Mutex<ClaimState>>,
    /// Id of the token with which this replica would join.
    token_id: String,
    secret: [u8; SECRET_BYTES],
}

impl<'a> Formation<'a> {
    fn new(
        config: &'a ReplicaConfig,
        bootstrap: &'a Bootstrap,
        client: Arc<ClientConfig>,
    ) -> Option<Self> {
        let id = bootstrap.secret.derive(TOKEN_ID, &config.name)?;
        let (id, _) = id.split_first_chunk::<16>()?;
        Some(Self {
            config,
            bootstrap,
            client,
            own: pb::UnjoinedReplica {
                instance: random(),
                name: config.name.clone(),
                expect: u32::try_from(bootstrap.expect).unwrap_or(u32::MAX),
            },
            claim_state: Arc::new(Mutex::new(ClaimState::new(random()))),
            token_id: format!("{TOKEN_PREFIX}{}", HEXLOWER.encode(id)),
            secret: *bootstrap.secret.derive(TOKEN_SECRET, &config.name)?,
        })
    }

    async fn run(&self) -> Result<BootstrapOutcome, BootstrapError> {
        let mut logged = String::new();
        loop {
            match self.step().await {
                Step::Join(invitation) => match self.join(invitation).await {
                    Err(BootstrapError::Join(JoinError::Unavailable { reason })) => {
                        log_reason(&mut logged, reason);
                    }
                    joined => return joined,
                },
                Step::Stop(reason) => return Err(BootstrapError::Refused { reason }),
                Step::Create => {
                    let cluster_id = init_cluster(self.config, self.bootstrap.expect)?;
                    return Ok(BootstrapOutcome::Created(cluster_id));
                }
                Step::Claim => {
                    log_reason(&mut logged, "not all replicas accepted the claim".to_owned())
                }
                Step::Wait(reason) => log_reason(&mut logged, reason),
            }
            sleep(ROUND).await;
        }
    }

    /// Sends one round of greetings, and a claim if it is this replica's turn.
    async fn step(&self) -> Step {
        let answers = self.greet_all(&BTreeMap::new()).await;
        let step = next_step(&self.own, &answers.values().cloned().collect::<Vec<_>>());
        if step != Step::Claim {
            return step;
        }
        let begin = Instant::now();
        if !self.claim_state.lock().begin_claim(begin) {
            return Step::Claim;
        }
        let claims = answers.into_iter().filter_map(|(addr, answer)| match answer {
            GreetingResult::Waiting(waiting) => Some((addr, waiting.challenge)),
            GreetingResult::Unclear(_)
            | GreetingResult::Invited(_)
            | GreetingResult::Refused(_) => None,
        });
        let answers = self.greet_all(&claims.collect()).await;
        let step = next_step(&self.own, &answers.into_values().collect::<Vec<_>>());
        // If the process was suspended meanwhile, the acceptance of the others may have expired.
        if step == Step::Create && begin.elapsed() < CLAIM_TIME / 2 {
            return step;
        }
        self.claim_state.lock().resume_waiting();
        Step::Claim
    }

    async fn join(&self, invitation: pb::Invitation) -> Result<BootstrapOutcome, BootstrapError> {
        self.claim_state.lock().settle();
        let token = JoinToken {
            cluster_id: invitation.cluster_id,
            token_id: self.token_id.clone(),
            secret: self.secret,
            ca_sha256: invitation.ca_sha256.as_ref().try_into().map_err(|_| {
                let reason = "cannot read the hash of its certificate authority".to_owned();
                JoinError::Untrusted { reason }
            })?,
            addrs: invitation.addrs,
            setup_key: None,
        };
        let joined = join(self.config, &token, self.bootstrap.expect).await;
        self.claim_state.lock().resume_waiting();
        Ok(BootstrapOutcome::Joined(joined?))
    }

    /// Greets every address; adds a claim where `claims` has a challenge.
    async fn greet_all(
        &self,
        claims: &BTreeMap<String, Bytes>,
    ) -> BTreeMap<String, GreetingResult> {
        let mut answers = self.addresses().await;
        let reachable: Vec<String> = answers
            .iter()
            .filter(|(_, answer)| answer.is_none())
            .map(|(addr, _)| addr.clone())
            .collect();
        let greetings = reachable.into_iter().map(|addr| async move {
            let claim = claims.get(&addr).cloned().unwrap_or_default();
            let greeted = timeout(GREETING_LIMIT, self.greet(&addr, claim))
                .await
                .unwrap_or(Err(RequestError::TimedOut));
            let answer = greeted
                .unwrap_or_else(|reason| GreetingResult::Unclear(format!("{addr}: {reason}")));
            (addr, Some(answer))
        });
        answers.extend(join_all(greetings).await);
        let known = answers.into_iter().filter_map(|(addr, answer)| Some((addr, answer?)));
        known.collect()
    }

    /// Returns the current addresses of the other replicas; a name may resolve to all of them. A
    /// name that cannot be resolved counts as an answer.
    async fn addresses(&self) -> BTreeMap<String, Option<GreetingResult>> {
        let lookups = self.config.peers.iter().map(|peer| async move {
            let resolved = self.config.dial_overrides.resolve(peer);
            let found = timeout(GREETING_LIMIT, lookup_host(resolved)).await;
            let unknown = |reason: String| GreetingResult::Unclear(format!("{peer}: {reason}"));
            match found {
                Ok(Ok(found)) => Ok(found.map(|addr| addr.to_string()).collect::<BTreeSet<_>>()),
                Ok(Err(error)) => Err((peer.clone(), Some(unknown(error.to_string())))),
                Err(_) => Err((peer.clone(), Some(unknown("not resolved in time".to_owned())))),
            }
        });
        let mut all = BTreeMap::new();
        for found in join_all(lookups).await {
            match found {
                Ok(found) => all.extend(found.into_iter().map(|addr| (addr, None))),
                Err(unknown) => all.extend([unknown]),
            }
        }
        all.into_iter().take(ADDRESSES_MAX).collect()
    }

    async fn greet(&self, addr: &str, claim: Bytes) -> Result<GreetingResult, RequestError> {
        let greeting = pb::Greeting {
            nonce: random(),
            from: Some(self.own.clone()),
            claim,
            token_id: self.token_id.clone(),
            secret_hash: JoinToken::secret_hash(&self.secret),
        };
        let sealed = seal_greeting(&self.bootstrap.secret, &greeting)
            .map_err(|error| RequestError::Seal(error.into()))?;
        let answer = self.send(addr, sealed).await?;
        let state = open_answer(&self.bootstrap.secret, &greeting, &answer);
        Ok(match state.map_err(|error| RequestError::Seal(error.into()))? {
            State::Waiting(waiting) => GreetingResult::Waiting(waiting),
            State::Invitation(invitation) => GreetingResult::Invited(invitation),
            State::Refused(reason) => GreetingResult::Refused(reason),
            State::Unavailable(reason) => GreetingResult::Unclear(format!("{addr}: {reason}")),
        })
    }

    async fn send(
        &self,
        addr: &str,
        greeting: pb::SealedMessage,
    ) -> Result<pb::SealedMessage, RequestError> {
        let name = PeerName::new("none", 0).to_string();
        let addr = addr.to_owned();
        let settings = Arc::clone(&self.client);
        let connector = service_fn(move |_: Uri| {
            let addr = addr.clone();
            let name = name.clone();
            let settings = Arc::clone(&settings);
            async move { connect(&addr, &name, settings, GREETING_LIMIT).await }
        });
        let channel =
            Endpoint::from_static("http://replica").connect_with_connector(connector).await?;
        let answered = JoinClient::new(channel).greet(greeting).await;
        Ok(answered?.into_inner())
    }
}

/// Logs the reason for waiting if it differs from the last one.
fn log_reason(logged: &mut String, reason: String) {
    if *logged != reason {
        tracing::info!(reason, "waiting for the other replicas of the cluster");
        *logged = reason;
    }
}

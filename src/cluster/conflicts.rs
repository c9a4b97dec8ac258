//! Conflicting clusters: other clusters that run under this cluster's `server_url`, such as a
//! backup that was restored beside its origin. This module has the exchange by which they meet;
//! `verdict.rs` decides which of them serves. The caller provides the transport.
//!
//! ```text
//! caller                                         callee
//!   nonce                                  ──►
//!                                          ◄──   introduction, proof over the nonce
//!   introduction, proof over callee's time ──►   (only in a conflict, after a valid proof)
//! ```

#[cfg(test)]
mod tests;
mod verdict;

use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use bytes::Bytes;
use hydrascale_config::ServerUrl;
use hydrascale_proto::introduction::v1::{Introduction, Question, Signed};
use hydrascale_raft::{Introducer, Lineage};
use hydrascale_types::Finding;
use parking_lot::Mutex;
use prost::Message;
use tokio::time::Instant;

use self::verdict::{Sighting, Sightings, Trust, Verdict};
use super::error::ReadError;
use super::handle::Cluster;

/// Maximum length of a question in bytes; one with the most origins has about 1,000.
pub const QUESTION_BYTES_MAX: usize = 4096;
/// Time in milliseconds for which a second question is accepted, and so can be replayed.
const CALL_VALID_MS: u64 = 10_000;
/// Length of a UUID as text.
const CLUSTER_ID_CHARS_MAX: usize = 36;

/// Place at which a replica asks for an introduction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    /// The `server_url`.
    Url,
    /// An address in `cluster.peers`.
    Peer(String),
    /// The address of a member that does not respond.
    Member(String),
    /// The address of a member of a cluster from whose state this one was created.
    FormerMember(String),
}

/// Knowledge of a replica about conflicting clusters.
#[derive(Default)]
pub(super) struct Conflicts {
    server_url: OnceLock<ServerUrl>,
    sightings: Mutex<Sightings>,
    verdict: ArcSwap<Verdict>,
}

impl Conflicts {
    /// Returns the reason if this replica must leave the clients to a conflicting cluster.
    pub(super) fn yields(&self) -> Option<String> {
        self.verdict.load().yields.as_ref().map(ToString::to_string)
    }

    /// Returns a warning for each conflicting cluster.
    pub(super) fn warnings(&self) -> Vec<Finding> {
        self.verdict.load().findings().cloned().collect()
    }
}

/// Returns a question for a caller that has no cluster.
pub fn anonymous_question() -> Vec<u8> {
    new_question().encode_to_vec()
}

/// Decodes an answer without checking its proof. Returns `None` if it is not from a replica.
pub fn read_introduction(answer: &[u8]) -> Option<Introduction> {
    decode(&Signed::decode(answer).ok()?)
}

impl Cluster {
    /// Makes this replica answer questions with `server_url`. Returns [`Self::introduce`] as a
    /// function that does not keep the cluster alive.
    pub fn introducer(&self, server_url: &ServerUrl) -> Introducer {
        self.inner.replica.conflicts.server_url.get_or_init(|| server_url.clone());
        let inner = Arc::downgrade(&self.inner);
        Box::new(move |question| {
            let inner = inner.upgrade()?;
            Self { inner }.introduce(question)
        })
    }

    /// Answers the question of any host, and notes the caller if it proves to be a conflicting
    /// cluster. Returns `None` if the question is invalid.
    pub fn introduce(&self, question: &[u8]) -> Option<Vec<u8>> {
        let question = Question::decode(question).ok()?;
        let own = self.introduction()?;
        let is_recent = question.answered_at_ms.abs_diff(own.now_ms) <= CALL_VALID_MS;
        let context = call_context(&own.cluster_id, &question);
        let caller =
            question.caller.as_ref().filter(|caller| is_recent && self.is_proven(caller, &context));
        if let Some(other) = caller.and_then(decode) {
            self.note(other, Trust::Proven, question.at_url, String::new());
        }
        Some(self.sign(&own, &answer_context(&question)).encode_to_vec())
    }

    /// Asks for an introduction through `ask`, which sends a question to `place`. Notes a
    /// conflicting cluster, and introduces this cluster to it.
    pub async fn meet<F>(&self, place: &Place, ask: impl Fn(Vec<u8>) -> F) -> Option<()>
    where
        F: Future<Output = Option<Bytes>>,
    {
        let mut question = new_question();
        let answer = Signed::decode(ask(question.encode_to_vec()).await?).ok()?;
        let other = decode(&answer)?;
        let trust = match place {
            _ if self.is_proven(&answer, &answer_context(&question)) => Trust::Proven,
            Place::Url | Place::Peer(_) => Trust::Configured,
            Place::Member(_) => Trust::Unproven,
            Place::FormerMember(_) => return None,
        };
        let at = match place {
            Place::Url => " at that URL".to_owned(),
            Place::Peer(addr) | Place::Member(addr) | Place::FormerMember(addr) => {
                format!(" at {addr}")
            }
        };
        (question.at_url, question.answered_at_ms) = (*place == Place::Url, other.now_ms);
        let context = call_context(&other.cluster_id, &question);
        if self.note(other, trust, question.at_url, at) && trust == Trust::Proven {
            question.caller = Some(self.sign(&self.introduction()?, &context));
            ask(question.encode_to_vec()).await;
        }
        Some(())
    }

    /// Forgets the conflicting clusters that have not been seen for a while. Call it after asking
    /// at all places.
    pub fn forget_old_conflicts(&self) {
        self.change_sightings(|sightings| sightings.forget_old(Instant::now()));
    }

    /// Returns the number of other clusters that run under this cluster's URL.
    pub fn conflict_count(&self) -> usize {
        self.inner.replica.conflicts.verdict.load().findings().count()
    }

    /// Succeeds unless this replica must not serve; see [`Self::halted`].
    ///
    /// # Errors
    /// The reason and the remedy.
    pub fn check_serving(&self) -> Result<(), ReadError> {
        self.halted().map_or(Ok(()), |reason| Err(ReadError { reason }))
    }

    /// Returns when and from what the cluster was created.
    pub fn lineage(&self) -> Lineage {
        self.inner.consensus.lineage()
    }

    fn introduction(&self) -> Option<Introduction> {
        let status = self.status();
        let lineage = self.lineage();
        let voters = status.members.iter().filter(|member| member.voter);
        Some(Introduction {
            server_url: self.inner.replica.conflicts.server_url.get()?.to_string(),
            origins: lineage.origins,
            created_at_ms: lineage.created_at_ms.unwrap_or(i64::MAX),
            now_ms: self.now().unix_ms(),
            voters: u32::try_from(voters.clone().count()).ok()?,
            has_nodes: self.state().node_count() > 0,
            // An only voter that has just started is about to elect itself.
            has_quorum: status.quorum || voters.map(|voter| voter.id).eq([status.replica_id]),
            cluster_id: status.cluster_id,
        })
    }

    /// Records `other` and returns true if it conflicts: it is another cluster that has this
    /// cluster's URL, or that one of the two has reached at its own URL.
    fn note(&self, other: Introduction, trust: Trust, at_url: bool, at: String) -> bool {
        let host_and_port = |url: &ServerUrl| (url.host().to_ascii_lowercase(), url.port());
        let own_url = self.inner.replica.conflicts.server_url.get().map(host_and_port);
        let has_url = ServerUrl::parse(&other.server_url)
            .is_ok_and(|url| Some(host_and_port(&url)) == own_url);
        let is_conflict = (at_url || has_url) && other.cluster_id != self.status().cluster_id;
        if is_conflict {
            let sighting = Sighting { other, trust, at, seen: Instant::now() };
            self.change_sightings(|sightings| sightings.add(sighting));
        }
        is_conflict
    }

    fn change_sightings(&self, change: impl FnOnce(&mut Sightings)) {
        let Some(own) = self.introduction() else {
            return;
        };
        let mut sightings = self.inner.replica.conflicts.sightings.lock();
        change(&mut sightings);
        let verdict = Arc::new(sightings.verdict(&own));
        let before = self.inner.replica.conflicts.verdict.swap(Arc::clone(&verdict));
        for warning in verdict.findings() {
            if !before.findings().any(|finding| finding == warning) {
                tracing::error!(
                    warning = warning.to_string(),
                    "another cluster runs under this cluster's URL"
                );
            }
        }
        if verdict.findings().next().is_none() && before.findings().next().is_some() {
            tracing::info!("no other cluster runs under this cluster's URL any more");
        }
    }

    fn sign(&self, own: &Introduction, context: &[u8]) -> Signed {
        let introduction = own.encode_to_vec();
        let proof = self.proof(&introduction, context);
        Signed {
            introduction: introduction.into(),
            proof: proof.map_or_else(Bytes::new, |proof| proof.as_bytes().to_vec().into()),
        }
    }

    fn is_proven(&self, signed: &Signed, context: &[u8]) -> bool {
        // The comparison of a hash takes constant time.
        let expected = self.proof(&signed.introduction, context);
        expected.is_some_and(|expected| expected == *signed.proof)
    }

    /// Returns the MAC under a key that only this cluster, its origins and their copies have.
    fn proof(&self, introduction: &[u8], context: &[u8]) -> Option<blake3::Hash> {
        let key = blake3::derive_key("hydrascale introduction", self.state().secret_pepper()?);
        let mut hasher = blake3::Hasher::new_keyed(&key);
        hasher.update(blake3::hash(context).as_bytes());
        Some(hasher.update(introduction).finalize())
    }
}

fn new_question() -> Question {
    let mut nonce = vec![0; 16];
    aws_lc_rs::rand::fill(&mut nonce).expect("the system has a source of randomness");
    Question { nonce: nonce.into(), ..Question::default() }
}

fn answer_context(question: &Question) -> Vec<u8> {
    [b"answer ", &*question.nonce].concat()
}

fn call_context(callee: &str, question: &Question) -> Vec<u8> {
    let (at_ms, at_url) = (question.answered_at_ms, question.at_url);
    format!("call {callee} {at_ms} {at_url}").into_bytes()
}

/// Decodes an introduction whose cluster id is safe to show.
fn decode(signed: &Signed) -> Option<Introduction> {
    let introduction = Introduction::decode(&*signed.introduction).ok()?;
    let id = &introduction.cluster_id;
    let is_plain = id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    (is_plain && (1..=CLUSTER_ID_CHARS_MAX).contains(&id.len())).then_some(introduction)
}

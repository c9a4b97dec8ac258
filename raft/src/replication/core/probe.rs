//! Probes the other replicas for reachability, clocks, digests and addresses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use hydrascale_peer_proto::raft::v1::{IdentifyReply, IdentifyRequest};
use parking_lot::Mutex;

use super::Core;
use super::outages::Outages;
use crate::cluster_time::{Reading, ReplicatedTime};
use crate::health::Distance;
use crate::log::type_config::Member;
use crate::replication::network::CallError;
use crate::timing::now;
use crate::{Fatal, FreeSpace, KeyId, Levels};

/// Number of probes from which the round trip is taken.
const ROUND_TRIPS_KEPT: usize = 8;

/// Last response of each other replica.
#[derive(Debug, Default)]
pub(crate) struct Probes {
    answers: Mutex<BTreeMap<u64, ProbeAnswer>>,
    distances: Mutex<BTreeMap<u64, Distance>>,
}

/// Response to a probe.
#[derive(Clone, Debug)]
pub(crate) struct ProbeAnswer {
    /// Time of arrival.
    pub(crate) at: Instant,
    /// Name and address in its configuration.
    pub(crate) member: Arc<Member>,
    /// Its wall clock. The reading refers to the monotonic clock, so that a step of this replica's
    /// wall clock shows at once.
    pub(crate) clock: Reading,
    /// Its cluster time, if it knew it.
    time: Option<ReplicatedTime>,
    /// Durations of the last probes, the newest first.
    round_trips: [Duration; ROUND_TRIPS_KEPT],
    /// Space on its disk.
    pub(crate) disk: Option<FreeSpace>,
    /// True if it stopped serving because its state differs.
    pub(crate) halted: bool,
    /// Newest entry that it had applied.
    pub(crate) applied_index: u64,
    /// Keys in its key file.
    pub(crate) sealing_keys: Arc<[KeyId]>,
    /// Its certificate, and the authorities that it trusts.
    pub(crate) certificate: Arc<CertificateState>,
    /// Feature levels that it supports.
    pub(crate) levels: Levels,
    /// True if it does not allow an automatic raise of the cluster's feature level.
    pub(crate) manual_upgrade: bool,
    /// Its [`crate::MessageHandler::counter`].
    pub(crate) application_counter: u64,
}

impl ProbeAnswer {
    /// Converts the response to a probe that took `round_trip` and has just arrived.
    pub(crate) fn new(reply: &IdentifyReply, round_trip: Duration) -> Self {
        let at = now();
        let keys = reply.sealing_key_ids.iter();
        Self {
            at,
            member: Arc::new(Member { name: reply.name.clone(), addr: reply.addr.clone() }),
            // The clock was read between request and response; the middle has the smallest error.
            clock: Reading { ms: reply.clock_ms, at: at.checked_sub(round_trip / 2).unwrap_or(at) },
            time: reply.time_ms.map(|ms| ReplicatedTime { ms, epoch: reply.time_epoch }),
            round_trips: [round_trip; ROUND_TRIPS_KEPT],
            disk: reply
                .disk
                .map(|disk| FreeSpace { available: disk.free_bytes, total: disk.size_bytes }),
            halted: reply.halted,
            applied_index: reply.applied_index,
            sealing_keys: keys.filter_map(|id| KeyId::from_bytes(id)).collect(),
            certificate: Arc::new(certificate(reply)),
            levels: levels_of(reply),
            manual_upgrade: reply.manual_upgrade,
            application_counter: reply.application_counter,
        }
    }

    /// Returns the shortest of the last round trips, which excludes retransmissions and handshakes.
    pub(crate) fn round_trip(&self) -> Duration {
        self.round_trips.into_iter().min().unwrap_or_default()
    }

    /// Returns its cluster time at `now`. The time of the transfer is not added, so that replicas
    /// that take the latest of their times do not push each other ahead.
    pub(super) fn time_at(&self, now: Instant) -> Option<ReplicatedTime> {
        self.time.map(|ReplicatedTime { ms, epoch }| {
            let ms = Reading { ms, at: self.at }.ms_at(now);
            ReplicatedTime { ms, epoch }
        })
    }
}

/// Certificate of a replica and the authorities that it trusts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CertificateState {
    /// Expiry of its certificate, milliseconds since the Unix epoch.
    pub(crate) expires_ms: i64,
    /// SHA-256 of the authority's certificate that signed it.
    pub(crate) issuer_sha256: Vec<u8>,
    /// SHA-256 of the certificates of all authorities that it trusts.
    pub(crate) trusted_sha256: Vec<Vec<u8>>,
    /// Log index of the newest renewal request that its certificate fulfils.
    pub(crate) renewed_at: u64,
}

impl Probes {
    /// Returns the last response of a replica.
    pub(crate) fn last(&self, replica: u64) -> Option<ProbeAnswer> {
        self.answers.lock().get(&replica).cloned()
    }

    /// Returns the last responses of the replicas that responded `within` that time.
    pub(crate) fn recent(&self, within: Duration) -> Vec<(u64, ProbeAnswer)> {
        let answers = self.answers.lock();
        let recent =
            answers.iter().filter(|(_, last)| now().saturating_duration_since(last.at) < within);
        recent.map(|(id, last)| (*id, last.clone())).collect()
    }

    /// Returns the round trip to each replica whose distance is known.
    pub(super) fn distances(&self) -> BTreeMap<u64, Duration> {
        let distances = self.distances.lock();
        distances.iter().filter_map(|(id, distance)| Some((*id, distance.estimate()?))).collect()
    }

    fn note(&self, replica: u64, mut answer: ProbeAnswer) {
        self.distances.lock().entry(replica).or_default().record(answer.round_trip());
        let mut answers = self.answers.lock();
        if let Some(before) = answers.get(&replica) {
            let older = answer.round_trips.iter_mut().skip(1);
            older.zip(before.round_trips).for_each(|(to, round_trip)| *to = round_trip);
        }
        answers.insert(replica, answer);
    }

    fn retain(&self, known: impl Fn(u64) -> bool) {
        self.answers.lock().retain(|replica, _| known(*replica));
        self.distances.lock().retain(|replica, _| known(*replica));
    }
}

/// Probes all members until the replica stops.
pub(crate) async fn probe(core: Arc<Core>) {
    let mut ticks = core.activity.checks(core.timing.probe());
    let mut outages = Outages::default();
    loop {
        // Taken before the pause, in which the other replicas apply the same entry.
        let digest = core.digests.newest();
        ticks.tick().await;
        let others = core.others();
        core.probes.retain(|replica| others.contains(&replica));
        let probe = |id: &u64| core.probe_one(*id, digest.index, core.timing.answer());
        let results = join_all(others.iter().map(probe)).await;
        let results: BTreeMap<_, _> = others.into_iter().zip(results).collect();
        if results.values().any(Result::is_err) {
            core.activity.note();
        }
        outages.log(&results, now());
        core.compare_digests(digest, &results).await;
    }
}

impl Core {
    /// Returns the other members; before the membership is known, the replicas known at the join.
    pub(crate) fn others(&self) -> Vec<u64> {
        let stored = self.effective_membership();
        let mut others: Vec<u64> = stored.membership().nodes().map(|(id, _)| *id).collect();
        if others.is_empty() {
            others = self.identity.peers.iter().map(|peer| peer.replica_id).collect();
        }
        others.retain(|id| *id != self.id());
        others
    }

    /// Returns the round trip to a replica; zero if it has never responded.
    pub(crate) fn round_trip_to(&self, replica: u64) -> Duration {
        self.probes.answers.lock().get(&replica).map(ProbeAnswer::round_trip).unwrap_or_default()
    }

    /// Returns the additional time for retransmissions on the longest link of this replica.
    pub(crate) fn allowance(&self) -> Duration {
        let longest = self.probes.answers.lock().values().map(ProbeAnswer::round_trip).max();
        self.timing.allowance(longest.unwrap_or_default())
    }

    /// Returns the time for which a step that uses the network may stand still.
    pub(super) fn link_patience(&self) -> Duration {
        self.timing.patience() + self.allowance()
    }

    /// Probes replicas concurrently; each has `timeout` to respond.
    pub(crate) async fn probe_all(&self, replicas: &[u64], timeout: Duration) {
        join_all(replicas.iter().map(|id| self.probe_one(*id, 0, timeout))).await;
    }

    async fn probe_one(&self, replica: u64, digest_index: u64, timeout: Duration) -> ProbeResult {
        let ask = async || {
            let request = IdentifyRequest {
                digest_index,
                health: self.own_report(),
                has_met_copy: self.pool.incarnations().disputes().has_met_copy(),
                ..IdentifyRequest::default()
            };
            let asked = now();
            let reply = self.pool.identify(replica, timeout, request).await?;
            let round_trip = now().saturating_duration_since(asked);
            // If this process was frozen meanwhile, the time of the reading is unknown.
            match round_trip > timeout {
                true => Err(CallError::TimedOut { timeout }),
                false => Ok((reply, round_trip)),
            }
        };
        let (mut reply, round_trip) = match ask().await {
            // The first request of a start is refused, with the progress that it must check.
            Err(CallError::Refused { .. }) if self.probes.last(replica).is_none() => ask().await?,
            answered => answered?,
        };
        let answer = ProbeAnswer::new(&reply, round_trip);
        if let Some(report) = reply.health.take() {
            let asked = answer.at.checked_sub(round_trip).unwrap_or(answer.at);
            self.note_report(replica, report, asked);
        }
        self.probes.note(replica, answer);
        self.check_cluster_level(reply.level);
        Ok(reply)
    }

    /// Stops this replica if the cluster's feature level was raised beyond its own while it was
    /// disconnected: the other replicas reject all its requests, and it would retry forever.
    fn check_cluster_level(&self, level: u32) {
        // A replica that is behind may report an outdated, lower level.
        if level > self.config.levels.max
            && let Err(error) = self.config.levels.check(level)
        {
            self.fatal.report(Fatal::Level(error));
        }
    }
}

/// Response to a probe, or the reason why there is none.
pub(super) type ProbeResult = Result<IdentifyReply, CallError>;

fn certificate(reply: &IdentifyReply) -> CertificateState {
    let reported = reply.certificate.clone().unwrap_or_default();
    CertificateState {
        expires_ms: reported.expires_ms,
        issuer_sha256: reported.issuer_sha256.to_vec(),
        trusted_sha256: reported.trusted_sha256.iter().map(|one| one.to_vec()).collect(),
        renewed_at: reported.renewed_at,
    }
}

/// Returns the feature levels that a replica reports to support.
pub(crate) fn levels_of(reply: &IdentifyReply) -> Levels {
    Levels { min: reply.level_min, max: reply.level_max }
}

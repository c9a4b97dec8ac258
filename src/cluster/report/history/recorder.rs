//! Decides which observations are recorded, and when other replicas are asked for theirs. Pure; all
//! times are readings of a monotonic clock.

use std::collections::BTreeMap;

use hydrascale_peer_proto::history::v1::envelope::Kind;
use hydrascale_peer_proto::history::v1::{Envelope, Replica, Reply, Request, Sample};
use hydrascale_raft::{MemberStatus, Status};
use hydrascale_types::ReplicaId;

use super::samples::{merge, trim};

/// Length of a sample if nothing changes: the resolution of the charts.
const SAMPLE_MS: i64 = 30_000;
/// Maximum number of requests to one replica for one gap. An older version never replies.
pub(super) const REQUESTS_MAX: u32 = 10;

// The following times are multiplied by the timing multiplier.

/// Time between two ticks that shows a pause of this process. After a pause of 1 s, the responses
/// to its probes can be so old that the other replicas count as unreachable.
const PAUSE_MS: i64 = 900;
/// Time that probes get to reach all replicas after a start, a pause, a partition or a join.
const SETTLE_MS: i64 = 5000;
/// Longest time without an observation that leaves no gap.
const GAP_MS: i64 = 2000;
/// Time without contact after which the known leader does not count.
const LEADERLESS_MS: i64 = 3000;
/// Timeout for a reply. The times in a reply are wrong by up to half of its round trip.
const REPLY_TIMEOUT_MS: i64 = 2000;

/// Data about replicas that their status does not contain.
pub(super) trait Load {
    /// Returns false for a replica that has joined, but has never run.
    fn has_started(&self, id: ReplicaId) -> bool;
    /// Counts the map streams of a replica, which reads all nodes.
    fn streams(&self, id: ReplicaId) -> u64;
    /// Returns the bytes that a replica has relayed since its start.
    fn relayed_bytes(&self, id: ReplicaId) -> Option<u64>;
}

#[derive(Default)]
pub(super) struct Recorder {
    samples: Vec<Sample>,
    multiplier: i64,
    last_tick: Option<Tick>,
    last_recorded: Option<Tick>,
    /// Until this time, a failure is more likely one of this replica's probes.
    settled_at_ms: i64,
    /// Last [`Load::relayed_bytes`] of the reachable replicas.
    counters: BTreeMap<u64, u64>,
    /// Replicas whose samples are needed.
    wanted: BTreeMap<ReplicaId, Requests>,
}

#[derive(Clone, Copy)]
struct Tick {
    at_ms: i64,
    quorum: bool,
    members: usize,
}

#[derive(Default)]
struct Requests {
    count: u32,
    last_ms: Option<i64>,
}

impl Recorder {
    pub(super) fn samples(&self) -> &[Sample] {
        &self.samples
    }

    /// Records a status unless it is doubtful. Returns the requests to send.
    pub(super) fn tick(
        &mut self,
        status: &Status,
        load: &impl Load,
        timing_multiplier: u32,
        now_ms: i64,
    ) -> Vec<(ReplicaId, Envelope)> {
        self.multiplier = timing_multiplier.into();
        let tick =
            Tick { at_ms: now_ms, quorum: status.quorum, members: members(status, load).count() };
        let before = self.last_tick.replace(tick);
        let was_paused =
            before.is_none_or(|previous| now_ms - previous.at_ms > PAUSE_MS * self.multiplier);
        let has_grown =
            |previous: Tick| (tick.quorum && !previous.quorum) || tick.members > previous.members;
        if was_paused || before.is_some_and(has_grown) {
            self.settled_at_ms = now_ms + SETTLE_MS * self.multiplier;
            if self.samples.is_empty() {
                self.want_samples(status);
            }
        }
        let is_healthy =
            self.leader(status).is_some() && members(status, load).all(|member| member.reachable);
        // Directly after a pause, the status can still be the one from before the pause.
        if !was_paused && (is_healthy || now_ms >= self.settled_at_ms) {
            let recorded = self.last_recorded.replace(tick);
            if recorded.is_none_or(|previous| {
                self.is_gap(previous.at_ms, now_ms) || (tick.quorum && !previous.quorum)
            }) {
                self.counters.clear();
                self.want_samples(status);
            }
            self.record(status, load, now_ms);
            self.add_traffic(load);
        }
        trim(&mut self.samples, now_ms);
        self.due_requests(status, now_ms)
    }

    /// Handles a message of another replica, and returns the reply to a request.
    pub(super) fn receive(
        &mut self,
        from: ReplicaId,
        envelope: Envelope,
        now_ms: i64,
    ) -> Option<Envelope> {
        match envelope.kind? {
            Kind::Request(Request {}) => {
                let mut samples = self.samples.clone();
                // The requester also needs the time since the last tick.
                if let Some(last) =
                    samples.last_mut().filter(|sample| !self.is_gap(sample.to_ms, now_ms))
                {
                    last.to_ms = now_ms;
                }
                let reply = Reply { requested_ms: envelope.sent_ms, samples };
                Some(Envelope { sent_ms: now_ms, kind: Some(Kind::Reply(reply)) })
            }
            Kind::Reply(mut reply) => {
                let asked_ms = self.wanted.get(&from)?.last_ms?;
                if asked_ms != reply.requested_ms
                    || now_ms - asked_ms > REPLY_TIMEOUT_MS * self.multiplier
                {
                    return None;
                }
                self.wanted.remove(&from);
                let offset_ms = ((asked_ms + now_ms) / 2).saturating_sub(envelope.sent_ms);
                for sample in &mut reply.samples {
                    sample.from_ms = sample.from_ms.saturating_add(offset_ms);
                    // This replica records the time after the request, and may notice a change first.
                    sample.to_ms = sample.to_ms.saturating_add(offset_ms).min(asked_ms);
                }
                self.samples = merge(&self.samples, &reply.samples);
                trim(&mut self.samples, now_ms);
                None
            }
        }
    }

    const fn is_gap(&self, from_ms: i64, to_ms: i64) -> bool {
        to_ms - from_ms > GAP_MS * self.multiplier
    }

    /// Returns the id of the leader, if it works.
    fn leader(&self, status: &Status) -> Option<u64> {
        let leader = status.members.iter().find(|member| Some(member.id) == status.leader)?;
        let has_contact = status.leaderless_ms <= (LEADERLESS_MS * self.multiplier).unsigned_abs();
        (status.quorum && leader.reachable && has_contact).then_some(leader.id.0)
    }

    /// Extends the last sample, or starts a new one.
    fn record(&mut self, status: &Status, load: &impl Load, now_ms: i64) {
        let quorum = status.quorum;
        let leader = self.leader(status);
        let end_ms = self
            .samples
            .last()
            .map(|sample| sample.to_ms)
            .filter(|end_ms| !self.is_gap(*end_ms, now_ms));
        let unchanged = self.samples.last_mut().filter(|last| {
            let states = last.replicas.iter().map(|replica| (replica.id, replica.reachable));
            end_ms.is_some()
                && (last.quorum, last.leader) == (quorum, leader)
                && states.eq(members(status, load).map(|member| (member.id.0, member.reachable)))
        });
        if let Some(last) =
            unchanged.filter(|sample| now_ms.saturating_sub(sample.from_ms) <= SAMPLE_MS)
        {
            last.to_ms = now_ms;
            return;
        }
        let replica = |member: &MemberStatus| Replica {
            id: member.id.0,
            name: member.name.clone(),
            reachable: member.reachable,
            streams: if member.reachable { load.streams(member.id) } else { 0 },
            relayed_bytes: 0,
        };
        let replicas: Vec<_> = members(status, load).map(replica).collect();
        // Clients move in the first seconds after a change, so the count at the end is more typical.
        if let Some(last) = self.samples.last_mut().filter(|_| end_ms.is_some()) {
            for replica in last.replicas.iter_mut().filter(|sampled| sampled.reachable) {
                replica.streams = load.streams(ReplicaId(replica.id));
            }
        }
        self.samples.push(Sample {
            from_ms: end_ms.unwrap_or(now_ms),
            to_ms: now_ms,
            quorum,
            leader,
            replicas,
        });
    }

    /// Adds the growth of the counters to the last sample.
    fn add_traffic(&mut self, load: &impl Load) {
        let Some(Sample { replicas, .. }) = self.samples.last_mut() else {
            return;
        };
        self.counters
            .retain(|id, _| replicas.iter().any(|replica| replica.id == *id && replica.reachable));
        for replica in replicas.iter_mut().filter(|replica| replica.reachable) {
            if let Some(total) = load.relayed_bytes(ReplicaId(replica.id))
                && let Some(before) = self.counters.insert(replica.id, total)
            {
                // A restart resets the counter.
                let growth = total.checked_sub(before).unwrap_or(total);
                replica.relayed_bytes = replica.relayed_bytes.saturating_add(growth);
            }
        }
    }

    fn want_samples(&mut self, status: &Status) {
        let others = status.members.iter().filter(|member| member.id != status.replica_id);
        self.wanted = others.map(|member| (member.id, Requests::default())).collect();
    }

    fn due_requests(&mut self, status: &Status, now_ms: i64) -> Vec<(ReplicaId, Envelope)> {
        let timeout_ms = REPLY_TIMEOUT_MS * self.multiplier;
        let mut due = Vec::new();
        for member in status.members.iter().filter(|member| member.reachable) {
            if let Some(requests) = self.wanted.get_mut(&member.id)
                && requests.count < REQUESTS_MAX
                && requests.last_ms.is_none_or(|at| now_ms - at > timeout_ms)
            {
                requests.count += 1;
                requests.last_ms = Some(now_ms);
                let kind = Some(Kind::Request(Request {}));
                due.push((member.id, Envelope { sent_ms: now_ms, kind }));
            }
        }
        due
    }
}

/// Returns the members, without those that wait for their first start.
fn members<'a>(status: &'a Status, load: &impl Load) -> impl Iterator<Item = &'a MemberStatus> {
    status.members.iter().filter(|member| member.reachable || load.has_started(member.id))
}

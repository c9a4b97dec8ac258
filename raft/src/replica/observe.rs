//! Builds the public status from consensus metrics, probes and contacts.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hydrascale_machine::Timestamp;
use openraft::ServerState;
use openraft::alias::StoredMembershipOf;
use openraft::async_runtime::Instant as _;
use tokio::sync::watch;

use crate::health::View;
use crate::log::records::Duty;
use crate::log::type_config::TypeConfig;
use crate::replication::core::Core;
use crate::replication::core::probe::ProbeAnswer;
use crate::timing::{millis, now};
use crate::trust::identity::Identity;
use crate::{
    CertificateStatus, Fatal, MemberStatus, ROUND_TRIP_MAX, ReplicaId, Role, Status, TimeState,
};

type Metrics = openraft::RaftMetrics<TypeConfig>;

/// Updates the status until the replica stops; reports the end of the consensus core.
pub(crate) async fn observe(core: Arc<Core>) {
    let mut roles = core.roles();
    let mut ticks = core.activity.checks(core.timing.reconcile());
    let mut applied = core.applied.clone();
    loop {
        applied.mark_unchanged();
        core.renew_status();
        tokio::select! {
            biased;
            is_running = roles.changed(), if core.divergence.halted().is_none() => {
                if !is_running && core.divergence.halted().is_none() {
                    core.consensus_ended();
                    return;
                }
            }
            Ok(()) = applied.changed(), if core.activity.is_idle() => {}
            () = ticks.tick() => {}
        }
    }
}

impl Core {
    fn consensus_ended(&self) {
        if self.stopping.is_cancelled() || self.divergence.halted().is_some() {
            return;
        }
        let running = self.metrics().running_state;
        let reason = running.map_or_else(|fatal| fatal.to_string(), |()| "core ended".to_owned());
        self.fatal.report(Fatal::Consensus { reason });
    }

    pub(super) fn renew_status(&self) {
        let metrics = self.metrics();
        if metrics.running_state.is_err() {
            self.consensus_ended();
        }
        for (id, member) in metrics.membership_config.membership().nodes() {
            self.pool.set_address(*id, &member.addr);
        }
        self.removed_replicas.store(Arc::new(self.removed_now(&metrics)));
        self.pool.forget(&self.removed_replicas.load());
        let contact = self.leader_contact();
        // A leader that steps down has had a leader until now: itself.
        self.contact.renew_at(contact);
        if self.contact.has_begun() {
            self.pool.incarnations().establish();
        }
        self.compare_clocks();
        let status = self.build_status(&metrics, contact);
        self.disk.set_cluster_short(status.is_short_of_space());
        let before = self.status.send_replace(status.clone());
        self.note_change(&before, &status);
    }

    fn note_change(&self, before: &Status, now: &Status) {
        let position =
            |status: &Status| (status.leader, status.last_log_index, status.applied_index);
        let is_settled = now.leader.is_some() && now.time_state == TimeState::Confirmed;
        if !is_settled || position(before) != position(now) {
            self.activity.note();
        }
        if before.role != now.role || before.leader != now.leader {
            let leader = now.leader.map_or(0, |id| id.0);
            tracing::info!(
                raft.term = now.term,
                raft.leader = leader,
                role = ?now.role,
                "leadership changed"
            );
        }
        log_clock_change(before, now);
        if now.is_leader() && !before.is_leader() {
            self.counters.leaderships.add_one();
        }
    }

    fn build_status(&self, metrics: &Metrics, leader_contact: Instant) -> Status {
        let halted = self.divergence.halted().map(str::to_owned);
        let role = match halted {
            Some(_) => Role::Follower,
            None => role_of(metrics.state),
        };
        // Read once and released before anything else is borrowed: a waiting writer blocks a second
        // reader.
        let applied = *self.applied.borrow();
        let view = self.view();
        let tolerated_failures = view.tolerated_failures();
        let status = Status {
            quorum: tolerated_failures.is_some(),
            tolerated_failures: tolerated_failures.unwrap_or(0),
            cluster_id: self.identity.cluster_id.clone(),
            replica_id: ReplicaId(self.id()),
            incarnation: self.incarnation,
            role,
            leader: metrics.current_leader.filter(|_| halted.is_none()).map(ReplicaId),
            leader_reason: None,
            preferred_leader_zone: view.preferred_zone().map(str::to_owned),
            term: metrics.current_term,
            purged_index: metrics.purged.as_ref().map_or(0, |log| log.index()),
            last_log_index: metrics.last_log_index.unwrap_or(0),
            committed_index: metrics
                .cluster_committed
                .max(metrics.local_committed)
                .map_or(0, |log| log.index()),
            applied_index: applied,
            members: self.member_statuses(metrics, applied, &view),
            membership_index: metrics.membership_config.log_id().map_or(0, |log| log.index()),
            removed: self.removed_replicas.load().iter().copied().map(ReplicaId).collect(),
            joint: metrics.membership_config.membership().get_joint_config().len() > 1,
            leaderless_ms: millis(now().saturating_duration_since(leader_contact)),
            sealing_key: self.sealing_key(),
            authority: self.authority_status(),
            feature_level: self.level(),
            time: Timestamp::from_unix_ms(self.time.now_ms()),
            time_state: self.time.state(),
            round_trip_limit_ms: millis(ROUND_TRIP_MAX * self.config.timing_multiplier),
            slow_ms: millis(self.timing.slow()),
            halted,
        };
        let names = status.names();
        let leader_reason = status.leader.filter(|_| status.quorum).map(|leader| {
            let name = |id| names.get(ReplicaId(id));
            self.observations(view, &status).explain(leader.0, name)
        });
        Status { leader_reason, ..status }
    }

    fn member_statuses(&self, metrics: &Metrics, applied: u64, view: &View) -> Vec<MemberStatus> {
        let stored: &StoredMembershipOf<TypeConfig> = &metrics.membership_config;
        let leading = metrics.state == ServerState::Leader;
        let heartbeat = metrics.heartbeat.as_ref().filter(|_| leading);
        let replication = metrics.replication.as_ref().filter(|_| leading);
        let records = self.records.load();
        let is_member = |id: u64| stored.membership().get_node(&id).is_some();
        let recorded = stored.membership().nodes();
        let directory =
            self.directory_of(&recorded.map(|(id, member)| (*id, member.clone())).collect());
        let members = directory.members.iter().map(|(id, member)| {
            let own = *id == self.id();
            let contact = heartbeat.and_then(|heartbeat| heartbeat.get(id).copied().flatten());
            let matched =
                replication.and_then(|replication| replication.get(id).copied().flatten());
            MemberStatus {
                id: ReplicaId(*id),
                name: member.name.clone(),
                addr: member.addr.clone(),
                conflict: directory.conflicts.get(id).cloned().or_else(|| self.dispute_with(*id)),
                voter: stored.voter_ids().any(|voter| voter == *id),
                non_voting: records.is_non_voting(*id),
                spare: records.duty(*id) == Duty::Spare,
                zone: records
                    .repair_settings(*id)
                    .map(|settings| settings.zone.clone())
                    .filter(|zone| !zone.is_empty()),
                leaving: records.is_removed(*id),
                replaces: records.replaces(*id).find(|old| is_member(*old)).map(ReplicaId),
                last_contact_ms: contact.filter(|_| !own).map(|at| millis(at.elapsed())),
                matched_index: matched.map(|log| log.index()),
                down_ms: self.down_for(*id).map(millis),
                link_ms: self.usual_link(*id).map(millis),
                ..self.probed_status(*id, applied, records.renewal_of(*id), view)
            }
        });
        members.collect()
    }

    /// Returns the fields of a member's status that come from its last response to a probe.
    /// `renewal` is the log index of the last request to renew its certificate.
    fn probed_status(&self, id: u64, applied: u64, renewal: u64, view: &View) -> MemberStatus {
        let own = id == self.id();
        let answer = match own {
            true => Some(ProbeAnswer::new(&self.identify(), Duration::ZERO)),
            false => self.probes.last(id),
        };
        let within = self.timing.reachable_within() + self.allowance();
        let is_recent =
            |answer: &&ProbeAnswer| now().saturating_duration_since(answer.at) <= within;
        let recent = answer.as_ref().filter(is_recent);
        let answer = answer.as_ref();
        let certificate = |answer: &ProbeAnswer| CertificateStatus {
            expiry: Timestamp::from_unix_ms(answer.certificate.expires_ms),
            renewing: answer.certificate.renewed_at < renewal,
        };
        let reference_ms = self.time.majority_ms().unwrap_or_else(|| self.time.now_ms());
        let report = view.reports.get(&id);
        let silent = || Some(format!("replica {id} does not respond"));
        let disk = answer.and_then(|answer| answer.disk);
        MemberStatus {
            applied_index: answer.map(|answer| if own { applied } else { answer.applied_index }),
            reachable: recent.is_some(),
            sealing_keys: answer.map(|answer| answer.sealing_keys.to_vec()),
            certificate: answer.map(certificate),
            feature_levels: answer.map(|answer| answer.levels),
            manual_upgrade: answer.is_some_and(|answer| answer.manual_upgrade),
            round_trip_ms: recent.filter(|_| !own).map(|probe| millis(probe.round_trip())),
            clock_offset_ms: recent
                .map(|probe| probe.clock.ms_at(now()).saturating_sub(reference_ms)),
            disk_free_bytes: disk.map(|disk| disk.available),
            disk_size_bytes: disk.map(|disk| disk.total),
            state_differs: self.divergence.differs(id),
            halted: answer.is_some_and(|answer| answer.halted),
            fault: report.map_or_else(silent, |report| report.fault.clone()),
            sync_ms: report.map(|report| millis(report.usual_sync)),
            broken_links: view.broken_links(id).map(ReplicaId).collect(),
            saturated_links: self.saturated_links(id).into_iter().map(ReplicaId).collect(),
            went_back: recent.is_none() && self.pool.incarnations().is_rejected(id),
            ..MemberStatus::default()
        }
    }
}

/// Returns the status before consensus has reported anything.
pub(crate) fn initial_status(identity: &Identity, incarnation: u64) -> watch::Sender<Status> {
    watch::Sender::new(Status {
        cluster_id: identity.cluster_id.clone(),
        replica_id: ReplicaId(identity.replica_id),
        incarnation,
        ..Status::default()
    })
}

/// Logs that this replica's clock has become wrong or right, or that the cluster time has stopped or
/// resumed following the clocks.
fn log_clock_change(before: &Status, now: &Status) {
    let wrong_ms = |status: &Status| status.wrong_clock_ms(status.replica_id);
    match (wrong_ms(before), wrong_ms(now), now.time_state) {
        (None, Some(offset_ms), _) => tracing::warn!(
            offset_ms,
            "clock differs from the clocks of the other replicas; not ready until it is corrected"
        ),
        (Some(_), None, TimeState::Confirmed) => tracing::info!("clock correct again"),
        _ => {}
    }
    match (before.time_state, now.time_state) {
        (before, now) if before == now => {}
        (_, TimeState::Unconfirmed) => tracing::warn!(
            time = %now.time,
            "clocks disagree or have jumped, so the cluster time does not follow them; correct \
             the clock, or confirm it with `cluster reset-time`"
        ),
        (_, TimeState::Ahead) => tracing::warn!(
            time = %now.time,
            "cluster time is ahead of the clocks; if they are right, run `cluster reset-time`"
        ),
        (TimeState::Unconfirmed | TimeState::Ahead, TimeState::Confirmed) => {
            tracing::info!("cluster time follows the clocks again");
        }
        (_, TimeState::Unknown | TimeState::Confirmed) => {}
    }
}

fn role_of(state: ServerState) -> Role {
    match state {
        ServerState::Learner => Role::Learner,
        ServerState::Follower | ServerState::Shutdown => Role::Follower,
        ServerState::Candidate => Role::Candidate,
        ServerState::Leader => Role::Leader,
    }
}

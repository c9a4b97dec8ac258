//! Reports damage and automatic repairs to operators, in the audit log and as alarms. The repairs
//! themselves are made by the consensus layer.

use std::time::Duration;

use hydrascale_findings::{Finding, FindingCode};
use hydrascale_proto::state::v1 as pb;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_raft::{Repair, RepairKind};
use hydrascale_runtime::timers::ticks;
use hydrascale_state::{AUDIT_REPAIR_ACTION, AUDIT_TRIM_ACTION, State};
use hydrascale_types::Timestamp;
use tokio::task::JoinSet;

use super::alarms::Alarm;
use crate::audit::event::AuditEvent;
use crate::handle::Cluster;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Time for which a repair counts for an alarm.
const ALARM_DURATION: Duration = Duration::from_secs(24 * 3600);
/// Number of rejoins of one replica in that time that raise an alarm.
const REPEATED: usize = 3;
/// Time within which a leader records a repair.
const RECORDED_WITHIN_MS: i64 = 60_000;

/// Start of the subject of the alarm about a damaged store.
const DAMAGE_ALARM: &str = "store of replica ";
const SECRET_ALARM: &str = "rejoin secret";
const REPEATED_ALARM: &str = "repeated repairs";

/// Starts the tasks that report this replica's damage and, on the leader, all repairs.
pub fn spawn_repair_reports(cluster: Cluster, tasks: &mut JoinSet<()>) {
    let leader = cluster.clone();
    tasks.spawn(async move { leader.while_leading("repairs", || follow_repairs(&leader)).await });
    tasks.spawn(async move {
        let mut ticks = ticks(CHECK_INTERVAL);
        loop {
            ticks.tick().await;
            let damage = cluster.damage_alarm();
            if damage.is_some()
                || cluster.state().alarms().any(|(alarm, _)| alarm.starts_with(DAMAGE_ALARM))
            {
                cluster.set_replica_alarm(DAMAGE_ALARM, damage.as_ref()).await;
            }
        }
    });
}

async fn follow_repairs(cluster: &Cluster) {
    let mut ticks = ticks(CHECK_INTERVAL);
    // Number of the newest repair that is known to be in the audit log.
    let mut recorded = 0;
    loop {
        ticks.tick().await;
        cluster.report_repairs(&mut recorded).await;
    }
}

impl Cluster {
    fn damage_alarm(&self) -> Option<Alarm> {
        let damage = self.inner.consensus.damage()?;
        let problem = format!("damaged, so its next start may fail: {damage}");
        Some(Alarm::new(FindingCode::StoreDamaged, &problem))
    }

    /// Returns a warning about this replica's damage while no alarm shows it, as without a quorum.
    pub(crate) fn unrecorded_damage(&self, state: &State) -> Option<Finding> {
        let alarm = self.damage_alarm()?;
        let subject = format!("{DAMAGE_ALARM}{}", self.replica_id());
        state.alarms().all(|(raised, _)| raised != subject).then(|| alarm.into_finding(&subject))
    }

    async fn report_repairs(&self, recorded: &mut u64) {
        let repairs = self.inner.consensus.repairs();
        for repair in &repairs {
            if repair.number <= *recorded {
                continue;
            }
            let entry = event(repair).entry(self.replica_id(), None);
            if !is_recorded(&self.state(), repair, &entry) {
                let op = Op::RecordAudit(pb::RecordAudit { entries: vec![entry] });
                if self.propose(op).await.is_err() {
                    return;
                }
            }
            *recorded = repair.number;
        }
        for (subject, alarm) in alarms(&repairs, self.now()) {
            match alarm {
                Some(alarm) => self.raise_alarm(subject, &alarm).await,
                None => self.clear_alarm(subject).await,
            }
        }
    }
}

fn event(repair: &Repair) -> AuditEvent {
    let Repair { number, replica, name, with, .. } = repair;
    let step = match repair.kind {
        RepairKind::Rejoin => format!("damaged, rejoins as replica {with}"),
        RepairKind::RejoinWithSecret => format!("rejoins with the secret as replica {with}"),
        RepairKind::Takeover => format!("dead, spare {with} takes its vote"),
    };
    AuditEvent {
        actor: "automatic repair".to_owned(),
        source: None,
        action: AUDIT_REPAIR_ACTION.to_owned(),
        target: format!("replica {replica} ({name}): {step} (repair {number})"),
    }
}

/// Returns true if the audit log has the entry of a repair, or may have deleted it since.
fn is_recorded(state: &State, repair: &Repair, entry: &pb::AuditEntry) -> bool {
    let due_ms = repair.begun_at.unix_ms().saturating_add(RECORDED_WITHIN_MS);
    state.audit_log().before(u64::MAX).any(|record| {
        record.entry.as_ref().is_some_and(|recorded| {
            (recorded.action == entry.action && recorded.target == entry.target)
                || (recorded.action == AUDIT_TRIM_ACTION && record.at_ms > due_ms)
        })
    })
}

/// Returns the subjects of the alarms about repairs, with those that are due.
fn alarms(repairs: &[Repair], now: Timestamp) -> [(&'static str, Option<Alarm>); 2] {
    let rejoins = || {
        let recent =
            repairs.iter().filter(|repair| now.saturating_since(repair.begun_at) < ALARM_DURATION);
        recent.filter(|repair| repair.kind != RepairKind::Takeover)
    };
    let uses = || rejoins().filter(|repair| repair.kind == RepairKind::RejoinWithSecret);
    let secret = uses().next_back().map(|last| {
        let problem = format!(
            "used by {} at {} (uses within a day: {})",
            last.name,
            last.begun_at,
            uses().count()
        );
        Alarm::new(FindingCode::RejoinSecretUsed, &problem).with_remedy(&format!(
            "unless that replica lost its data, run `cluster remove {}` and replace the secret. \
             This alarm is cleared after a day",
            last.with
        ))
    });
    let counts = rejoins()
        .map(|repair| (rejoins().filter(|other| other.name == repair.name).count(), &repair.name));
    let repeated = counts.max().filter(|(count, _)| *count >= REPEATED).map(|(count, name)| {
        let problem = format!("replica {name} has rejoined {count} times within a day");
        Alarm::new(FindingCode::RepeatedRepairs, &problem)
    });
    [(SECRET_ALARM, secret), (REPEATED_ALARM, repeated)]
}

#[cfg(test)]
mod tests {
    use hydrascale_types::ReplicaId;

    use super::*;
    use crate::LocalControl;

    const START: Timestamp = Timestamp::from_unix_ms(1_700_000_000_000);

    fn repair(number: u64, kind: RepairKind) -> Repair {
        Repair {
            number,
            kind,
            replica: ReplicaId(number),
            name: "b".to_owned(),
            with: ReplicaId(number + 1),
            begun_at: START,
        }
    }

    #[test]
    fn a_use_of_the_secret_and_a_third_rejoin_raise_alarms_for_a_day() {
        let kinds = [
            RepairKind::Rejoin,
            RepairKind::Takeover,
            RepairKind::RejoinWithSecret,
            RepairKind::Rejoin,
        ];
        let repairs: Vec<Repair> =
            (1..).zip(kinds).map(|(number, kind)| repair(number, kind)).collect();
        let raised =
            |count: usize, now| alarms(&repairs[..count], now).map(|(_, text)| text.is_some());
        assert_eq!(raised(2, START), [false, false]);
        assert_eq!(raised(3, START), [true, false]);
        assert_eq!(raised(4, START), [true, true]);
        assert_eq!(raised(4, START.saturating_add(ALARM_DURATION)), [false, false]);
    }

    #[tokio::test]
    async fn a_repair_that_two_leaders_record_is_in_the_audit_log_once() {
        let control = LocalControl::new(START);
        let repair = repair(7, RepairKind::Rejoin);
        for leader in [ReplicaId(1), ReplicaId(2)] {
            let cluster = control.handle(leader);
            let entry = event(&repair).entry(leader, None);
            let entries = vec![entry.clone()];
            cluster.propose(Op::RecordAudit(pb::RecordAudit { entries })).await.unwrap();
            assert!(is_recorded(&cluster.state(), &repair, &entry));
            assert_eq!(cluster.state().audit_log().after(0).count(), 1);
        }
    }
}

//! Warnings about the hosts of the replicas: faults, states that differ, clocks, links and disks.

use hydrascale_findings::{Finding, FindingCode};
use hydrascale_raft::{MemberStatus, Status, TimeState, broken_link};
use hydrascale_types::ReplicaId;

/// Offset of a clock, in milliseconds, from which an operator should check its time service.
const CLOCK_OFFSET_WARNING_MS: u64 = 2000;

/// Returns the warnings, the most urgent first.
pub(crate) fn warnings(status: &Status) -> Vec<Finding> {
    let checks = [
        state,
        fault,
        link,
        dir,
        conflict,
        clock,
        round_trip,
        saturated_link,
        slow_link,
        slow_disk,
        disk,
    ];
    let of_members = checks.into_iter().flat_map(|check| {
        let members = status.members.iter();
        members.filter_map(move |member| check(status, member))
    });
    let halted = status.halted.iter().map(|reason| {
        Finding::of_replicas(FindingCode::ReplicaHalted, &[status.replica_id], reason)
    });
    halted.chain(time(status)).chain(of_members).collect()
}

/// Returns a warning if no voter in the preferred zone can lead. Without a quorum no zone has one.
pub(super) fn leader_zone(status: &Status, in_maintenance: &[ReplicaId]) -> Option<Finding> {
    let zone = status.preferred_leader_zone.as_ref().filter(|_| status.quorum)?;
    let can_lead = |member: &MemberStatus| {
        member.voter && member.fault.is_none() && !in_maintenance.contains(&member.id)
    };
    (!status.preferred_members().any(can_lead)).then(|| {
        let problem =
            format!("the preferred leader zone {zone} has no healthy voter and is ignored");
        Finding::new(FindingCode::LeaderZoneUnavailable, format!("zone {zone}"), problem)
    })
}

fn time(status: &Status) -> Option<Finding> {
    let time = status.time;
    match status.time_state {
        TimeState::Unknown | TimeState::Confirmed => None,
        TimeState::Unconfirmed => {
            let problem = format!(
                "the replicas' clocks disagree or have jumped, so the cluster time ({time}) does \
                 not follow them"
            );
            Some(Finding::new(FindingCode::ClusterTimeUnconfirmed, "cluster", problem))
        }
        TimeState::Ahead => {
            let problem = format!(
                "the cluster time ({time}) is ahead of the clocks of the replicas, so keys \
                 expire early"
            );
            Some(Finding::new(FindingCode::ClusterTimeAhead, "cluster", problem))
        }
    }
}

fn state(status: &Status, member: &MemberStatus) -> Option<Finding> {
    let MemberStatus { id, name, .. } = member;
    if status.halted.is_some() {
        // The reason for which this replica halted describes the difference.
        None
    } else if member.halted {
        let problem = format!(
            "the state of replica {id} ({name}) differs from the majority's state, so it has \
             stopped serving"
        );
        let remedy = format!("keep a copy of its data directory, then run `cluster replace {id}`");
        Some(Finding::of_replicas(FindingCode::ReplicaHalted, &[*id], problem).with_remedy(remedy))
    } else {
        member.state_differs.then(|| {
            let problem = format!(
                "the state of replica {id} ({name}) differs from the state of replica {}",
                status.replica_id
            );
            Finding::of_replicas(FindingCode::StateDiffers, &[*id], problem)
        })
    }
}

/// A member that does not respond is shown as such, and counts as dead later.
fn fault(_: &Status, member: &MemberStatus) -> Option<Finding> {
    let MemberStatus { id, name, .. } = member;
    let is_known = member.sync_ms.is_some() && !member.halted;
    let fault = member.fault.as_ref().filter(|_| is_known)?;
    let problem = format!("replica {id} ({name}) is not ready: {fault}");
    Some(Finding::of_replicas(FindingCode::ReplicaNotReady, &[*id], problem))
}

fn link(status: &Status, member: &MemberStatus) -> Option<Finding> {
    let MemberStatus { id, name, .. } = member;
    let mut links = member.broken_links.iter().map(|to| broken_link(id.0, to.0));
    let faults = || status.members.iter().filter_map(|other| other.fault.as_ref());
    let link = links.find(|link| faults().all(|fault| fault != link))?;
    let problem = format!("replica {id} ({name}): {link}");
    Some(Finding::of_replicas(FindingCode::LinkBroken, &[*id], problem))
}

fn saturated_link(_: &Status, member: &MemberStatus) -> Option<Finding> {
    let MemberStatus { id, name, saturated_links, .. } = member;
    let targets: Vec<String> =
        saturated_links.iter().map(|to| format!("to replica {to}")).collect();
    (!targets.is_empty()).then(|| {
        let problem = format!(
            "the link from replica {id} ({name}) {} is too slow for the rate of changes",
            targets.join(" and ")
        );
        Finding::of_replicas(FindingCode::LinkSaturated, &[*id], problem)
    })
}

/// Lost packets delay large messages, but hardly the shortest round trip.
fn slow_link(status: &Status, member: &MemberStatus) -> Option<Finding> {
    let MemberStatus { id, name, .. } = member;
    let limit_ms = member.round_trip_ms?.saturating_mul(2).saturating_add(status.slow_ms);
    let ms = member.link_ms.filter(|ms| *ms > limit_ms)?;
    let problem = format!(
        "the link from replica {} to replica {id} ({name}) is slow: large messages take {ms} \
         ms",
        status.replica_id
    );
    Some(Finding::of_replicas(FindingCode::LinkSlow, &[*id], problem))
}

fn slow_disk(status: &Status, member: &MemberStatus) -> Option<Finding> {
    let MemberStatus { id, name, .. } = member;
    let ms = member.sync_ms.filter(|ms| *ms > status.slow_ms)?;
    let problem = format!("the disk of replica {id} ({name}) is slow: a sync takes {ms} ms");
    Some(Finding::of_replicas(FindingCode::DiskSlow, &[*id], problem))
}

fn dir(_: &Status, member: &MemberStatus) -> Option<Finding> {
    let MemberStatus { id, name, .. } = member;
    member.went_back.then(|| {
        let problem = format!(
            "the data directory of replica {id} ({name}) went back in time, so the replica \
             is rejected"
        );
        let remedy = format!("run `cluster replace {id}`");
        Finding::of_replicas(FindingCode::DataRolledBack, &[*id], problem).with_remedy(remedy)
    })
}

fn conflict(_: &Status, member: &MemberStatus) -> Option<Finding> {
    let MemberStatus { id, name, .. } = member;
    let conflict = member.conflict.as_ref()?;
    let problem = format!("replica {id} ({name}) {conflict}");
    Some(Finding::of_replicas(FindingCode::ReplicaIdentityConflict, &[*id], problem))
}

fn clock(status: &Status, member: &MemberStatus) -> Option<Finding> {
    let MemberStatus { id, name, .. } = member;
    let is_off = |ms: &i64| ms.unsigned_abs() > CLOCK_OFFSET_WARNING_MS;
    // Without a comparison, the offset contains the time for which this replica was stopped. A single
    // replica cannot know if its clock or the cluster time is wrong.
    if status.time_state != TimeState::Confirmed && status.members.len() == 1 {
        return None;
    }
    let offset_ms = member
        .clock_offset_ms
        .filter(is_off)
        .filter(|_| status.time_state != TimeState::Unknown)?;
    // Without a majority, it is not known whether the clock or the cluster time is wrong.
    let effect = if status.time_state == TimeState::Unconfirmed && offset_ms > 0 {
        " of the cluster time: if this clock is right, keys expire late by that much"
    } else if status.wrong_clock_ms(*id).is_some() {
        ", so the replica is not ready"
    } else {
        ""
    };
    let problem =
        format!("the clock of replica {id} ({name}) is {}{effect}", describe_offset(offset_ms));
    Some(Finding::of_replicas(FindingCode::ClockOffset, &[*id], problem))
}

/// Returns an offset of a clock as text, such as `3 h behind`.
pub fn describe_offset(offset_ms: i64) -> String {
    let direction = if offset_ms < 0 { "behind" } else { "ahead" };
    let ms = offset_ms.unsigned_abs();
    let units = [(86_400_000, "days"), (3_600_000, "h"), (60_000, "min")];
    let unit = units.into_iter().find(|(length, _)| ms / length >= 2);
    let (length, unit) = unit.unwrap_or((1000, "s"));
    let count = ms.saturating_add(length / 2) / length;
    format!("{count} {unit} {direction}")
}

fn round_trip(status: &Status, member: &MemberStatus) -> Option<Finding> {
    let MemberStatus { id, name, .. } = member;
    let limit_ms = status.round_trip_limit_ms;
    let ms = member.round_trip_ms.filter(|ms| *ms > limit_ms)?;
    let problem = format!(
        "the round trip to replica {id} ({name}) takes {ms} ms, more than the limit of \
         {limit_ms} ms"
    );
    Some(Finding::of_replicas(FindingCode::RoundTripHigh, &[*id], problem))
}

fn disk(status: &Status, member: &MemberStatus) -> Option<Finding> {
    let MemberStatus { id, name, .. } = member;
    let space = member.disk().filter(|space| space.is_scarce())?;
    let effect = match status.is_short_of_space() {
        true => ", and no voter has free space: new nodes, users and pre-auth keys are refused",
        false => "",
    };
    let problem = format!("the disk of replica {id} ({name}) is nearly full ({space}){effect}");
    Some(Finding::of_replicas(FindingCode::DiskNearlyFull, &[*id], problem))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warnings_of(change: impl FnOnce(&mut MemberStatus)) -> Vec<Finding> {
        let mut member = MemberStatus {
            id: ReplicaId(2),
            name: "b".to_owned(),
            clock_offset_ms: Some(-1500),
            round_trip_ms: Some(170),
            disk_free_bytes: Some(3 << 30),
            disk_size_bytes: Some(100 << 30),
            ..MemberStatus::default()
        };
        change(&mut member);
        warnings(&Status {
            time_state: TimeState::Confirmed,
            round_trip_limit_ms: 250,
            members: vec![member],
            ..Status::default()
        })
    }

    #[test]
    fn a_preferred_zone_without_a_healthy_voter_has_a_warning() {
        let warning = |change: fn(&mut MemberStatus)| {
            let zone = Some("west".to_owned());
            let mut member = MemberStatus { voter: true, zone: zone.clone(), ..Default::default() };
            change(&mut member);
            let members = vec![member];
            let status =
                Status { quorum: true, preferred_leader_zone: zone, members, ..Status::default() };
            leader_zone(&status, &[ReplicaId(7)]).map(|finding| finding.problem)
        };
        assert_eq!(warning(|_| {}), None);
        for problem in [
            warning(|member| member.zone = None),
            warning(|member| member.voter = false),
            warning(|member| member.fault = Some("no sync".to_owned())),
            warning(|member| member.id = ReplicaId(7)),
        ] {
            assert!(problem.unwrap().contains("zone west has no healthy voter"));
        }
    }

    #[test]
    fn without_a_majority_a_later_clock_is_not_blamed_and_late_expiries_are_named() {
        let member = |clock_offset_ms| MemberStatus {
            clock_offset_ms: Some(clock_offset_ms),
            ..MemberStatus::default()
        };
        let warnings = warnings(&Status {
            time_state: TimeState::Unconfirmed,
            members: vec![member(0), member(30_000)],
            ..Status::default()
        });
        let expected = "30 s ahead of the cluster time: if this clock is right, keys expire late";
        assert!(warnings[1].problem.contains(expected), "{warnings:?}");
    }

    #[test]
    fn each_fault_of_a_host_has_one_warning_that_names_its_replica() {
        assert!(warnings_of(|_| {}).is_empty());
        let cases = [
            ("3 s ahead; check", warnings_of(|member| member.clock_offset_ms = Some(3000))),
            ("60 s behind, so", warnings_of(|member| member.clock_offset_ms = Some(-60_000))),
            ("300 ms", warnings_of(|member| member.round_trip_ms = Some(300))),
            ("1024 MiB of", warnings_of(|member| member.disk_free_bytes = Some(1 << 30))),
            ("differs", warnings_of(|member| member.state_differs = true)),
            ("stopped serving", warnings_of(|member| member.halted = true)),
            (
                "keeps its name",
                warnings_of(|member| member.conflict = Some("keeps its name".into())),
            ),
            (
                "not ready: no sync",
                warnings_of(|member| {
                    (member.fault, member.sync_ms) = (Some("no sync".into()), Some(0))
                }),
            ),
            (
                "to replica 3 is down",
                warnings_of(|member| member.broken_links = vec![ReplicaId(3)]),
            ),
            (
                "messages take 400 ms",
                warnings_of(|member| (member.link_ms, member.round_trip_ms) = (Some(400), Some(1))),
            ),
            (
                "to replica 3 is too slow",
                warnings_of(|member| member.saturated_links = vec![ReplicaId(3)]),
            ),
            ("sync takes 150 ms", warnings_of(|member| member.sync_ms = Some(150))),
            ("went back", warnings_of(|member| member.went_back = true)),
        ];
        for (text, warnings) in cases {
            let is_right = |finding: &Finding| {
                finding.to_string().contains(text)
                    && finding.problem.contains("replica 2 (b)")
                    && finding.replicas == [ReplicaId(2)]
            };
            assert!(matches!(&warnings[..], [one] if is_right(one)), "{warnings:?}");
        }
    }
}

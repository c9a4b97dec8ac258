//! `cluster status`: the state of the cluster in a few lines, and a table of its members.

use anyhow::ensure;
use hydrascale_api_types::cluster::{
    ClusterReport, LayoutStatus, MemberReport, TailnetUsage, UpgradePhase,
};
use hydrascale_api_types::readable::format_size;
use hydrascale_types::ReplicaId;

use super::{follow, keys, members, upgrade};
use crate::commands::status::StatusArgs;
use crate::context::Context;
use crate::table::{Cell, Table, or_empty};
use crate::time;

pub(super) async fn status(args: StatusArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let report = follow::status(context).await?;
    let table = member_table(&report).render(context.out.table_style());
    let mut text = format!("{}\n{table}", headline(&report));
    if let Some((id, reason)) = leader(&report).zip(report.status.leader_reason.as_ref()) {
        text.push_str(&format!("\nLeader {}: {reason}", name_of(&report, id)));
    }
    text.push_str(&keys::sealing_line(&report));
    text.push_str(&keys::certificate_lines(&report));
    text.extend(report.layout.as_ref().map(layout_line));
    if report.upgrade.phase != UpgradePhase::Finished {
        text.push('\n');
        text.push_str(&upgrade::describe(&report.upgrade));
    }
    for TailnetUsage { resource, tailnet, usage } in &report.busiest_tailnets {
        text.push_str(&format!("\nBusiest tailnet by {resource}: {tailnet} ({usage})"));
    }
    for notice in &report.notices {
        text.push_str("\nNotice: ");
        text.push_str(notice);
    }
    if !report.overridden_keys.is_empty() {
        text.push_str("\nNotice: set through the API instead of the file: ");
        text.push_str(&report.overridden_keys.join(", "));
    }
    for finding in &report.findings {
        let severity = finding.severity.label();
        let code = finding.code.name();
        text.push_str(&format!("\n{severity}: {finding} [{code}]"));
    }
    context.out.result(&text, &report)?;
    ensure!(
        report.status.quorum,
        "replica {} has no quorum: start the replicas that are not reachable, and see the warnings",
        name_of(&report, report.status.replica_id)
    );
    args.check(&report.findings)
}

/// Returns the name of a replica; its id if it is not a member.
fn name_of(report: &ClusterReport, id: ReplicaId) -> String {
    let name = report.member(id).map(|member| member.status.name.clone());
    name.filter(|name| !name.is_empty()).unwrap_or_else(|| id.to_string())
}

/// A replica remembers a lost leader until the next election, which needs a quorum.
fn leader(report: &ClusterReport) -> Option<ReplicaId> {
    report.status.leader.filter(|_| report.status.quorum)
}

fn headline(report: &ClusterReport) -> String {
    let status = &report.status;
    let leader = match leader(report) {
        Some(leader) => format!("leader {}", name_of(report, leader)),
        None => format!("NO LEADER for {} s", status.leaderless_ms / 1000),
    };
    let health = match status.tolerated_failures {
        _ if report.member(status.replica_id).is_none() => {
            "NOT A MEMBER: the cluster has not admitted this replica yet".to_owned()
        }
        _ if !status.quorum => {
            "NO QUORUM: too few voters are available to accept writes".to_owned()
        }
        0 => "accepts writes, tolerates no failure".to_owned(),
        1 => "accepts writes, tolerates 1 failure".to_owned(),
        count => format!("accepts writes, tolerates {count} failures"),
    };
    let own = status.members.iter().find(|member| member.status.id == status.replica_id);
    let own = match own.is_some_and(|member| member.status.fault.is_some()) && status.quorum {
        true => "; THIS REPLICA IS NOT READY",
        false => "",
    };
    let change = match status.joint {
        true => "; membership change in progress",
        false => "",
    };
    format!(
        "Cluster {}, status of replica {}: {leader}, term {}, applied {} of {}, feature level {}; \
         {health}{own}{change}",
        status.cluster_id,
        name_of(report, status.replica_id),
        status.term,
        status.applied_index,
        status.committed_index,
        or_empty(status.feature_level),
    )
}

fn layout_line(layout: &LayoutStatus) -> String {
    let (name, host) = match layout.kind.as_str() {
        LayoutStatus::FLOATING_ADDRESS => {
            (format!("floating address {}", or_empty(layout.address.as_ref())), "a host")
        }
        LayoutStatus::SEPARATE_BALANCER => {
            ("separate load balancer".to_owned(), "its host or a replica's")
        }
        LayoutStatus::DNS_ONLY => ("DNS only".to_owned(), "a host"),
        other => (other.to_owned(), "a host"),
    };
    let delay = match layout.bound_seconds {
        Some(seconds) => format!("get revocations within {seconds} s"),
        None => {
            format!(
                "may miss revocations for many minutes, because {}",
                or_empty(layout.cause.as_ref())
            )
        }
    };
    format!("\nLayout: {name}; if {host} dies, clients {delay}")
}

fn member_table(report: &ClusterReport) -> Table {
    let mut table = Table::new(&[
        "ID",
        "Name",
        "Address",
        "Role",
        "Reachable",
        "Lag",
        "Last contact",
        "Round trip",
        "Clock",
        "Disk free",
        "Clients",
        "Drained",
        "Version",
        "Feature levels",
    ]);
    table.wide_only(&["Last contact", "Round trip", "Clock", "Feature levels"]);
    for member in &report.status.members {
        let status = &member.status;
        let announced = member.announced.as_ref();
        let contact = status.last_contact_ms.map(|ms| format!("{} ago", time::age(ms)));
        let version = announced.map(|announced| announced.version.clone());
        let drained = if member.is_drained() { "yes" } else { "" };
        table.row([
            status.id.to_string().into(),
            name(member).into(),
            status.addr.clone().into(),
            role(report, member).into(),
            Cell::status(if status.reachable { "yes" } else { "no" }, status.reachable),
            or_empty(members::lag(report, member)).into(),
            contact.unwrap_or_default().into(),
            or_empty(status.round_trip_ms.map(|ms| format!("{ms} ms"))).into(),
            or_empty(status.clock_offset_ms.map(seconds)).into(),
            or_empty(status.disk_free_bytes.map(format_size)).into(),
            or_empty(announced.map(|announced| announced.streams)).into(),
            drained.into(),
            version.unwrap_or_default().into(),
            upgrade::format_levels(status.feature_levels).into(),
        ]);
    }
    table
}

fn name(member: &MemberReport) -> String {
    match &member.status.zone {
        Some(zone) => format!("{} ({zone})", member.status.name),
        None => member.status.name.clone(),
    }
}

fn role(report: &ClusterReport, member: &MemberReport) -> String {
    let status = &member.status;
    let role = if status.voter { "voter" } else { "learner" };
    if status.halted {
        format!("{role}, halted")
    } else if status.fault.is_some() && status.sync_ms.is_some() && status.voter {
        format!("{role}, not ready")
    } else if status.leaving {
        format!("{role}, leaving")
    } else if status.voter && status.non_voting {
        "voter, to be demoted".to_owned()
    } else if leader(report) == Some(status.id) {
        "leader".to_owned()
    } else if status.voter {
        role.to_owned()
    } else if let Some(replaced) = status.replaces {
        format!("learner, replaces {}", name_of(report, replaced))
    } else if status.spare {
        "spare".to_owned()
    } else if status.non_voting {
        "non-voting".to_owned()
    } else {
        role.to_owned()
    }
}

/// Formats an offset with its sign, rounded towards zero to a tenth of a second.
fn seconds(offset_ms: i64) -> String {
    format!("{:+.1} s", (offset_ms / 100) as f64 / 10.0)
}

//! Cluster report for operators: the consensus status, joined with the data that the replicas have
//! announced.

pub(crate) mod alarms;
pub(crate) mod busiest;
pub(crate) mod config;
pub(crate) mod health;
pub(crate) mod history;
pub(crate) mod inventories;
pub(crate) mod join_settings;
mod layout;
pub(crate) mod repairs;
pub(crate) mod reviews;
pub(crate) mod rights;
mod shields;
pub(crate) mod stored;

use hydrascale_api_types::cluster::{AnnouncedStatus, ClusterReport, MemberReport};
use hydrascale_config::ProviderConfig;
use hydrascale_findings::{Finding, FindingCode};
use hydrascale_policy::attribute_warning;
use hydrascale_raft::{Levels, MemberStatus, Status, sealed_under};
use hydrascale_state::settings::Setting;
use hydrascale_state::{AttributeKind, State};
use hydrascale_tailnets::Tailnets;
use hydrascale_types::{ReplicaId, Timestamp};

use self::alarms::alarm_findings;
use self::config::Configs;
use super::handle::Cluster;
use crate::lifecycle::members::replicas_in_maintenance;
use crate::lifecycle::restart::pending_outages;
use crate::lifecycle::stopping::count_home_nodes;
use crate::lifecycle::upgrade::{add_obstacles, hold_level, upgrade_status};

/// Maximum number of warnings about names of nodes; the next ones appear when these are renamed.
const NAME_WARNINGS_MAX: usize = 10;
/// First capability version that accepts a pinned certificate of a relay: Tailscale 1.82.
const PINNED_RELAY_CAPVER: u16 = 115;

impl Cluster {
    /// Returns [`Self::status`] with the data announced by the replicas and with warnings for
    /// operators.
    pub fn report(&self) -> ClusterReport {
        let status = self.status();
        let tailnets = self.tailnets();
        let state = tailnets.first();
        let own = self.own_config().get();
        let stored = |member: &MemberStatus| {
            let config = state.replica(member.id)?.config.as_ref()?;
            Some((member.id, config))
        };
        let mut configs = Configs(status.members.iter().filter_map(stored).collect());
        configs.0.insert(self.replica_id(), &own);
        let mut urgent = self.inner.replica.conflicts.warnings();
        if let Some(reason) = self.inner.consensus.not_admitted() {
            let problem = format!("this replica is not a member of the cluster yet: {reason}");
            urgent.push(Finding::of_replicas(
                FindingCode::ReplicaNotAdmitted,
                &[self.replica_id()],
                problem,
            ));
        }
        let mut report = report(status, &tailnets, urgent);
        report.add_findings(self.acme_warnings(state));
        report.add_findings(refused_clients(state, self.now()));
        report.add_findings(rights::warnings(state, self.now()));
        report.add_findings(reviews::review_warnings(state, self.now()));
        report.add_findings(inventories::inventory_warnings(state, self.now()));
        report.add_findings(self.drill_warning());
        let in_the_way = rights::upgrade_warnings(&tailnets, self.now());
        let is_level_held = !in_the_way.is_empty();
        report.add_findings(in_the_way);
        // Replicas announce this finding whatever the key expiry is, because the API can change it.
        let is_undecided =
            state.node_expiry().is_some() && state.setting_source(Setting::ExpirySsoOnly).is_none();
        let applies =
            |finding: &Finding| finding.code != FindingCode::OidcExpiryAmbiguous || is_undecided;
        report.add_findings(configs.warnings().into_iter().filter(applies));
        if let Some(row) = state.stored_provider()
            && let Ok(provider) = ProviderConfig::from_stored(&row.settings, "")
        {
            report.add_findings(provider.lasting_access());
        }
        report.add_findings(self.unrecorded_damage(state));
        if let Some(in_force) = &state.file_settings() {
            let keeps_expiry = self.undecided().get().keeps_expiry;
            report.add_findings(configs.not_in_force(in_force, keeps_expiry));
        }
        report.add_findings(self.relay_warnings().get().iter().cloned());
        let outages = pending_outages(&report, state, self.inner.consensus.running_repair());
        add_obstacles(&mut report.upgrade, outages);
        if is_level_held {
            hold_level(&mut report.upgrade);
        }
        report.busiest_tailnets = self.busiest_tailnets();
        report.tls_certificate_expiry = *self.tls_certificate_expiry().get();
        report.layout = Option::clone(&self.layout().get()).map(|own| layout::of(own, &report));
        report.notices = configs.notices();
        report.notices.extend(self.join_notices());
        report.with_names()
    }
}

/// Returns a report with `findings`, followed by those that the status and the state show.
fn report(status: Status, tailnets: &Tailnets, mut findings: Vec<Finding>) -> ClusterReport {
    let state = tailnets.first();
    findings.extend(health::warnings(&status));
    findings.extend(health::leader_zone(&status, &replicas_in_maintenance(state)));
    let status = status.map_members(|member| report_member(member, tailnets));
    findings.extend(differing_versions(&status.members));
    findings.extend(status.members.iter().filter_map(dead_member));
    findings.extend(failing_routers(state));
    findings.extend(shields::warnings(state));
    findings.extend(duplicated_nodes(state));
    findings.extend(moved_regions(state));
    findings.extend(nested_domain(state));
    findings.extend(users_outside_scim(state));
    findings.extend(alarm_findings(state));
    let full = tailnets.iter().filter_map(|tailnet| stored::storage_warning(tailnet));
    findings.extend(full.take(NAME_WARNINGS_MAX));
    findings.extend(stored::key_scopes_warning(state));
    findings.extend(reserved_names(state));
    findings.extend(ineffective_attributes(state));
    findings.extend(nodes_without_relays(state));
    findings.extend(sealing(&status, state));
    let mut report = ClusterReport {
        upgrade: upgrade_status(&status),
        overridden_keys: state.overridden_keys().into_iter().map(str::to_owned).collect(),
        status,
        ..ClusterReport::default()
    };
    report.add_findings(findings);
    report
}

/// Returns a warning that names the first of the routers that fail their probes.
fn failing_routers(state: &State) -> Option<Finding> {
    let nodes = state.failing_routers().filter_map(|id| state.node(id));
    let names: Vec<String> = nodes
        .map(|node| format!("{} ({})", node.given_name, node.id))
        .take(NAME_WARNINGS_MAX)
        .collect();
    (!names.is_empty()).then(|| {
        let problem = format!(
            "subnet routers that do not answer probes: {}, {} in total",
            names.join(", "),
            state.failing_routers().count()
        );
        Finding::new(FindingCode::RouterFailing, "subnet routers", problem)
    })
}

/// Returns a warning that names the clients that were refused as too old.
fn refused_clients(state: &State, now: Timestamp) -> Option<Finding> {
    let names = state
        .refused_clients(now)
        .map(|client| {
            let unknown = if client.has_credential { "" } else { ", unauthenticated" };
            let (name, version, source) = (&client.name, &client.version, &client.source);
            format!("{name} ({version}, from {source}{unknown})")
        })
        .collect::<Vec<_>>()
        .join(", ");
    (!names.is_empty()).then(|| {
        let problem = format!("clients refused as too old in the last day: {names}");
        Finding::new(FindingCode::ClientTooOld, "clients", problem)
    })
}

/// Returns warnings for nodes with whose keys several clients run.
fn duplicated_nodes(state: &State) -> impl Iterator<Item = Finding> {
    let warnings = state.duplicated_nodes().map(|node| {
        let problem = format!(
            "node {} ({}) runs on several devices, which peers cannot reach reliably",
            node.id, node.given_name
        );
        Finding::new(FindingCode::NodeDuplicated, format!("node {}", node.id), problem)
    });
    warnings.take(NAME_WARNINGS_MAX)
}

/// Returns a warning if SCIM is in use and has no link to some users. Imported users count until
/// they log in at a provider without SCIM: the state does not know their provider before.
fn users_outside_scim(state: &State) -> Option<Finding> {
    let directories = state.scim().iter().map(|(_, directory)| directory);
    let (used, unused): (Vec<_>, Vec<_>) =
        directories.partition(|directory| directory.users().next().is_some());
    used.first()?;
    let linked_user = |id: &str| {
        used.iter().filter_map(|directory| directory.login(id)).map(|login| login.user_id).max()
    };
    let is_outside = |id: &str| match linked_user(id) {
        Some(link) => link == 0,
        None => !id.is_empty() && unused.iter().all(|directory| directory.login(id).is_none()),
    };
    let mut users =
        state.users().filter(|user| !user.is_suspended() && is_outside(&user.provider_id));
    let first = users.next()?.id;
    let count = users.count() + 1;
    let problem = format!("SCIM cannot deactivate {count} of the users, such as user {first}");
    Some(Finding::new(FindingCode::ScimUsersUnlinked, "users", problem))
}

/// Returns a warning for each outside region that has the id of a replica's region.
fn moved_regions(state: &State) -> impl Iterator<Item = Finding> {
    let ids = state.outside_region_ids().into_iter();
    ids.filter(|(written, id)| written != id).map(|(written, id)| {
        let problem = format!(
            "region {written} in derp.urls or derp.paths has the same ID as a replica's region, \
             so clients see it as region {id}"
        );
        let remedy = format!("change its ID to {id} in that DERP map");
        Finding::new(FindingCode::DerpRegionRenumbered, format!("region {written}"), problem)
            .with_remedy(remedy)
    })
}

/// Returns a warning if the configuration has moved the first base domain into or over another one.
fn nested_domain(state: &State) -> Option<Finding> {
    let other = state.additional_tailnets().overlapping(state.base_domain())?;
    let problem = format!(
        "dns.base_domain overlaps {}, the base domain of the tailnet {}, so one tailnet can get \
         certificates for names of the other",
        other.base_domain, other.name
    );
    Some(Finding::new(FindingCode::BaseDomainOverlap, "dns.base_domain", problem))
}

fn report_member(mut status: MemberStatus, tailnets: &Tailnets) -> MemberReport {
    // Levels announced at its last start, unless this replica has newer ones from an answer.
    let announced_levels = || {
        let (min, max) = tailnets.first().replica(status.id)?.levels;
        Some(Levels { min, max })
    };
    status.feature_levels = status.feature_levels.or_else(announced_levels);
    MemberReport { announced: announced(tailnets, status.id), status }
}

/// Returns a warning if the secrets are not sealed under the key that the key files select.
fn sealing(status: &Status<MemberReport>, state: &State) -> Option<Finding> {
    let outdated = |problem: &str| Finding::new(FindingCode::SealingOutdated, "cluster", problem);
    let noise_key = state.noise_private_key().map(sealed_under);
    if noise_key.is_some_and(|key| key != status.sealing_key) {
        return Some(outdated("only some of the secrets are sealed under the current key"));
    }
    let mut known = status.members.iter().filter_map(|member| member.status.sealing_keys.as_ref());
    let first = known.next()?;
    if known.any(|keys| keys != first) {
        let problem = "replicas have different sealing keys";
        return Some(Finding::new(FindingCode::SealingKeysDiffer, "cluster", problem));
    }
    let wanted = first.first()?;
    match &status.sealing_key {
        Some(key) if key == wanted => None,
        Some(key) => Some(outdated(&format!(
            "the secrets are sealed under key {key}, but the first key of the key files is \
             {wanted}"
        ))),
        None => Some(outdated("the secrets are not sealed although key files are configured")),
    }
}

/// Returns warnings for attributes without an effect that were set for single nodes.
fn ineffective_attributes(state: &State) -> impl Iterator<Item = Finding> {
    let warnings = state.nodes().flat_map(|node| {
        let attributes = node.attributes.of_kind(AttributeKind::Capability);
        attributes.filter_map(|(name, values)| {
            let id = node.id;
            let warning = attribute_warning(name, values.get(0).is_some())?;
            let problem = format!("node {id}: {warning}");
            let remedy = format!("see `nodes attributes list -i {id}`");
            Some(
                Finding::new(FindingCode::NodeAttributeIneffective, format!("node {id}"), problem)
                    .with_remedy(remedy),
            )
        })
    });
    warnings.take(NAME_WARNINGS_MAX)
}

/// Returns warnings for nodes that got their names before these were reserved.
fn reserved_names(state: &State) -> impl Iterator<Item = Finding> {
    let warnings = state.nodes().filter_map(|node| {
        let (id, name) = (node.id, &node.given_name);
        let reason = state.reserved_because(name)?;
        let problem = format!("node {id} has the reserved name {name:?}: {reason}");
        let remedy = format!("run `nodes rename -i {id} NAME`");
        Some(
            Finding::new(FindingCode::NodeNameReserved, format!("node {id}"), problem)
                .with_remedy(remedy),
        )
    });
    warnings.take(NAME_WARNINGS_MAX)
}

/// Returns a warning if online nodes cannot accept a relay's self-signed certificate.
fn nodes_without_relays(state: &State) -> Option<Finding> {
    let mut relays = state.replicas().filter_map(|replica| replica.relay.as_ref());
    relays.find(|relay| relay.cert_name.starts_with("sha256-raw:"))?;
    let mut online = state.nodes().filter(|node| state.is_online(node.id));
    let node =
        online.find(|node| node.capver < PINNED_RELAY_CAPVER || node.hostinfo.is_rust_client)?;
    let problem = format!(
        "clients before Tailscale 1.82 and the Rust client, such as node {} ({}), cannot use \
         relays with a self-signed certificate",
        node.id, node.given_name
    );
    Some(Finding::new(FindingCode::RelayCertificateUnsupported, "clients", problem))
}

/// Returns a warning for a member that was declared dead.
fn dead_member(member: &MemberReport) -> Option<Finding> {
    let MemberStatus { id, name, .. } = &member.status;
    let has_other_warning = member.status.went_back || member.status.sync_ms.is_some();
    (member.is_dead() && !has_other_warning).then(|| {
        let problem = format!("replica {id} ({name}) is considered dead");
        let remedy =
            format!("restart it, or replace it with a new one using `cluster replace {id}`");
        Finding::of_replicas(FindingCode::ReplicaDead, &[*id], problem).with_remedy(remedy)
    })
}

fn announced(tailnets: &Tailnets, id: ReplicaId) -> Option<AnnouncedStatus> {
    let replica = tailnets.first().replica(id)?;
    Some(AnnouncedStatus {
        version: replica.version.clone(),
        region_id: replica.region_id,
        streams: count_streams(tailnets, id),
        home_node_count: replica.region_id.map_or(0, |region| count_home_nodes(tailnets, region)),
        drained: replica.drained_since.is_some(),
        dead: replica.down_since.is_some(),
    })
}

/// Counts the nodes whose newest map stream runs on a replica.
pub(super) fn count_streams(tailnets: &Tailnets, id: ReplicaId) -> usize {
    let incarnation = tailnets.first().replica(id).map(|replica| replica.incarnation);
    tailnets
        .iter()
        .flat_map(|state| state.map_streams())
        .filter(|stream| stream.replica == id && Some(stream.incarnation) == incarnation)
        .filter(|stream| stream.closed_at.is_none())
        .count()
}

/// Returns a warning with each member's version if the versions differ.
fn differing_versions(members: &[MemberReport]) -> Option<Finding> {
    let announced = |member: &MemberReport| Some(member.announced.as_ref()?.version.clone());
    let mut values = members.iter().filter_map(announced);
    let first = values.next()?;
    if values.all(|value| value == first) {
        return None;
    }
    let each: Vec<String> = members
        .iter()
        .filter_map(|member| {
            let value = announced(member)?;
            Some(format!("{} has {value}", member.status.name))
        })
        .collect();
    let problem = format!("replicas run different versions ({})", each.join(", "));
    Some(Finding::new(FindingCode::VersionsDiffer, "cluster", problem))
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1 as pb;
    use hydrascale_proto::state::v1::command::Op;
    use hydrascale_raft::KeyId;

    use super::*;
    use crate::testing::{Start as _, Tailnet, op};

    fn status() -> Status {
        let member = |id: u64| MemberStatus {
            id: ReplicaId(id),
            name: format!("r{id}"),
            ..Default::default()
        };
        Status { members: vec![member(1), member(2), member(3)], ..Default::default() }
    }

    fn up(replica_id: u64, version: &str) -> Op {
        Op::ReplicaUp(pb::ReplicaUp {
            replica_id,
            incarnation: 1,
            name: format!("r{replica_id}"),
            version: version.to_owned(),
            level_min: 1,
            level_max: 1,
            ..pb::ReplicaUp::default()
        })
    }

    #[tokio::test]
    async fn replicas_with_another_version_are_named_until_the_upgrade_is_finished() {
        let (cluster, _control) = Tailnet::builder().start().await;
        cluster.ok(up(2, "one")).await;
        cluster.ok(up(3, "one")).await;
        cluster.ok(up(1, "one")).await;
        assert_eq!(report(status(), &cluster.tailnets(), Vec::new()).warnings, [""; 0]);

        cluster.ok(up(2, "two")).await;
        let seen = report(status(), &cluster.tailnets(), Vec::new());
        let [warning] = &seen.warnings[..] else {
            panic!("{:?}", seen.warnings);
        };
        assert!(warning.contains("(r1 has one, r2 has two, r3 has one)"), "{warning}");

        cluster.ok(up(1, "two")).await;
        cluster.ok(up(3, "two")).await;
        assert_eq!(report(status(), &cluster.tailnets(), Vec::new()).findings, []);
    }

    #[tokio::test]
    async fn an_unreachable_replica_does_not_count_as_having_other_sealing_keys() {
        let (cluster, _control) = Tailnet::builder().start().await;
        let key: KeyId = serde_json::from_value("a".repeat(16).into()).unwrap();
        let mut status = status();
        for (index, member) in status.members.iter_mut().enumerate() {
            member.sealing_keys = (index == 2).then(|| vec![key]);
        }
        let warnings = report(status, &cluster.tailnets(), Vec::new()).warnings;
        assert!(!warnings.concat().contains("different sealing keys"), "{warnings:?}");
    }

    #[tokio::test]
    async fn a_seal_that_is_not_what_the_files_say_is_named() {
        let (cluster, _control) = Tailnet::builder().start().await;
        let warning = |in_use: Option<&str>, files: [&[&str]; 3]| {
            let mut status = status();
            let key =
                |digit: &str| -> KeyId { serde_json::from_value(digit.repeat(16).into()).unwrap() };
            status.sealing_key = in_use.map(key);
            for (member, keys) in status.members.iter_mut().zip(files) {
                member.sealing_keys = Some(keys.iter().copied().map(key).collect());
            }
            let warnings = report(status, &cluster.tailnets(), Vec::new()).warnings;
            warnings.first().cloned().unwrap_or_default()
        };
        assert_eq!(warning(None, [&[], &[], &[]]), "");
        let unsealed = warning(None, [&["a"], &["a"], &["a"]]);
        assert!(unsealed.contains("not sealed"), "{unsealed}");
        let different = warning(None, [&["a"], &["b", "a"], &["a"]]);
        assert!(different.contains("different sealing keys"), "{different}");
        // The Noise key of this tailnet is not sealed.
        let torn = warning(Some("a"), [&["a"], &["a"], &["a"]]);
        assert!(torn.contains("some of the secrets"), "{torn}");
    }

    #[tokio::test]
    async fn a_setting_without_effect_that_costs_access_is_in_the_status_of_its_replica() {
        let (cluster, _control) = Tailnet::builder().start().await;
        cluster.own_config().replace(pb::ConfigSummary {
            findings: vec![pb::ConfigFinding {
                code: FindingCode::ConfigUnusable.name().to_owned(),
                problem: "oidc.issuer: no effect".to_owned(),
                remedy: "fix it".to_owned(),
            }],
            ..Default::default()
        });
        let expected = "replica local: oidc.issuer: no effect; fix it".to_owned();
        assert!(cluster.report().warnings.contains(&expected));
    }

    #[tokio::test]
    async fn a_dead_replica_is_named_with_what_to_do() {
        let (cluster, _control) = Tailnet::builder().start().await;
        cluster.ok(up(2, "")).await;
        cluster.ok(op::replica_down(2, 1)).await;
        let seen = report(status(), &cluster.tailnets(), Vec::new());
        let dead = seen
            .warnings
            .iter()
            .find(|text| text.contains("is considered dead"))
            .map(String::as_str)
            .unwrap_or_default();
        assert!(dead.contains("`cluster replace 2`"), "{:?}", seen.warnings);
    }
}

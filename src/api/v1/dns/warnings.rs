//! Warnings about DNS settings that have no effect.

use hydrascale_cluster::Cluster;
use hydrascale_findings::{Finding, FindingCode};
use hydrascale_netmap::dns::{DnsConfig, DnsSettings, configured_records};
use hydrascale_policy::ParsedPolicy;
use hydrascale_state::{ALIAS, AliasTarget, SERVICE_PREFIX, State};
use hydrascale_types::tailcfg::DnsRecord;

/// Maximum number of warnings of one kind; the next ones appear when these are fixed.
const WARNINGS_MAX: usize = 10;

/// Returns the warnings for the status.
pub(crate) async fn warnings(cluster: &Cluster) -> Vec<Finding> {
    let state = &cluster.state();
    let profiles = profile_warnings(state, cluster.policy(state)).await;
    let aliases = state.dns_aliases().filter_map(|alias| alias_warning(state, alias));
    aliases.take(WARNINGS_MAX).chain(profiles).collect()
}

/// Returns a notice if some clients cannot resolve a record with the settings in effect.
pub(crate) fn record_notice(config: &DnsConfig, state: &State) -> Option<String> {
    let configured = configured_records(config, state);
    let records = state.added_dns_records().iter().chain(&configured);
    DnsSettings::of(config, state)
        .unrouted_record(&config.base_domain, records.map(|record| record.name.as_str()))
}

/// Returns the warnings about profiles. Without profiles, the policy is not parsed.
pub(crate) async fn profile_warnings(
    state: &State,
    parsing: impl Future<Output = ParsedPolicy>,
) -> Vec<Finding> {
    if state.dns_profiles().is_empty() {
        return Vec::new();
    }
    let policy = Box::pin(parsing).await;
    let profiles = state.dns_profiles().iter();
    let warnings = profiles.filter_map(|profile| profile_warning(state, &policy, &profile.target));
    warnings.take(WARNINGS_MAX).collect()
}

/// Returns a warning if the group or the tag of a profile does not exist.
pub(super) fn profile_warning(
    state: &State,
    policy: &ParsedPolicy,
    target: &str,
) -> Option<Finding> {
    let has_tag = || state.nodes().any(|node| node.tags.iter().any(|tag| tag == target));
    let (cause, advice) = if policy.has_group_or_tag(target) || has_tag() {
        return None;
    } else if target.starts_with("tag:") {
        ("the tag is not defined", "add it to tagOwners in the policy")
    } else if target.contains('@') {
        ("no user has this group from an identity provider", "check the name")
    } else {
        ("there is no such group", "add it to groups in the policy")
    };
    let problem = format!("the DNS profile of {target} has no effect, because {cause}");
    let remedy = format!("{advice}, or delete the profile");
    Some(
        Finding::new(FindingCode::DnsProfileUnused, format!("DNS profile {target}"), problem)
            .with_remedy(remedy),
    )
}

/// Returns a warning if a record is an alias whose value is the name of no node or service.
pub(super) fn alias_warning(state: &State, record: &DnsRecord) -> Option<Finding> {
    let DnsRecord { name, value, .. } =
        Some(record).filter(|candidate| candidate.r#type == ALIAS)?;
    let (place, removal) = match state.added_dns_records().contains(record) {
        true => ("", "delete the record".to_owned()),
        false => (" in the configured records", "change the record".to_owned()),
    };
    let (symptom, remedy) = match state.alias_target(value) {
        Some(AliasTarget::Node(node)) if node.given_name != *value => (
            format!("points to node {}, which is no longer called {value}", node.id),
            format!("change its value to {}", node.given_name),
        ),
        Some(AliasTarget::Node(_) | AliasTarget::Service(_)) => return None,
        None if value.starts_with(SERVICE_PREFIX) => (
            format!("does not resolve, because there is no {value}"),
            format!("create it, or {removal}"),
        ),
        None if value.contains('.') => (
            format!("does not resolve, because {value} is not the name of a node or a service"),
            removal,
        ),
        None => (
            format!("does not resolve, because no node is called {value}"),
            format!("give a node this name, or {removal}"),
        ),
    };
    let problem = format!("the DNS alias {name}{place} {symptom}");
    Some(
        Finding::new(FindingCode::DnsAliasStale, format!("DNS alias {name}"), problem)
            .with_remedy(remedy),
    )
}

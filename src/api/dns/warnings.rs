//! Warnings about DNS settings that have no effect.

use hydrascale_policy::ParsedPolicy;
use hydrascale_state::{ALIAS, AliasTarget, SERVICE_PREFIX, State};
use hydrascale_types::tailcfg::DnsRecord;

use crate::call::Call;

/// Maximum number of warnings of one kind; the next ones appear when these are mended.
const WARNINGS_MAX: usize = 10;

/// Returns the warnings for the status.
pub(crate) async fn warnings(call: &Call) -> Vec<String> {
    let state = &call.newest_state();
    let profiles = profile_warnings(call, state).await;
    let aliases = state.dns_aliases().filter_map(|it| alias_warning(state, it));
    aliases.take(WARNINGS_MAX).chain(profiles).collect()
}

/// Returns the warnings about profiles.
pub(crate) async fn profile_warnings(call: &Call, state: &State) -> Vec<String> {
    if state.dns_profiles().is_empty() {
        return Vec::new();
    }
    let policy = call.policy(state).await;
    let profiles = state.dns_profiles().iter();
    let warnings = profiles.filter_map(|it| profile_warning(state, &policy, &it.target));
    warnings.take(WARNINGS_MAX).collect()
}

/// Returns a warning if the group or the tag of a profile does not exist.
pub(super) fn profile_warning(
    state: &State,
    policy: &ParsedPolicy,
    target: &str,
) -> Option<String> {
    let has_tag = || state.nodes().any(|node| node.tags.iter().any(|it| it == target));
    let cause = if policy.has_group_or_tag(target) || has_tag() {
        return None;
    } else if target.starts_with("tag:") {
        "no node has this tag: add it to tagOwners in the policy"
    } else if target.contains('@') {
        "no user has this group from an identity provider: check the name"
    } else {
        "there is no such group: add it to groups in the policy"
    };
    Some(format!(
        "the DNS profile of {target} has no effect, because {cause}, or run `dns profiles delete \
         {target}`"
    ))
}

/// Returns a warning if a record is an alias whose value is the name of no node or service.
pub(super) fn alias_warning(state: &State, record: &DnsRecord) -> Option<String> {
    let DnsRecord { name, value, .. } = Some(record).filter(|it| it.r#type == ALIAS)?;
    let (place, removal) = match state.added_dns_records().contains(record) {
        true => ("", format!("run `dns delete {name} {value}`")),
        false => (" in the configured records", "change the record".to_owned()),
    };
    let problem = match state.alias_target(value) {
        Some(AliasTarget::Node(node)) if node.given_name != *value => format!(
            "leads to node {}, which is no longer called {value}: write {} as its value",
            node.id, node.given_name
        ),
        Some(AliasTarget::Node(_) | AliasTarget::Service(_)) => return None,
        None if value.starts_with(SERVICE_PREFIX) => {
            format!("does not resolve, because there is no {value}: create it, or {removal}")
        }
        None if value.contains('.') => format!(
            "does not resolve, because {value} is not the name of a node or a service: {removal}"
        ),
        None => format!(
            "does not resolve, because no node is called {value}: run `nodes rename -i ID {value}`, \
             or {removal}"
        ),
    };
    Some(format!("the DNS alias {name}{place} {problem}"))
}

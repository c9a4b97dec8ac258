//! Warnings about DNS settings that have no effect.

use hydrascale_state::{ALIAS, AliasTarget, SERVICE_PREFIX, State};
use hydrascale_types::tailcfg::DnsRecord;

/// Maximum number of warnings of one kind; the next ones appear when these are mended.
const WARNINGS_MAX: usize = 10;

/// Returns the warnings for the status.
pub(crate) fn warnings(state: &State) -> Vec<String> {
    let aliases = state
        .dns_aliases()
        .filter_map(|it| alias_warning(state, it));
    aliases.take(WARNINGS_MAX).collect()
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

//! Names in a question: those of the policy, and those that clients resolve by MagicDNS.

use std::collections::BTreeSet;

use hydrascale_netmap::NodeContext;
use hydrascale_netmap::dns::{DnsSettings, extra_records, node_by_name, service_by_name};
use hydrascale_policy::explain::{Endpoint, ExplainErrorReason, Rulebook};
use hydrascale_state::{AliasTarget, normal_domain};

/// Maximum number of users that an error lists.
const NAMES_MAX: usize = 10;

/// Returns the ends that a name stands for; at least one.
pub(super) fn resolve(
    context: NodeContext<'_>,
    rulebook: &mut Rulebook<'_>,
    name: &str,
) -> Result<Vec<Endpoint>, ExplainErrorReason> {
    let known = rulebook.resolve(name);
    if !matches!(known, Err(ExplainErrorReason::Unknown(_) | ExplainErrorReason::Format(_))) {
        return known;
    }
    let mut ends = Vec::new();
    for target in search(context, name) {
        ends.extend(rulebook.resolve(&target)?);
    }
    if !ends.is_empty() {
        return Ok(ends);
    }
    by_display_name(context, name)?.map_or(known, |user| rulebook.resolve(&user))
}

/// Returns the name in the policy of the only user with this display name.
fn by_display_name(
    context: NodeContext<'_>,
    text: &str,
) -> Result<Option<String>, ExplainErrorReason> {
    let wanted = text.to_lowercase();
    let users = context.input.state.users();
    let found = Vec::from_iter(users.filter(|user| user.display_name.to_lowercase() == wanted));
    let mut names = Vec::from_iter(found.iter().map(|user| match user.login_name() {
        name if name.contains('@') => name,
        name => format!("{name}@"),
    }));
    if names.len() > 1 {
        names.truncate(NAMES_MAX);
        let remedies = names.join(", ");
        return Err(ExplainErrorReason::Ambiguous { name: text.to_owned(), remedies });
    }
    Ok(names.pop())
}

/// Returns true if a client resolves the name only with Tailscale's DNS.
pub fn needs_tailscale_dns(context: NodeContext<'_>, name: &str) -> bool {
    !search(context, name).is_empty()
}

/// Returns the targets of a name as it is, or else below the first search domain that has it.
pub(super) fn search(context: NodeContext<'_>, text: &str) -> BTreeSet<String> {
    let name = normal_domain(text);
    let config = &context.config.dns;
    let settings = DnsSettings::of(config, &context.input.state);
    let domains = std::iter::once(&config.base_domain).chain(settings.search_domains.iter());
    let longer = domains.map(|domain| format!("{name}.{}", normal_domain(domain)));
    let names = std::iter::once(name.clone()).chain(longer);
    let mut found = names.map(|name| targets(context, &name));
    found.find(|matches| !matches.is_empty()).unwrap_or_default()
}

/// Returns the nodes as `id:ID`, the names of the services, and the addresses of the records that have
/// a full name.
fn targets(context: NodeContext<'_>, name: &str) -> BTreeSet<String> {
    let config = &context.config.dns;
    let state = &context.input.state;
    if let Some(node) = node_by_name(state, name, &config.base_domain) {
        return [format!("id:{}", node.id)].into();
    }
    if let Some(service) = service_by_name(state, name, &config.base_domain) {
        return [service.name.clone()].into();
    }
    let records = extra_records(config, state).into_iter().filter(|record| record.name == name);
    let aliases = state.dns_aliases().filter(|alias| alias.name == name);
    let aliased = aliases.filter_map(|alias| match state.alias_target(&alias.value)? {
        AliasTarget::Node(node) => Some(format!("id:{}", node.id)),
        AliasTarget::Service(service) => Some(service.name.clone()),
    });
    records.map(|record| record.value).chain(aliased).collect()
}

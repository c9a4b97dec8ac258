//! Groups in the configuration that the provider spells differently. Pure.

use hydrascale_config::ProviderConfig;
use hydrascale_state::{State, provider_group};

/// Returns cause and remedy if `roles` or `allowed_groups` lack their effect on these groups of an
/// account, as the provider sends them.
pub(super) fn problem_of_account(config: &ProviderConfig, sent: &[String]) -> Option<String> {
    let mut missing = configured(config).filter(|(_, wanted)| !sent.contains(wanted));
    missing
        .find_map(|(key, wanted)| misspelled(config, key, wanted, sent.iter().map(String::as_str)))
}

/// Like [`problem_of_account`], for the groups that no user of the provider has.
pub(super) fn problem_of_users(config: &ProviderConfig, state: &State) -> Option<String> {
    configured(config).next()?;
    let users = || state.users().filter(|user| config.has_user(user) && !user.imported);
    users().next()?;
    if users().all(|user| user.groups.is_empty()) {
        return without_groups(config);
    }
    let suffix = provider_group("", &config.name);
    let sent =
        || users().flat_map(|user| &user.groups).filter_map(|group| group.strip_suffix(&suffix));
    let mut missing = configured(config).filter(|(_, wanted)| {
        let group = provider_group(wanted, &config.name);
        !users().any(|user| user.groups.contains(&group))
    });
    missing.find_map(|(key, wanted)| misspelled(config, key, wanted, sent()))
}

/// Returns cause and remedy for a provider that sends no group, if the configuration has any.
pub(super) fn without_groups(config: &ProviderConfig) -> Option<String> {
    let (key, _) = configured(config).next()?;
    let block = config.block();
    Some(format!(
        "the provider sends no groups, so {block}.{key} matches no user; add the claim `{}` \
         to the client's tokens (in Keycloak, a Group Membership mapper), or set \
         {block}.claims.groups",
        config.claims.groups
    ))
}

/// Returns each group with its key.
fn configured(config: &ProviderConfig) -> impl Iterator<Item = (&'static str, &String)> {
    let with_role = config.roles.iter().flat_map(|(_, groups)| groups);
    let allowed = config.allowed_groups.iter().map(|group| ("allowed_groups", group));
    allowed.chain(with_role.map(|group| ("roles", group)))
}

fn misspelled<'a>(
    config: &ProviderConfig,
    key: &str,
    wanted: &str,
    mut sent: impl Iterator<Item = &'a str>,
) -> Option<String> {
    // An entry is not split at a comma: the parts of a real name could be other groups.
    let is_part =
        |group: &str| wanted.contains(',') && wanted.split(',').any(|part| part.trim() == group);
    let similar = sent
        .find(|group| is_path_of(group, wanted) || is_path_of(wanted, group) || is_part(group))?;
    if is_part(similar) {
        return Some(format!(
            "{}.{key} has {wanted:?} as one group, comma included, but the provider sends \
             {similar:?}; give each group its own entry, or its own --allowed-group",
            config.block()
        ));
    }
    Some(format!(
        "{}.{key} has the group {wanted:?}, but the provider sends {similar:?}; if that is the \
         same group, write it as it is sent",
        config.block()
    ))
}

/// Returns true if `path` is `name` in another case or with a leading slash, or if its last part is.
fn is_path_of(path: &str, name: &str) -> bool {
    let forms = [Some(path), path.strip_prefix('/'), path.rsplit('/').next()];
    forms.into_iter().flatten().any(|form| form.eq_ignore_ascii_case(name))
}

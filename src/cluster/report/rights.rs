//! Warnings about credentials, routes and names that break a rule on rights. Apply refuses to create
//! most of them, but keeps what an import, an older backup or an earlier setting has brought.

use std::collections::BTreeSet;

use hydrascale_findings::{Finding, FindingCode};
use hydrascale_proto::state::v1::{Interface, OauthClientRow};
use hydrascale_state::rights::Area::{AuthKeys, Devices, Routes, Services};
use hydrascale_state::rights::Rights;
use hydrascale_state::secret::SecretKind;
use hydrascale_state::{Entity, MaxLifetimes, Name, PreAuthKey, State, admits_strangers};
use hydrascale_tailnets::Tailnets;
use hydrascale_types::{Timestamp, UserId};

/// Maximum number of warnings of one kind, and of the entries in one warning.
const LISTED_MAX: usize = 10;

/// Returns the warnings for the status.
pub(crate) fn warnings(state: &State, now: Timestamp) -> Vec<Finding> {
    let max = state.settings().map(|settings| settings.max_lifetimes()).unwrap_or_default();
    // Keys are short-lived, and stop as an ordinary part of a suspension.
    let stopped = state.stopped_secrets(now).filter(|secret| {
        matches!(
            secret,
            Entity::Client(_) | Entity::Webhook(_) | Entity::Stream(_) | Entity::Inventory(_)
        )
    });
    stopped
        .take(LISTED_MAX)
        .map(|secret| stop_warning(state, &secret))
        .chain(exposure_warnings(state, now).map(|(_, warning)| warning).take(LISTED_MAX))
        .chain(retired_tag_warnings(state, now))
        .chain(route_conflicts(state))
        .chain(open_identities(state))
        .chain(lasting_keys(state, &max, now))
        .chain(old_secrets(state, &max, now))
        .chain(beyond_creators(state, now))
        .chain(nameless_users(state))
        .chain(namesakes(state))
        .collect()
}

/// Returns the warning about one of [`State::stopped_secrets`].
fn stop_warning(state: &State, secret: &Entity) -> Finding {
    let (problem, remedy) = state.describe_stop(secret);
    Finding::new(FindingCode::SecretStopped, secret.to_string(), problem).with_remedy(remedy)
}

/// Returns a warning for each secret that works although a user who has left knows it, with that user.
pub fn exposure_warnings(state: &State, now: Timestamp) -> impl Iterator<Item = (UserId, Finding)> {
    let working = state.exposed_secrets(now).filter(|(secret, _)| !state.exceeds_holder(secret));
    working.map(|(secret, user)| {
        let (problem, remedy) = state.describe_exposure(&secret, user);
        let finding = Finding::new(FindingCode::SecretExposed, secret.to_string(), problem);
        (user, finding.with_remedy(remedy))
    })
}

/// Returns a warning for each secret in use that keeps the feature level from rising.
pub(crate) fn upgrade_warnings(tailnets: &Tailnets, now: Timestamp) -> Vec<Finding> {
    let secrets = tailnets.secrets_stopped_by_upgrade(now).take(LISTED_MAX);
    let warnings = secrets.map(|(state, secret, reason)| {
        let name = state.name_of(&secret).unwrap_or_default();
        let tailnet = state.entry().map(|entry| entry.name.as_str());
        let place = tailnet.map(|name| format!(" of the tailnet {name}")).unwrap_or_default();
        let flag = tailnet.map(|name| format!(" --tailnet {name}")).unwrap_or_default();
        let problem = format!(
            "{name}{place} keeps all its rights although {reason}; the next feature level will \
             stop it"
        );
        let repair = if let Entity::Client(id) = &secret {
            format!("run `oauth-clients rotate {id}{flag}` and deploy the new secret")
        } else {
            "replace it with a new one".to_owned()
        };
        Finding::new(FindingCode::UpgradeStopsSecret, format!("{secret}{place}"), problem)
            .with_remedy(format!("{repair}, or accept that with `cluster upgrade finalize`"))
    });
    warnings.collect()
}

/// Joins the first entries and counts the others; `None` if there are none.
fn listed(mut entries: impl Iterator<Item = impl ToString>) -> Option<String> {
    let first = entries.by_ref().take(LISTED_MAX).map(|entry| entry.to_string());
    let first = Vec::from_iter(first).join(", ");
    (!first.is_empty()).then(|| match entries.count() {
        0 => first,
        more => format!("{first} and {more} more"),
    })
}

/// Returns a warning for each tag that has left `tagOwners` and that something still has.
pub fn retired_tag_warnings(state: &State, now: Timestamp) -> impl Iterator<Item = Finding> {
    // One pass finds the tags in use, so that the other retired tags cost nothing.
    let mut in_use = BTreeSet::new();
    if !state.retired_tags().is_empty() {
        let keys =
            state.pre_auth_keys().filter(|key| state.is_active(&Entity::AuthKey(key.id), now));
        in_use.extend(keys.flat_map(|key| &key.tags));
        in_use.extend(state.oauth_clients().flat_map(|client| &client.tags));
        in_use.extend(state.nodes().flat_map(|node| &node.tags));
    }
    let tags = state.retired_tags().iter().filter(move |tag| in_use.contains(tag));
    tags.take(LISTED_MAX).filter_map(move |tag| {
        let holders = state.entities_with_tag(tag);
        let holders = listed(holders.filter(|holder| state.is_active(holder, now)))?;
        let problem = format!(
            "{tag} was removed from tagOwners, so new nodes cannot use it, but these still have \
             it: {holders}"
        );
        Some(Finding::new(FindingCode::TagRetired, tag, problem))
    })
}

fn route_conflicts(state: &State) -> impl Iterator<Item = Finding> {
    state.route_conflicts().take(LISTED_MAX).map(|conflict| {
        let (route, router, address) = (conflict.route, conflict.router, conflict.address);
        let effect = match conflict.carries_others {
            true => "is not used for that address",
            false => "carries nothing",
        };
        let problem = format!(
            "the approved route {route} of node {router} contains {address}, the address of a \
             node or a service, and {effect}"
        );
        let remedy =
            format!("withdraw it with `nodes approve-routes -i {router}`, or change that address");
        Finding::new(FindingCode::RouteConflict, format!("node {router}"), problem)
            .with_remedy(remedy)
    })
}

fn open_identities(state: &State) -> impl Iterator<Item = Finding> {
    let warnings = state.oauth_clients().filter_map(|client| {
        let id = &client.id;
        let advice = admits_strangers(client.trust.as_ref()?)?;
        let problem =
            format!("federated identity {id} accepts tokens from outside your organization");
        let remedy = format!("{advice} (`federated-identities update -i {id}`)");
        Some(
            Finding::new(
                FindingCode::FederatedIdentityOpen,
                format!("federated identity {id}"),
                problem,
            )
            .with_remedy(remedy),
        )
    });
    warnings.take(LISTED_MAX)
}

fn creator(state: &State, entity: &Entity) -> Option<Entity> {
    state.creation(entity)?.creator.parse().ok()
}

/// Returns the interface through which a key was created, as far as its creator shows it.
fn interface(state: &State, key: &Entity) -> Interface {
    let creator = creator(state, key);
    let is_session = |id| state.api_key(id).is_some_and(|api_key| api_key.is_session);
    if matches!(creator, Some(Entity::Client(_))) {
        Interface::V2
    } else if matches!(creator, Some(Entity::ApiKey(id)) if is_session(id)) {
        Interface::Console
    } else {
        Interface::V1
    }
}

fn lasting_keys(state: &State, max: &MaxLifetimes, now: Timestamp) -> Option<Finding> {
    let auth_keys = state.pre_auth_keys().map(|key| {
        let kind = SecretKind::PreAuthKey;
        (Entity::AuthKey(key.id), kind, key.created_at, key.expires_at)
    });
    let api_keys = state.api_keys().filter(|key| !key.is_session).map(|key| {
        let kind = SecretKind::ApiKey;
        (Entity::ApiKey(key.id), kind, key.created_at, key.expires_at)
    });
    let keys = auth_keys.chain(api_keys).filter(|(key, ..)| state.is_active(key, now));
    let keys = listed(keys.filter_map(|(key, kind, start, end)| {
        let limits = [max.of_kind(kind), max.of_interface(interface(state, &key))];
        let (limit, setting) = limits.into_iter().flatten().min()?;
        let outlasts = end.is_none_or(|end| end.saturating_since(start) > limit);
        outlasts.then(|| format!("{key} ({setting})"))
    }))?;
    let problem = format!("keys that are valid for longer than their maximum lifetime: {keys}");
    Some(Finding::new(FindingCode::KeyLifetimeExceeded, "credentials", problem))
}

fn old_secrets(state: &State, max: &MaxLifetimes, now: Timestamp) -> Option<Finding> {
    let (limit, setting) = max.of_kind(SecretKind::OauthClient)?;
    let clients = state.oauth_clients().filter(|client| {
        let issued_at =
            Timestamp::from_unix_ms(client.rotated_at_ms.unwrap_or(client.created_at_ms));
        client.trust.is_none() && now.saturating_since(issued_at) >= limit
    });
    let ids = listed(clients.map(|client| &client.id))?;
    let problem = format!(
        "OAuth clients that cannot get tokens because their secrets are older than {setting}: \
         {ids}"
    );
    Some(Finding::new(FindingCode::ClientSecretExpired, "credentials", problem))
}

fn beyond_creators(state: &State, now: Timestamp) -> Option<Finding> {
    let clients = state
        .oauth_clients()
        .filter(|client| drops_tags(state, client))
        .map(|client| Entity::Client(client.id.clone()));
    let keys = state
        .pre_auth_keys()
        .filter(|key| gains_role(state, key))
        .map(|key| Entity::AuthKey(key.id));
    let all = listed(clients.chain(keys).filter(|entity| state.is_active(entity, now)))?;
    let problem = format!("credentials with more permissions than their creators: {all}");
    Some(Finding::new(FindingCode::CredentialExceedsCreator, "credentials", problem))
}

/// Returns true if a client is not limited to tags, although the client that created it is, and
/// changes nodes, keys or services.
fn drops_tags(state: &State, client: &OauthClientRow) -> bool {
    let rights = Rights::of_scopes(&client.scopes);
    let areas = [AuthKeys, Devices, Routes, Services];
    let changes_owned = areas.into_iter().any(|area| rights.covers(Rights::write(area)));
    let Some(Entity::Client(id)) = creator(state, &Entity::Client(client.id.clone())) else {
        return false;
    };
    let is_limited = |row: &OauthClientRow| {
        !row.tags.is_empty() && !Rights::of_scopes(&row.scopes).covers(Rights::ALL)
    };
    changes_owned && client.tags.is_empty() && state.oauth_client(&id).is_some_and(is_limited)
}

/// Returns true if a key joins nodes as a user whose role has rights that its creator's role lacks.
fn gains_role(state: &State, key: &PreAuthKey) -> bool {
    let rights = |user| Some(Rights::of_role(state.user(user)?.role));
    let given = key.user_id.filter(|_| !key.is_tagged()).and_then(rights);
    let own = state.person_of(&Entity::AuthKey(key.id)).and_then(rights);
    given.zip(own).is_some_and(|(given, own)| !own.covers(given))
}

/// Returns the warning about people who have logged in with the name or address of another user.
pub fn namesakes(state: &State) -> Option<Finding> {
    let users = state.users().filter(|user| !user.is_suspended());
    let pairs = listed(users.filter_map(|user| {
        let other = state.namesake(user)?;
        // Anybody can choose a name, so the reader must be able to tell which one has matched.
        let name = match other.email.eq_ignore_ascii_case(&user.claimed_email)
            && !other.email.is_empty()
        {
            true => &other.email,
            false => &other.name,
        };
        Some(format!("{} as {name}", Entity::User(user.id)))
    }))?;
    let problem = format!(
        "people who have logged in with the name or e-mail address of another user, and lack \
         that user's access: {pairs}"
    );
    Some(Finding::new(FindingCode::UserNameTaken, "users", problem))
}

fn nameless_users(state: &State) -> Option<Finding> {
    let is_reserved =
        |name: &str| !name.is_empty() && state.reservation(&Name::user(name)).is_some();
    let refused = state.users().filter(|user| {
        user.name.is_empty()
            && (is_reserved(&user.claimed_name) || is_reserved(&user.claimed_email))
    });
    let users = listed(refused.map(|user| Entity::User(user.id)))?;
    let problem = format!(
        "users of an identity provider who have no name, because it is reserved: \
         {users}"
    );
    Some(Finding::new(FindingCode::UserNameReserved, "users", problem))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use hydrascale_proto::state::v1;
    use hydrascale_state::testing::{Tailnet, auth_key, op};

    use super::*;

    #[test]
    fn a_long_list_is_cut_and_counted() {
        assert_eq!(listed(0..0), None);
        assert_eq!(listed(0..2).unwrap(), "0, 1");
        assert!(listed(0..13).unwrap().ends_with("8, 9 and 3 more"));
    }

    #[test]
    fn a_tailnet_that_keeps_the_rules_has_no_warning() {
        let tailnet = Tailnet::builder().user("alice").nodes(2).build();
        assert_eq!(warnings(&tailnet.state, tailnet.now), []);
    }

    #[track_caller]
    fn assert_warns(tailnet: &Tailnet, part: &str) {
        let all = warnings(&tailnet.state, tailnet.now);
        assert!(all.iter().any(|finding| finding.to_string().contains(part)), "{all:?}");
    }

    fn client() -> v1::CreateOauthClient {
        v1::CreateOauthClient {
            id: "0123456789ab".to_owned(),
            secret_hash: vec![1; 32].into(),
            scopes: vec!["dns".to_owned()],
            ..Default::default()
        }
    }

    /// Returns a tailnet in which the admin ann has the API key 1, and bob is another admin.
    fn with_admins() -> Tailnet {
        let builder = Tailnet::builder()
            .user("ann")
            .user("bob")
            .with(op::set_role(1, v1::UserRole::Admin))
            .with(op::set_role(2, v1::UserRole::Admin));
        builder.with(op::api_key(1, Some(1), &[])).build()
    }

    #[test]
    fn a_secret_that_an_offboarded_user_has_seen_is_named() {
        let mut tailnet = with_admins();
        tailnet.ok(op::with_key(1, client()));
        tailnet.ok(op::suspend(1, true));
        assert_warns(&tailnet, "`credentials take-over client:0123456789ab`");
    }

    #[test]
    fn a_key_for_a_higher_role_than_that_of_its_creator_is_named() {
        let mut tailnet = with_admins();
        tailnet.ok(op::with_key(1, auth_key("third", 2)));
        assert_eq!(beyond_creators(&tailnet.state, tailnet.now), None);
        tailnet.ok(op::set_role(1, v1::UserRole::ItAdmin));
        assert_warns(&tailnet, "creators: auth-key:3;");
    }

    #[test]
    fn a_retired_tag_is_named_only_while_something_has_it() {
        let policy = |tags: &[&str]| v1::SetPolicy {
            text: format!("{{}} // {tags:?}"),
            references: Some(v1::PolicyReferences {
                tags: tags.iter().map(|tag| (*tag).to_owned()).collect(),
                ..Default::default()
            }),
            ..Default::default()
        };
        let mut tailnet = Tailnet::builder().user("alice").nodes(1).build();
        tailnet.ok(policy(&["tag:a", "tag:b"]));
        tailnet.ok(op::set_tags(1, &["tag:a"]));
        tailnet.ok(policy(&[]));
        assert_eq!(retired_tag_warnings(&tailnet.state, tailnet.now).count(), 1);
        assert_warns(&tailnet, "still have it: node:1;");
    }

    #[test]
    fn a_client_secret_is_named_from_the_end_of_its_maximum_lifetime() {
        let tailnet = Tailnet::builder().with(client()).build();
        let max = MaxLifetimes {
            client_secret: Some(Duration::from_secs(60)),
            ..MaxLifetimes::default()
        };
        let later = Timestamp::from_unix_ms(tailnet.now.unix_ms() + 60_000);
        assert_eq!(old_secrets(&tailnet.state, &max, tailnet.now), None);
        assert!(old_secrets(&tailnet.state, &max, later).is_some());
    }

    #[test]
    fn a_key_from_before_a_lower_maximum_is_named_with_the_setting() {
        let tailnet = Tailnet::builder().user("alice").nodes(1).build();
        let max =
            MaxLifetimes { auth_key: Some(Duration::from_secs(1)), ..MaxLifetimes::default() };
        let warning = lasting_keys(&tailnet.state, &max, tailnet.now).unwrap();
        assert!(warning.problem.contains("auth-key:1 (max_lifetime.auth_key)"), "{warning}");
    }

    #[test]
    fn deleting_a_user_causes_no_warning_about_users_whose_provider_sends_no_name() {
        let mut tailnet = Tailnet::builder().user("ann").build();
        let references =
            v1::PolicyReferences { users: vec!["ann".to_owned()], ..Default::default() };
        tailnet.ok(v1::SetPolicy {
            text: "{}".to_owned(),
            references: Some(references),
            ..Default::default()
        });
        tailnet.ok(v1::DestroyUser { user_id: 1 });
        let login = |account: &str, name: &str| v1::SyncUser {
            provider_id: format!("https://idp.example/{account}"),
            email: format!("{account}@example.com"),
            name: name.to_owned(),
            ..Default::default()
        };
        tailnet.ok(login("bob", ""));
        assert_eq!(warnings(&tailnet.state, tailnet.now), []);
        tailnet.ok(login("eve", "ann"));
        assert_warns(&tailnet, "reserved: user:3;");
    }
}

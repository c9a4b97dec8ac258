//! Groups with the members that rules match, and the places of the policy that name them.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_proto::state::v1::AccessState;
use hydrascale_state::{State, User};
use hydrascale_types::{Timestamp, UserId};

use crate::document::Document;
use crate::engine::Engine;
use crate::selector::Selector;

/// A group of the policy or of an identity provider.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Group {
    /// Line of the definition; `None` for the group of an identity provider.
    pub line: Option<u32>,
    /// Members. A user can be listed once for each reason.
    pub members: Vec<Member>,
    /// Lines that name the group, each with its section.
    pub uses: BTreeSet<(u32, &'static str)>,
    /// Tags that the members own.
    pub tags: Vec<String>,
}

/// An entry among the members of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Name as the policy has it, or else the user's own.
    pub name: String,
    /// `None` if the name matches no user or several, and so has no effect.
    pub user: Option<UserId>,
    /// Reason for the membership.
    pub source: MemberSource,
}

/// Reason why a user is in a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberSource {
    /// The policy lists the user.
    Policy,
    /// The identity provider sends the group.
    Provider,
    /// An approved request or an invitation, which ends at this time.
    Request(Timestamp),
}

/// Returns the groups that identity providers have sent, by name.
pub fn provider_groups(state: &State) -> BTreeMap<String, Group> {
    let mut groups: BTreeMap<String, Group> = BTreeMap::new();
    for user in state.users() {
        for name in &user.groups {
            let group = groups.entry(format!("group:{name}")).or_default();
            group.members.push(member(user, MemberSource::Provider));
        }
    }
    groups
}

/// Returns all groups by name. `engine` must be the engine of `state`.
pub fn groups(engine: &Engine, state: &State) -> BTreeMap<String, Group> {
    let document = engine.document();
    let (names, users) = (&document.names, &engine.table.users);
    let mut groups = provider_groups(state);
    // A definition hides the provider's group with the same name.
    for (name, tokens) in &names.groups {
        let listed = tokens.iter().map(|token| Member {
            name: token.text.clone(),
            user: users.only_named(&token.text),
            source: MemberSource::Policy,
        });
        let temporary = users.of_temporary_group(name).flat_map(|user| {
            let active =
                user.access.iter().filter(|request| request.state() == AccessState::Active);
            active.filter(|request| request.group == *name).map(|request| {
                member(user, MemberSource::Request(Timestamp::from_unix_ms(request.until_ms)))
            })
        });
        let invited = users
            .of_temporary_group(name)
            .filter(|user| user.is_guest() && !user.has_ended())
            .map(|user| member(user, MemberSource::Request(user.ends_at().unwrap_or_default())));
        let line = names.group_lines.get(name).copied();
        let members = listed.chain(temporary).chain(invited).collect();
        groups.insert(name.clone(), Group { line, members, ..Group::default() });
    }
    for (section, located) in document.selectors_by_section() {
        if let Selector::Group(name) = &located.selector {
            groups.entry(name.clone()).or_default().uses.insert((located.at.line, section));
        }
    }
    for (tag, owners) in &names.tag_owners {
        for owner in owners {
            if let Selector::Group(name) = &owner.selector {
                groups.entry(name.clone()).or_default().tags.push(tag.clone());
            }
        }
    }
    for (name, place) in names_in_tests(document) {
        if let Some(group) = groups.get_mut(name) {
            group.uses.insert(place);
        }
    }
    groups
}

fn member(user: &User, source: MemberSource) -> Member {
    let name = if user.name.is_empty() { user.login_name() } else { user.name.clone() };
    Member { name, user: Some(user.id), source }
}

/// Returns the sources and destinations of all tests, with their places.
fn names_in_tests(document: &Document) -> impl Iterator<Item = (&str, (u32, &'static str))> {
    let tests = document.tests.iter().flat_map(|test| {
        let targets = test.accept.iter().chain(&test.deny);
        let hosts = targets.filter_map(|target| Some(target.rsplit_once(':')?.0));
        hosts.chain([test.src.as_str()]).map(|name| (name, (test.at.line, "tests")))
    });
    let logins = document.ssh_tests.iter().flat_map(|test| {
        let hosts = test.dst.iter().map(|host| host.text.as_str());
        hosts.chain([test.src.as_str()]).map(|name| (name, (test.at.line, "sshTests")))
    });
    tests.chain(logins)
}

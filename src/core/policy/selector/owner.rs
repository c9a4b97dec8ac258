//! Owners of nodes, and selectors that match them. Unlike `resolved_terms`, this module needs no
//! other nodes.

use hydrascale_state::{User, email_domain};

use super::{Autogroup, Selector};
use crate::document::Names;
use crate::node_table::policy_users::PolicyUsers;

/// Owner of a node.
#[derive(Clone, Copy, Debug)]
pub enum Owner<'a> {
    /// User or service account.
    User(&'a User),
    /// Tags; at least one.
    Tags(&'a [String]),
}

impl<'a> Owner<'a> {
    /// Returns the owner of a node that a user registers with these tags.
    pub const fn of(user: Option<&'a User>, tags: &'a [String]) -> Self {
        match user {
            Some(user) if tags.is_empty() => Self::User(user),
            Some(_) | None => Self::Tags(tags),
        }
    }

    /// Like [`Self::matches`], but also for the groups in which a user is for a limited time. Only
    /// netmaps use this: what lasts, such as a tag or an approved route, must not come from them.
    pub(crate) fn matches_now(
        self,
        selector: &Selector,
        names: &Names,
        users: &PolicyUsers,
    ) -> bool {
        let is_temporary = matches!((selector, self), (Selector::Group(name), Self::User(user))
            if user.temporary_groups().any(|group| group == name));
        let can_name =
            !self.is_guest() || matches!(selector, Selector::User(_) | Selector::Group(_));
        is_temporary || can_name && self.is_named(selector, names, users)
    }

    /// Returns true if a selector matches the nodes of this owner by ownership, not by address.
    /// A guest gets nothing that lasts, so no selector matches one here.
    pub(crate) fn matches(self, selector: &Selector, names: &Names, users: &PolicyUsers) -> bool {
        !self.is_guest() && self.is_named(selector, names, users)
    }

    /// Returns true for a guest, whom `*`, autogroups, domains and ranges do not include.
    pub(crate) const fn is_guest(self) -> bool {
        matches!(self, Self::User(user) if user.is_guest())
    }

    fn is_named(self, selector: &Selector, names: &Names, users: &PolicyUsers) -> bool {
        match (selector, self) {
            (Selector::User(token), Self::User(user)) => is_only_match(users, token, user),
            (Selector::Domain(wanted), Self::User(user)) => {
                email_domain(&user.email).is_some_and(|found| found == *wanted)
            }
            (Selector::Group(name), Self::User(user)) => {
                if let Some(group) = names.provider_group(name) {
                    return user.groups.contains(group);
                }
                let mut tokens = names.groups.get(name).into_iter().flatten();
                tokens.any(|token| is_only_match(users, &token.text, user))
            }
            (Selector::Tag(tag), Self::Tags(tags)) => tags.contains(tag),
            (Selector::Auto(autogroup), owner) => owner.is_in(*autogroup),
            (
                Selector::Any
                | Selector::User(_)
                | Selector::Domain(_)
                | Selector::Group(_)
                | Selector::Tag(_)
                | Selector::Service(_)
                | Selector::IpSet(_)
                | Selector::Host(_)
                | Selector::Prefix(_),
                Self::User(_) | Self::Tags(_),
            ) => false,
        }
    }

    fn is_in(self, autogroup: Autogroup) -> bool {
        match (autogroup, self) {
            (Autogroup::Member, Self::User(_)) | (Autogroup::Tagged, Self::Tags(_)) => true,
            (Autogroup::Role(role), Self::User(user)) => role.is_of(user),
            (
                Autogroup::Member
                | Autogroup::Tagged
                | Autogroup::Role(_)
                | Autogroup::SelfNodes
                | Autogroup::Internet
                | Autogroup::DangerAll
                | Autogroup::Nonroot
                | Autogroup::Shared,
                Self::User(_) | Self::Tags(_),
            ) => false,
        }
    }
}

/// Returns true if a name matches this user and no other.
fn is_only_match(users: &PolicyUsers, token: &str, user: &User) -> bool {
    let name = token.strip_suffix('@').unwrap_or(token);
    // Most names belong to other users: this test avoids a lookup.
    let is_own =
        user.provider_id == name || user.name == name || user.email.eq_ignore_ascii_case(name);
    is_own && users.only_named(token) == Some(user.id)
}

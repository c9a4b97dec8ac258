//! Matching of one owner against many lists of selectors.

use std::collections::BTreeMap;

use crate::document::Names;
use crate::node_table::policy_users::PolicyUsers;
use crate::selector::owner::Owner;
use crate::selector::{LocatedSelector, Selector};

/// Matcher that reads the members of each group once, however many lists name the group.
pub(super) struct OwnerMatcher<'a> {
    owner: Owner<'a>,
    names: &'a Names,
    users: &'a PolicyUsers,
    groups: BTreeMap<&'a str, bool>,
}

impl<'a> OwnerMatcher<'a> {
    pub(super) const fn new(owner: Owner<'a>, names: &'a Names, users: &'a PolicyUsers) -> Self {
        Self { owner, names, users, groups: BTreeMap::new() }
    }

    /// Returns true if one of the selectors names the owner.
    pub(super) fn is_in(&mut self, selectors: &'a [LocatedSelector]) -> bool {
        selectors.iter().any(|LocatedSelector { selector, .. }| {
            let matches = || self.owner.matches(selector, self.names, self.users);
            let Selector::Group(name) = selector else {
                return matches();
            };
            *self.groups.entry(name.as_str()).or_insert_with(matches)
        })
    }
}

//! Declarations of the groups for which users can ask.

use std::collections::BTreeSet;
use std::time::Duration;

use hydrascale_proto::state::v1::{
    DeleteRequestableGroup, OverridesRow, PutRequestableGroup, Refusal, RefusalCode,
    RequestableGroup,
};

use crate::apply::result::{OpResult, done, invalid, refuse};
use crate::apply::txn::Txn;
use crate::credentials::lifetimes::lifetime_text;
use crate::{User, names, reason};

/// Maximum number of requestable groups: each page of a member compares its user with all of them.
const GROUPS_MAX: usize = 256;
/// Maximum number of requesters, and of approvers, of a group. More people need a group of their own.
const SELECTORS_MAX: usize = 32;
/// Maximum of the longest time of a group. Longer access belongs into the policy.
const DURATION_MAX: Duration = Duration::from_hours(30 * 24);

impl Txn<'_> {
    pub(crate) fn put_requestable_group(&mut self, op: &PutRequestableGroup) -> OpResult {
        let group = op.group.clone().unwrap_or_default();
        check_group(&group)?;
        let mut groups = self.requestable_groups_without(&group.name);
        groups.push(group);
        if groups.len() > GROUPS_MAX {
            return Err(invalid(reason::too_many_requestable_groups(GROUPS_MAX)));
        }
        let requestable = BTreeSet::from_iter(groups.iter().map(|group| group.name.clone()));
        let is_requestable = |name: &&String| requestable.contains(*name);
        if let Some(name) = groups.iter().flat_map(selectors).find(is_requestable) {
            return Err(invalid(reason::requestable_group_as_selector(name)));
        }
        groups.sort_by(|one, other| one.name.cmp(&other.name));
        self.store_requestable_groups(groups);
        Ok(done(0))
    }

    pub(crate) fn delete_requestable_group(&mut self, op: &DeleteRequestableGroup) -> OpResult {
        if self.state.requestable_group(&op.name).is_none() {
            return Err(not_requestable(&op.name));
        }
        self.store_requestable_groups(self.requestable_groups_without(&op.name));
        for (_, old) in self.state.users.clone().requesters() {
            let mut user = User::clone(old);
            user.revoke_access(self.now(), |request| request.group == op.name);
            if user != **old {
                self.put_user_row(user);
            }
        }
        Ok(done(0))
    }

    fn requestable_groups_without(&self, name: &str) -> Vec<RequestableGroup> {
        let groups = self.state.requestable_groups().iter();
        groups.filter(|group| group.name != name).cloned().collect()
    }

    fn store_requestable_groups(&mut self, requestable_groups: Vec<RequestableGroup>) {
        self.put(OverridesRow { requestable_groups, ..(*self.state.overrides).clone() });
        // Readers are notified even if the value stays the same.
        self.change.self_service = true;
    }
}

/// Creates the refusal for a group that is not declared, or not for this caller.
pub(crate) fn not_requestable(name: &str) -> Refusal {
    let reason = reason::group_not_requestable(format_args!("{name:.80}"));
    refuse(RefusalCode::NotFound, reason)
}

/// Refuses a time that is shorter than a second or longer than `max`.
pub(crate) fn check_duration(ms: u64, max: Duration) -> Result<(), Refusal> {
    match (Duration::from_secs(1)..=max).contains(&Duration::from_millis(ms)) {
        true => Ok(()),
        false => Err(invalid(reason::access_duration_invalid(lifetime_text(max)))),
    }
}

fn selectors(group: &RequestableGroup) -> impl Iterator<Item = &String> {
    group.requesters.iter().chain(&group.approvers)
}

fn check_group(group: &RequestableGroup) -> Result<(), Refusal> {
    for text in selectors(group).chain([&group.name, &group.description]) {
        names::check_text(text)?;
    }
    // The groups of a provider can give roles.
    if !group.name.starts_with("group:") || group.name.contains('@') {
        return Err(invalid(reason::requestable_group_invalid(&group.name)));
    }
    if group.requesters.len().max(group.approvers.len()) > SELECTORS_MAX {
        return Err(invalid(reason::too_many_access_selectors(SELECTORS_MAX)));
    }
    check_duration(group.max_duration_ms, DURATION_MAX)
}

//! Access on request: a user is in a group of the policy until a deadline.
//!
//! A request is stored in the row of its user, so it reaches the policy engine as any other change of
//! a user does. It waits, is active, and then stays for a day as denied or ended.

mod apply;
mod requestable_groups;

use std::collections::BTreeMap;
use std::time::Duration;

use hydrascale_proto::state::v1::{AccessRequest, AccessState, RequestableGroup};
use hydrascale_types::{Timestamp, UserId};

use crate::tables::Storage;
use crate::{State, User};

/// Time for which a request waits for a decision, and for which it is kept after its end.
pub(crate) const REQUEST_LIFE: Duration = Duration::from_hours(24);

/// Returns true if a list of requesters or approvers has one of the selectors that match a user.
pub fn is_listed(list: &[String], matched: &[String]) -> bool {
    list.iter().any(|selector| matched.contains(selector))
}

/// Returns true if a request waits, or gives access.
pub(crate) fn is_open(request: &AccessRequest) -> bool {
    matches!(request.state(), AccessState::Waiting | AccessState::Active)
}

/// Gives a request its last state.
pub(crate) fn close(request: &mut AccessRequest, state: AccessState, at: Timestamp) {
    request.set_state(state);
    request.until_ms = at.saturating_add(REQUEST_LIFE).unix_ms();
}

impl User {
    /// Returns this user as if these groups had been granted. The result is only for readers.
    #[must_use]
    pub fn assuming_groups(mut self, groups: &[&str]) -> Self {
        self.access.extend(groups.iter().map(|group| AccessRequest {
            group: (*group).to_owned(),
            state: AccessState::Active.into(),
            ..AccessRequest::default()
        }));
        self
    }

    /// Returns the groups of the policy in which the user is for a limited time.
    pub fn temporary_groups(&self) -> impl Iterator<Item = &str> {
        let active = self.access.iter().filter(|request| request.state() == AccessState::Active);
        active
            .map(|request| request.group.as_str())
            .chain(self.guest_groups().iter().map(String::as_str))
    }

    /// Returns the time at which the next request ends or is deleted.
    pub(crate) fn next_request_change(&self) -> Option<Timestamp> {
        let ends = self.access.iter().map(|request| request.until_ms);
        ends.min().map(Timestamp::from_unix_ms)
    }

    /// Revokes the open requests that meet a condition.
    pub(crate) fn revoke_access(
        &mut self,
        at: Timestamp,
        is_meant: impl Fn(&AccessRequest) -> bool,
    ) {
        for request in &mut self.access {
            if is_open(request) && is_meant(request) {
                close(request, AccessState::Ended, at);
            }
        }
    }

    /// Returns the user as it is when all deadlines of its requests up to a time have passed.
    pub(crate) fn at(&self, now: Timestamp) -> Self {
        let mut user = self.clone();
        user.end_expired_access(now);
        user.access.retain(|request| request.until_ms > now.unix_ms());
        user
    }

    fn end_expired_access(&mut self, now: Timestamp) {
        for request in &mut self.access {
            let until = Timestamp::from_unix_ms(request.until_ms);
            if is_open(request) && until <= now {
                close(request, AccessState::Ended, until);
            }
        }
    }
}

impl State {
    /// Returns the groups for which users can ask, by name.
    pub fn requestable_groups(&self) -> &[RequestableGroup] {
        &self.overrides.requestable_groups
    }

    /// Returns the declaration of a group.
    pub fn requestable_group(&self, name: &str) -> Option<&RequestableGroup> {
        self.requestable_groups().iter().find(|group| group.name == name)
    }

    /// Returns all requests with their users. The time depends only on the number of requests.
    pub fn access_requests(&self) -> impl Iterator<Item = (&User, &AccessRequest)> {
        let users = self.users.requesters().map(|(_, user)| &**user);
        users.flat_map(|user| user.access.iter().map(move |request| (user, request)))
    }

    /// Returns the request with this ID, and its user.
    pub fn access_request(&self, id: u64) -> Option<(&User, &AccessRequest)> {
        self.access_requests().find(|(_, request)| request.id == id)
    }

    /// Returns the time at which the next request ends or is deleted, or the next end date comes.
    pub fn next_access_change(&self) -> Option<Timestamp> {
        let request = self.users.requesters().next().map(|(at, _)| at);
        request.into_iter().chain(self.users.ending.get_min().map(|(at, _)| *at)).min()
    }

    /// Returns this state without the access that has expired by `now`; `None` if nothing is due.
    /// Access thus ends on time although no command can be committed. The result is only for
    /// readers.
    pub fn without_expired_access(&self, now: Timestamp) -> Option<Self> {
        self.next_access_change().filter(|at| *at <= now)?;
        let mut state = self.clone();
        for (_, user) in self.users.requesters().take_while(|(at, _)| *at <= now) {
            User::store(&mut state, user.id, Some(user.at(now)));
        }
        state.suspend_ended_users(now);
        Some(state)
    }

    /// Returns this state as if each user had been granted these groups. The result is only for
    /// readers.
    #[must_use]
    pub fn assuming_groups(&self, grants: &BTreeMap<UserId, Vec<&str>>) -> Self {
        let mut state = self.clone();
        for (id, groups) in grants {
            if let Some(user) = self.user(*id) {
                User::store(&mut state, *id, Some(User::clone(user).assuming_groups(groups)));
            }
        }
        state
    }

    /// Returns this state with a request as if it were approved, or else as if its user did not have
    /// its group. The result is only for readers.
    #[must_use]
    pub fn assuming_access(&self, id: u64, is_active: bool) -> Self {
        let mut state = self.clone();
        if let Some((user, request)) = self.access_request(id) {
            let mut user = user.clone();
            user.access.retain(|other| other.group != request.group);
            user.access.extend(
                is_active.then(|| AccessRequest {
                    state: AccessState::Active.into(),
                    ..request.clone()
                }),
            );
            User::store(&mut state, user.id, Some(user));
        }
        state
    }
}

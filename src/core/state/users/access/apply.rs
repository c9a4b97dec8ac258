//! Requests for access: ask, decide, grant and expire.

use std::time::Duration;

use hydrascale_proto::state::v1::{
    AccessRequest, AccessState, DecideAccess, GrantAccess, MatchedSelectors, Refusal, RefusalCode,
    RequestAccess, RequestableGroup,
};
use hydrascale_types::{Timestamp, UserId, format_duration};

use super::requestable_groups::{check_duration, not_requestable};
use super::{REQUEST_LIFE, close, is_listed, is_open};
use crate::apply::result::{OpResult, done, forbidden, invalid, refuse};
use crate::apply::txn::Txn;
use crate::rights::{Area, Rights};
use crate::{Entity, User, names, reason, storable_text};

/// Maximum number of requests of a user. Ended ones count for a day, so this also limits how often a
/// user can notify the approvers.
const REQUESTS_MAX: usize = 32;
/// Delay of a deadline that only a clock jump or downtime explains.
const GAP_MIN: Duration = Duration::from_hours(2);

impl Txn<'_> {
    pub(crate) fn request_access(&mut self, op: &RequestAccess) -> OpResult {
        let person = self.authority().person();
        let user = self.existing_user(person.ok_or_else(|| forbidden(reason::person_needed()))?)?;
        let matched = self.current(op.matched.as_ref())?;
        let group = self
            .state
            .requestable_group(&op.group)
            .filter(|group| is_listed(&group.requesters, &matched.of_caller))
            .cloned()
            .ok_or_else(|| not_requestable(&op.group))?;
        let is_same = |request: &AccessRequest| {
            request.group == op.group && request.state() == AccessState::Waiting
        };
        if user.access.iter().any(is_same) {
            let reason = reason::access_request_waits(&op.group);
            return Err(refuse(RefusalCode::AlreadyExists, reason));
        }
        let (user, id) = self.add_request(user, &group, &op.reason, op.duration_ms)?;
        self.put_user_row(user);
        Ok(done(id))
    }

    pub(crate) fn grant_access(&mut self, op: &GrantAccess) -> OpResult {
        let mut user = self.existing_user(UserId(op.user_id))?;
        let group = self
            .state
            .requestable_group(&op.group)
            .cloned()
            .ok_or_else(|| not_requestable(&op.group))?;
        // A user who has used up their requests does not stop an administrator.
        let oldest = user.access.iter().position(|request| !is_open(request));
        if let Some(oldest) = oldest.filter(|_| user.access.len() >= REQUESTS_MAX) {
            user.access.remove(oldest);
        }
        let (mut user, id) = self.add_request(user, &group, &op.reason, op.duration_ms)?;
        if let Some(request) = user.access.last_mut() {
            request.is_exception = op.is_exception;
        }
        self.activate(user, id, &group)
    }

    pub(crate) fn decide_access(&mut self, op: &DecideAccess) -> OpResult {
        let matched = self.current(op.matched.as_ref())?;
        let (mut user, request, group) = self.request_to_decide(op, matched)?;
        if let Some(duration_ms) = op.duration_ms.filter(|_| is_open(&request)) {
            for stored in user.access.iter_mut().filter(|other| other.id == op.id) {
                shorten(stored, duration_ms, self.now())?;
            }
            if op.state() == AccessState::Ended {
                self.put_user_row(user);
                return Ok(done(op.id));
            }
        }
        match (request.state(), op.state()) {
            (AccessState::Waiting, AccessState::Active) => {
                if !is_listed(&group.requesters, &matched.of_requester) {
                    let reason = reason::access_requester_unlisted(&group.name);
                    return Err(refuse(RefusalCode::Precondition, reason));
                }
                return self.activate(user, op.id, &group);
            }
            (AccessState::Waiting, AccessState::Denied | AccessState::Ended)
            | (AccessState::Active, AccessState::Ended) => {}
            _ => {
                let reason = reason::access_request_decided(op.id);
                return Err(refuse(RefusalCode::Precondition, reason));
            }
        }
        for request in user.access.iter_mut().filter(|other| other.id == op.id) {
            close(request, op.state(), self.now());
            if op.state() == AccessState::Ended {
                request.ended_by = self.decider();
            } else {
                request.decided_by = self.decider();
            }
        }
        self.put_user_row(user);
        Ok(done(op.id))
    }

    /// Returns a request with its user and its group, if the caller is its user, an approver of the
    /// group, or may change the policy. A caller who may not see it cannot tell that it exists.
    fn request_to_decide(
        &self,
        op: &DecideAccess,
        matched: &MatchedSelectors,
    ) -> Result<(User, AccessRequest, RequestableGroup), Refusal> {
        let missing = || refuse(RefusalCode::NotFound, reason::access_request_not_found(op.id));
        self.work.add(self.state.users.rows.len());
        let (user, request) = self.state.access_request(op.id).ok_or_else(missing)?;
        let group = self.state.requestable_group(&request.group).cloned().unwrap_or_default();
        let rights = self.authority().rights;
        let person = self.authority().person();
        let is_party = person
            .is_some_and(|id| id == user.id || is_listed(&group.approvers, &matched.of_caller));
        if is_party || rights.covers(Rights::write(Area::Policy)) {
            Ok((user.clone(), request.clone(), group))
        } else if rights.covers(Rights::read(Area::Policy)) {
            Err(forbidden(reason::caller_not_approver(&request.group)))
        } else {
            Err(missing())
        }
    }

    /// Refuses selectors that were matched under another policy.
    fn current<'a>(
        &self,
        matched: Option<&'a MatchedSelectors>,
    ) -> Result<&'a MatchedSelectors, Refusal> {
        let version = self.state.current_policy_version();
        let matched = matched.filter(|matched| matched.policy_version == version);
        matched.ok_or_else(|| refuse(RefusalCode::Precondition, reason::policy_changed()))
    }

    /// Returns the user with a further request that waits, and the ID of that request.
    fn add_request(
        &mut self,
        mut user: User,
        group: &RequestableGroup,
        reason: &str,
        duration_ms: u64,
    ) -> Result<(User, u64), Refusal> {
        user.refuse_if_guest()?;
        if reason.trim().is_empty() {
            return Err(invalid(reason::access_reason_missing()));
        }
        names::check_text(reason)?;
        check_duration(duration_ms, Duration::from_millis(group.max_duration_ms))?;
        if user.access.len() >= REQUESTS_MAX {
            let reason = reason::too_many_access_requests(REQUESTS_MAX);
            return Err(refuse(RefusalCode::Precondition, reason));
        }
        let id = self.with_tailnet(|tailnet| {
            tailnet.last_access_request_id += 1;
            tailnet.last_access_request_id
        })?;
        user.access.push(AccessRequest {
            id,
            group: group.name.clone(),
            reason: reason.to_owned(),
            duration_ms,
            created_at_ms: self.now().unix_ms(),
            until_ms: self.now().saturating_add(REQUEST_LIFE).unix_ms(),
            ..AccessRequest::default()
        });
        Ok((user, id))
    }

    /// Starts the access of a request, in place of the user's earlier access to the group. This is
    /// the only way to access, so nobody gets it from themselves or from a credential of theirs.
    fn activate(&mut self, mut user: User, id: u64, group: &RequestableGroup) -> OpResult {
        let is_own = (self.caller.as_ref()).is_some_and(|caller| {
            caller.comes_from(user.id, &self.state) || caller.has_address_of(user.id, &self.state)
        });
        if is_own {
            return Err(forbidden(reason::caller_approves_itself()));
        }
        self.check_not_suspended(Some(user.id))?;
        let now = self.now();
        user.revoke_access(now, |request| {
            request.group == group.name && request.state() == AccessState::Active
        });
        for request in user.access.iter_mut().filter(|request| request.id == id) {
            // The longest time may have been lowered while the request waited.
            request.duration_ms = request.duration_ms.min(group.max_duration_ms);
            let duration = Duration::from_millis(request.duration_ms);
            request.until_ms = now.saturating_add(duration).unix_ms();
            request.decided_by = self.decider();
            request.set_state(AccessState::Active);
        }
        let access = Entity::Access(user.id, id);
        self.put_user_row(user);
        self.record_creation(&access, None);
        Ok(done(id))
    }

    /// Revokes active access together with the credential or the person that gave it.
    pub(crate) fn withdraw_access(&mut self, user_id: UserId, id: u64) -> OpResult {
        let mut user = self.existing_user(user_id)?;
        for request in user.access.iter_mut().filter(|request| request.id == id) {
            close(request, AccessState::Ended, self.now());
            request.ended_by = self.decider();
        }
        self.put_user_row(user);
        Ok(done(id))
    }

    pub(crate) fn decider(&self) -> String {
        let person = self.authority().person().and_then(|id| self.state.user(id));
        let actor = || self.caller.as_ref().map(|caller| caller.actor.clone());
        storable_text(&person.map(|person| person.login_name()).or_else(actor).unwrap_or_default())
    }

    /// Ends and deletes the requests of a user whose time has passed.
    pub(crate) fn expire_access(&mut self, id: UserId) {
        let Ok(mut user) = self.existing_user(id) else {
            return;
        };
        let now = self.now();
        let open = user.access.iter().filter(|request| is_open(request));
        for request in open.filter(|request| request.until_ms <= now.unix_ms()) {
            let note = format!("request {} for {}", request.id, request.group);
            self.record_about(&user, "time limit", "access.expire", &note);
        }
        // A gap in time ends access, but the requests stay listed for another day.
        user.end_expired_access(now);
        let overdue_ms = now.saturating_sub(GAP_MIN).unix_ms();
        for request in user.access.iter_mut().filter(|request| request.until_ms < overdue_ms) {
            request.until_ms = now.saturating_add(REQUEST_LIFE).unix_ms();
        }
        self.put_user_row(user.at(now));
    }

    /// Keeps the remaining time of all requests when the time is set back.
    pub(crate) fn move_access_back(&mut self, step: Duration) {
        let earlier = |ms| Timestamp::from_unix_ms(ms).saturating_sub(step).unix_ms();
        for (_, user) in self.state.users.clone().requesters() {
            let mut user = User::clone(user);
            for request in &mut user.access {
                request.created_at_ms = earlier(request.created_at_ms);
                request.until_ms = earlier(request.until_ms);
            }
            self.put_user_row(user);
        }
    }
}

/// Lowers the time that an open request has left. That of a waiting one runs from its approval.
fn shorten(request: &mut AccessRequest, duration_ms: u64, now: Timestamp) -> Result<(), Refusal> {
    let is_active = request.state() == AccessState::Active;
    let left_ms = match is_active {
        true => u64::try_from(request.until_ms.saturating_sub(now.unix_ms())).unwrap_or(0),
        false => request.duration_ms,
    };
    if !(1000..=left_ms).contains(&duration_ms) {
        let left = format_duration(Duration::from_secs(left_ms / 1000));
        return Err(invalid(reason::access_duration_invalid(format!("the remaining {left}"))));
    }
    let used_seconds = request.duration_ms.saturating_sub(left_ms) / 1000;
    request.duration_ms = duration_ms.saturating_add(used_seconds.saturating_mul(1000));
    if is_active {
        request.until_ms = now.saturating_add(Duration::from_millis(duration_ms)).unix_ms();
    }
    Ok(())
}

#[cfg(test)]
mod tests;
